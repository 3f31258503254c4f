//! What the chart renders and says, given the objects that an earlier release left in the cluster.

use std::path::Path;

use harness::command::{command, succeeds};
use serde_json::{Value, json};

use super::access::{Admits, admits};
use super::chart::{Objects, render, render_chart, render_with};
use super::chart_values::{Parent, yaml};
use super::root;

const NAME: &str = "a-setstone";

fn key(kind: &str, name: &str) -> (String, String) {
    (kind.to_owned(), name.to_owned())
}

pub(super) fn upgrade(cluster: &Objects, values: &str) -> Result<Objects, String> {
    let values = json!({ "setstone": yaml(values) }).to_string();
    render_with(Parent::new(cluster).0.path(), "a", &values, &["--is-upgrade"])
}

pub(super) fn install(values: &str) -> Objects {
    upgrade(&Objects::new(), values).unwrap()
}

/// Returns the objects as version 0.4 leaves them after an upgrade from 0.3: the pods read a `ConfigMap` with a digest,
/// and the shared one keeps the settings of 0.3.
fn with_digest(first: &str, then: &str) -> Objects {
    let mut objects = install(&format!("sharedConfigMap: false\ninitialReplicaCount: 5\n{then}"));
    let first = install(&format!("initialReplicaCount: 3\n{first}"));
    let shared = objects.get_mut(&key("ConfigMap", NAME)).unwrap();
    shared["data"] = variables(&first, &first);
    shared["metadata"]["annotations"]["setstone/expected"] = json!("5");
    objects
}

fn pod(objects: &Objects) -> &Value {
    &objects[&key("StatefulSet", NAME)]["spec"]["template"]["spec"]
}

/// Returns the variables that a pod of `revision` takes from `cluster`. Panics if the kubelet could not start it.
fn variables(revision: &Objects, cluster: &Objects) -> Value {
    let mut found = serde_json::Map::new();
    for source in pod(revision)["containers"][0]["envFrom"].as_array().unwrap() {
        let source = &source["configMapRef"];
        match cluster.get(&key("ConfigMap", source["name"].as_str().unwrap())) {
            Some(config) => found.extend(config["data"].as_object().unwrap().clone()),
            None => assert_eq!(source["optional"], true, "{source} is missing"),
        }
    }
    found.into()
}

pub(super) fn notes(objects: &Objects) -> &str {
    objects[&key("ConfigMap", "notes")]["data"]["notes"].as_str().unwrap()
}

#[test]
#[ignore = "slow: needs helm"]
fn with_a_digest_each_revision_keeps_its_settings() {
    for first in [install(""), install("sharedConfigMap: false")] {
        let second = upgrade(&first, "{sharedConfigMap: false, logLevel: debug}").unwrap();
        let third = upgrade(&second, "{sharedConfigMap: false, logLevel: warn}").unwrap();
        for (revision, level) in [(&first, None), (&second, Some("debug")), (&third, Some("warn"))] {
            assert_eq!(variables(revision, &third)["SETSTONE_LOG"].as_str(), level);
        }
        let name = pod(&third)["containers"][0]["envFrom"][0]["configMapRef"]["name"].as_str().unwrap();
        assert_eq!(
            third[&key("ConfigMap", name)]["metadata"]["annotations"]["helm.sh/resource-policy"],
            "keep"
        );
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn pods_of_both_revisions_start_after_a_tool_has_pruned() {
    for values in ["quota: 1Gi", "quota: 1Gi\nsharedConfigMap: true"] {
        let (old, new) = (install(values), install(&format!("{values}\nlogLevel: warn")));
        assert!(old.keys().eq(new.keys()));
        for (revision, cluster) in [(&old, &new), (&new, &old)] {
            assert_eq!(variables(revision, cluster)["SETSTONE_QUOTA_BACKEND_BYTES"], "1073741824");
        }
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn upgrades_keep_the_number_of_founders() {
    for mode in ["", "sharedConfigMap: false"] {
        for mut cluster in [install("initialReplicaCount: 5"), with_digest("", "")] {
            for (values, expected) in
                [("replicaCount: 1", "5"), ("initialReplicaCount: 7", "7"), ("replicaCount: 3", "7")]
            {
                cluster = upgrade(&cluster, &format!("{mode}\n{values}")).unwrap();
                assert_eq!(variables(&cluster, &cluster)["SETSTONE_EXPECTED"], expected);
            }
        }
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn a_patch_of_the_config_map_reaches_the_pods() {
    for cluster in [Objects::new(), install(""), install("sharedConfigMap: false"), with_digest("", "")] {
        let mut new = upgrade(&cluster, "backup: {to: /values}").unwrap();
        new.get_mut(&key("ConfigMap", NAME)).unwrap()["data"]["SETSTONE_BACKUP_TO"] = json!("/patch");
        assert_eq!(variables(&new, &new)["SETSTONE_BACKUP_TO"], "/patch");
    }
}

/// Older versions of Helm 3 cannot roll back to an object that exists outside the release.
#[test]
#[ignore = "slow: needs helm"]
fn config_maps_with_a_digest_stay_in_the_release_until_they_are_deleted() {
    let old = with_digest("logLevel: info", "logLevel: debug");
    let mut new = upgrade(&upgrade(&old, "logLevel: warn").unwrap(), "").unwrap();
    assert_eq!(variables(&old, &new)["SETSTONE_LOG"], "debug");
    assert_eq!(pod(&new)["containers"][0]["envFrom"], json!([{ "configMapRef": { "name": NAME } }]));
    new.retain(|(kind, name), _| kind != "ConfigMap" || name == NAME);
    let shared = key("ConfigMap", NAME);
    assert_eq!(upgrade(&new, "").unwrap()[&shared], install("initialReplicaCount: 5")[&shared]);
}

#[test]
#[ignore = "slow: needs helm"]
fn a_pod_that_restarts_during_a_rollback_keeps_its_tls() {
    const TLS: &str = "auth: {client: {secureTransport: true, enableAuthentication: true}}";
    let old = with_digest("", TLS);
    let first = upgrade(&old, TLS).unwrap();
    let second = upgrade(&first, &format!("{TLS}\nlogLevel: warn")).unwrap();
    for new in [first, second] {
        let (mut rolled_back, mut pruned) = (new.clone(), new.clone());
        rolled_back.extend(old.clone());
        pruned.retain(|(_, name), _| name == NAME);
        for cluster in [rolled_back, pruned] {
            let found = variables(&new, &cluster);
            assert_eq!(found["SETSTONE_CERT_FILE"], "/tls/client/tls.crt");
            assert_eq!(found["SETSTONE_CLIENT_CERT_AUTH"], "true");
        }
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn a_pod_that_may_lose_its_fallback_requires_its_tls() {
    const TLS: &str = "auth: {client: {secureTransport: true}}";
    let old = with_digest("", TLS);
    for (extra, value) in
        [("", "$(SETSTONE_CERT_FILE)"), ("extraEnvVars: [{name: SETSTONE_CERT_FILE, value: /own}]", "/own")]
    {
        let new = upgrade(&old, &format!("{TLS}\nlogLevel: warn\n{extra}")).unwrap();
        // A rollback after `--cleanup-on-fail` leaves only the old objects.
        assert!(variables(&new, &old)["SETSTONE_CERT_FILE"].is_null());
        let mut literals = pod(&new)["containers"][0]["env"].as_array().unwrap().clone();
        literals.retain(|variable| variable["value"].is_string());
        assert_eq!(literals, [json!({ "name": "SETSTONE_CERT_FILE", "value": value })]);
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn another_name_is_refused() {
    let cluster = install("");
    assert!(notes(&cluster).contains("found no earlier"), "a set in a third namespace cannot be seen");
    for values in [
        "fullnameOverride: b",
        "nameOverride: b",
        "{nameOverride: b, fullnameOverride: a-setstone}",
        "namespaceOverride: b",
    ] {
        let error = upgrade(&cluster, values).map(|_| values).unwrap_err();
        assert!(error.contains("Override cannot change"), "{error}");
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn the_notes_name_what_an_upgrade_leaves_unchanged() {
    const LARGER: &str = "{quota: 4Gi, persistence: {size: 16Gi}}";
    for (installed, values, part, is_said) in [
        ("", "", "podManagementPolicy to Parallel in that file", true),
        ("", "", "CHART --values values.yaml", true),
        ("podManagementPolicy: Parallel", "podManagementPolicy: Parallel", "orphan", false),
        ("podManagementPolicy: Parallel", "", "podManagementPolicy stays Parallel", true),
        ("persistence: {storageClass: fast}", "", r#"keep storageClassName: "fast""#, true),
        ("", "persistence: {size: 8192Mi}", "Some values differ", false),
        ("persistence: {size: 1181116006400m}", "persistence: {size: 1.1Gi}", "Some values differ", false),
        ("", LARGER, "needs volumes of 12544Mi, but the installed size is 8Gi", true),
        ("", "", "found no earlier", false),
        (LARGER, LARGER, "WARNING", false),
        ("persistence: {size: 1Gi}", "", "WARNING: the quota of 2Gi", true),
        ("", "extraEnvVars: [{name: SETSTONE_QUOTA_BACKEND_BYTES, value: 4GiB}]", "WARNING", true),
        ("", "{rbac: {create: false}, persistence: {size: 9Gi}}", "patch pvc data-a-setstone-0 ", true),
        (
            "",
            "auth: {rbac: {rootPassword: p}, peer: {networkProtected: true}}",
            "A running cluster without root enables authentication",
            true,
        ),
    ] {
        let objects = upgrade(&install(installed), values).unwrap();
        assert_eq!(notes(&objects).contains(part), is_said, "{values}: {part} in {}", notes(&objects));
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn the_notes_name_claims_of_an_earlier_template() {
    let claim = |name: &str| {
        let spec = json!({ "storageClassName": "slow", "resources": { "requests": { "storage": "1Gi" } } });
        (key("PersistentVolumeClaim", name), json!({ "metadata": { "name": name }, "spec": spec }))
    };
    let cluster = ["data-a-setstone-1", "data-a-setstone-other-0"].map(claim).into();
    let objects = upgrade(&cluster, "persistence: {storageClass: fast}").unwrap();
    for part in ["installed size is 1Gi", "patch pvc data-a-setstone-1 --patch", "a time: data-a-setstone-1."]
    {
        assert!(notes(&objects).contains(part), "{part} in {}", notes(&objects));
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn pods_avoid_each_other_on_nodes_without_zones() {
    for (values, key) in [
        ("", Some("kubernetes.io/hostname")),
        ("affinity: {nodeAffinity: {}}", Some("kubernetes.io/hostname")),
        ("affinity: {podAntiAffinity: {}}", None),
        ("topologySpreadConstraints: []", None),
    ] {
        let objects = install(values);
        let terms =
            &pod(&objects)["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"];
        assert_eq!(terms[0]["podAffinityTerm"]["topologyKey"].as_str(), key, "{values}");
    }
}

/// The chart of 0.8.0, and the present one with the defaults of that version, as `--reuse-values` makes it.
struct Released(tempfile::TempDir);

impl Released {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        // The archive is `git archive c6c234c k8s/chart`, because a shallow clone lacks that commit.
        let script = r#"tar -xf tests/fixtures/chart-0.8.0.tar.xz -C "$0" && cp -r k8s/chart "$0/reused" &&
            cp "$0/k8s/chart/values.yaml" "$0/reused""#;
        let mut bash = command("bash", &["-c", script]);
        succeeds(bash.arg(folder.path()).current_dir(root()));
        Self(folder)
    }

    fn install(&self, values: &str) -> Objects {
        render_chart(&self.0.path().join("k8s/chart"), "a", values).unwrap()
    }

    /// Returns the results of an upgrade with `--reuse-values`, of one without it, and of rendering without a cluster.
    fn upgrades(&self, cluster: &Objects, values: &str) -> [Result<Objects, String>; 3] {
        let nested = json!({ "setstone": yaml(values) }).to_string();
        let with =
            |chart: &Path| render_with(Parent::of(chart, cluster).0.path(), "a", &nested, &["--is-upgrade"]);
        [with(&self.0.path().join("reused")), with(&root().join("k8s/chart")), render("a", values)]
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn an_upgrade_from_0_8_0_changes_only_what_the_changelog_names() {
    let released = Released::new();
    for (values, takes_the_step, client) in [
        ("", false, Admits::OwnNamespace),
        ("", true, Admits::OwnNamespace),
        ("{service: {type: LoadBalancer}, exposeWithoutLogin: true}", false, Admits::All),
        ("{auth: {rbac: {rootPassword: p}}, service: {type: NodePort}}", true, Admits::All),
        ("auth: {rbac: {rootPassword: p}, peer: {secureTransport: true}}", false, Admits::All),
        ("auth: {client: {secureTransport: true, enableAuthentication: true}}", false, Admits::All),
        ("backup: {to: /b, keepFor: 7d, keySecret: k}", false, Admits::OwnNamespace),
        ("networkPolicy: {allowExternal: false}", false, Admits::SelectedPods),
    ] {
        let old = released.install(values);
        let (mut merged, mut expected) = (yaml(values), variables(&old, &old));
        if takes_the_step {
            merged["auth"]["peer"]["networkProtected"] = json!(true);
        } else {
            expected.as_object_mut().unwrap().remove("SETSTONE_PEER_NETWORK_PROTECTED").unwrap();
        }
        for new in released.upgrades(&old, &merged.to_string()) {
            let mut new = new.unwrap_or_else(|error| panic!("{merged}: {error}"));
            new.remove(&key("ConfigMap", "notes"));
            assert!(old.keys().eq(new.keys()), "{merged}: {:?}", new.keys());
            assert_eq!(admits(new.values(), "client"), client, "{merged}");
            assert_eq!(pod(&new), pod(&old), "{merged}");
            assert_eq!(new[&key("Service", NAME)]["spec"], old[&key("Service", NAME)]["spec"], "{merged}");
            // A pod that restarts during a rollback has the old settings.
            assert_eq!(variables(&new, &old), variables(&old, &old), "{merged}");
            assert_eq!(variables(&new, &new), expected, "{merged}");
        }
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn an_upgrade_from_0_8_0_stops_at_a_root_password_that_relies_on_the_policy() {
    const VALUES: &str = "auth: {rbac: {rootPassword: p}}";
    let released = Released::new();
    for new in released.upgrades(&released.install(VALUES), VALUES) {
        let error = new.unwrap_err();
        assert!(error.contains("set auth.peer.networkProtected=true"), "{error}");
    }
}
