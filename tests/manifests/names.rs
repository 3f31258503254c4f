//! Names under a prefix or suffix of kustomize: every reference and selector must follow.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{documents, kind, manifests, objects, root};

const PER_REVISION: &str = "../k8s/components/settings-per-revision";

/// Fields that refer to other objects, and that kustomize changes with their names by itself.
const REFERENCES: [&str; 6] = [
    "RoleBinding/roleRef/name",
    "RoleBinding/subjects/name",
    "StatefulSet/spec/serviceName",
    "StatefulSet/spec/template/spec/serviceAccountName",
    "StatefulSet/spec/template/spec/containers/envFrom/configMapRef/name",
    // Not a reference: the container has this name in every installation.
    "StatefulSet/spec/template/spec/containers/name",
];

/// Finds all fields whose value is one of `names`. The path has no positions in lists, as in kustomize.
fn fields_with(names: &BTreeSet<String>, value: &Value, at: &str, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                fields_with(names, value, &format!("{at}/{}", key.replace('/', "\\/")), found);
            }
        }
        Value::Array(items) => items.iter().for_each(|item| fields_with(names, item, at, found)),
        Value::String(text) if names.contains(text) => drop(found.insert(at.to_owned())),
        _ => {}
    }
}

#[test]
fn a_prefix_reaches_every_name() {
    let [rules] = &documents(&root().join("k8s/base/names.yaml"))[..] else { panic!("not one document") };
    let fields = rules["nameReference"].as_array().unwrap().iter();
    let fields: Vec<&Value> = fields.flat_map(|rule| rule["fieldSpecs"].as_array().unwrap()).collect();
    let is_known = |kind: &str, path: &str| {
        path == "metadata/name"
            || REFERENCES.contains(&format!("{kind}/{path}").as_str())
            || fields
                .iter()
                .any(|field| field["path"] == path && (field["kind"].is_null() || field["kind"] == kind))
    };
    let names = objects("k8s/base").into_keys().map(|(_, name)| name).collect();
    let mut count = 0;
    for path in ["k8s/base", "k8s/overlays"].map(manifests).concat() {
        for document in documents(&path) {
            let mut found = BTreeSet::new();
            fields_with(&names, &document, "", &mut found);
            count += found.len();
            for field in found {
                let known = is_known(kind(&document), field.trim_start_matches('/'));
                assert!(known, "{}: kustomize does not add a prefix to {field}", path.display());
            }
        }
    }
    assert!(count > 30, "only {count} names were found");
}

/// Writes kustomizations into folders beside `k8s`, and renders the last one.
pub(super) fn kustomize(overlays: &[(&str, &str)]) -> Vec<Value> {
    let folder = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(root().join("k8s"), folder.path().join("k8s")).unwrap();
    for (name, text) in overlays {
        std::fs::create_dir(folder.path().join(name)).unwrap();
        std::fs::write(folder.path().join(name).join("kustomization.yaml"), text).unwrap();
    }
    let kubectl = std::env::var("KUBECTL").unwrap_or_else(|_| "kubectl".into());
    let mut words = kubectl.split_whitespace();
    let mut command = std::process::Command::new(words.next().unwrap());
    let rendered =
        command.args(words).arg("kustomize").arg(folder.path().join(overlays.last().unwrap().0)).output();
    let rendered = rendered.expect("KUBECTL must name kubectl, or kubectl must be on the PATH");
    assert!(rendered.status.success(), "{}", String::from_utf8_lossy(&rendered.stderr));
    let text = String::from_utf8(rendered.stdout).unwrap();
    text.split("\n---\n").map(|part| serde_saphyr::from_str(part).unwrap()).collect()
}

#[test]
#[ignore = "slow: needs kubectl"]
fn patched_settings_reach_the_pods_and_get_a_digest_only_on_request() {
    let mut names = BTreeSet::new();
    for (overlay, variable) in [
        ("resources: [../k8s/base]", "SETSTONE_EXPECTED"),
        ("resources: [../k8s/overlays/tls]", "SETSTONE_CERT_FILE"),
        (
            "resources: [../k8s/overlays/dev]\ncomponents: [../k8s/components/compact-near-quota]",
            "SETSTONE_COMPACT_NEAR_QUOTA",
        ),
        (
            "resources: [../k8s/base]\nconfigMapGenerator: [{name: setstone, behavior: merge, literals: [A=b]}]",
            "A",
        ),
    ] {
        for (components, has_digest) in [("", false), (PER_REVISION, true)] {
            let top = format!("resources: [../mine]\ncomponents: [{components}]");
            let objects = kustomize(&[("mine", overlay), ("top", &top)]);
            let one = |wanted: &str| objects.iter().find(|object| kind(object) == wanted).unwrap();
            let container = &one("StatefulSet")["spec"]["template"]["spec"]["containers"][0];
            let name = &container["envFrom"][0]["configMapRef"]["name"];
            assert_eq!(name, &one("ConfigMap")["metadata"]["name"]);
            assert!(one("ConfigMap")["data"][variable].is_string(), "{overlay}");
            assert_eq!(name != "setstone", has_digest, "{overlay}: {name}");
            assert!(!has_digest || names.insert(name.to_string()), "{overlay}: {name}");
            assert_eq!(one("Role")["rules"][0]["resourceNames"][0], "setstone");
        }
    }
}

/// Roles for version 0.3 use the set's name. Those for 0.4 use its alias, or switch the digest off.
#[test]
#[ignore = "slow: needs kubectl"]
fn a_patched_role_can_name_the_stateful_set() {
    for (name, generator, components) in [
        ("setstone", "", ""),
        ("setstone", "{name: setstone, behavior: merge, literals: [A=b]}", ""),
        ("setstone", "{name: setstone, behavior: replace, literals: [A=b]}", ""),
        ("setstone", "{name: setstone, behavior: merge, options: {disableNameSuffixHash: true}}", ""),
        ("setstone-stateful-set", "", ""),
        ("setstone-stateful-set", "", PER_REVISION),
    ] {
        for prefix in ["", "a-"] {
            let patch = format!("- {{op: replace, path: /rules/0/resourceNames, value: [{name}]}}");
            let overlay = format!(
                "resources: [../k8s/base]\nnamePrefix: '{prefix}'\nconfigMapGenerator: [{generator}]\n\
                 components: [{components}]\npatches: [{{target: {{kind: Role}}, patch: '{patch}'}}]"
            );
            let objects = kustomize(&[("mine", overlay.as_str())]);
            let role = objects.iter().find(|object| kind(object) == "Role").unwrap();
            assert_eq!(role["rules"][0]["resourceNames"][0], format!("{prefix}setstone"), "{overlay}");
        }
    }
}

/// Renders two installations in one namespace, each with a prefix or suffix of its own.
#[test]
#[ignore = "slow: needs kubectl"]
fn two_installations_in_a_namespace_share_nothing() {
    let objects = kustomize(&[
        ("a", "resources: [../k8s/base]\nnamePrefix: a-\ncomponents: [../k8s/components/egress]\n"),
        ("b", "resources: [../k8s/overlays/prod]\nnamePrefix: b-\nnameSuffix: -z\n"),
        ("both", "resources: [../a, ../b]\n"),
    ]);
    let of = |name: &str| -> Vec<&Value> {
        objects
            .iter()
            .filter(|object| object["metadata"]["name"].as_str().unwrap().starts_with(name))
            .collect()
    };
    let (a, b) = (of("a-"), of("b-"));
    assert_eq!((a.len(), a.len() + b.len()), (b.len(), objects.len()));
    for (objects, set, service) in
        [(a, "a-setstone", "a-setstone-peers"), (b, "b-setstone-z", "b-setstone-peers-z")]
    {
        let one = |wanted: &str| *objects.iter().find(|object| kind(object) == wanted).unwrap();
        assert_eq!(one("Role")["rules"][0]["resourceNames"], serde_json::json!([set]));
        assert_eq!(one("ConfigMap")["data"]["SETSTONE_SERVICE_NAME"], service);
        assert_eq!(one("StatefulSet")["spec"]["serviceName"], service);
        let mut selectors = Vec::new();
        for object in &objects {
            selectors_in(object, &mut selectors);
        }
        // Two Services, the StatefulSet with its constraints, the budget, and the policy with its peers.
        assert!(selectors.len() >= 8, "{selectors:?}");
        assert!(selectors.iter().all(|name| name == set), "{set}: {selectors:?}");
        assert_eq!(
            one("StatefulSet")["spec"]["template"]["metadata"]["labels"]["app.kubernetes.io/name"],
            set
        );
    }
}

/// Finds the values of `app.kubernetes.io/name` in all selectors.
fn selectors_in(value: &Value, found: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                if let ("selector" | "matchLabels", Some(name)) =
                    (key.as_str(), value["app.kubernetes.io/name"].as_str())
                {
                    found.push(name.to_owned());
                }
                selectors_in(value, found);
            }
        }
        Value::Array(items) => items.iter().for_each(|item| selectors_in(item, found)),
        _ => {}
    }
}
