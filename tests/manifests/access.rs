//! Who may reach the client port and the peer port, by the chart and by the manifests.

use serde_json::{Value, json};

use super::chart::{Objects, render};
use super::chart_upgrades::{install, notes, upgrade};
use super::names::kustomize;
use super::{BASES, kind, object, root, variables};

const USERS: &str = "auth: {rbac: {rootPassword: p}, peer: {networkProtected: true}}";
const CERTIFICATES: &str = "auth: {client: {secureTransport: true, enableAuthentication: true}}";
const PROTECTED: &str = "SETSTONE_PEER_NETWORK_PROTECTED";

/// Values that publish the Service, each with the name in its refusal.
const PUBLISHED: [(&str, &str); 3] = [
    ("service: {type: LoadBalancer}", "service.type LoadBalancer"),
    ("service: {type: NodePort}", "service.type NodePort"),
    ("service: {externalIPs: [192.0.2.1]}", "service.externalIPs"),
];

/// The sources that a policy admits to a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Admits {
    SelectedPods,
    OwnNamespace,
    All,
}

/// Returns the widest rule for a port in the `NetworkPolicy` among these objects.
pub(super) fn admits<'a>(objects: impl IntoIterator<Item = &'a Value>, port: &str) -> Admits {
    let policy = objects.into_iter().find(|object| kind(object) == "NetworkPolicy").unwrap();
    let rules = policy["spec"]["ingress"].as_array().unwrap().iter();
    let rules = rules.filter(|rule| rule["ports"].as_array().unwrap().contains(&json!({ "port": port })));
    let of_source = |source: &Value| {
        if *source == json!({ "podSelector": {} }) {
            return Admits::OwnNamespace;
        }
        assert!(source["podSelector"]["matchLabels"].is_object(), "{source}");
        Admits::SelectedPods
    };
    let of_rule = |rule: &Value| {
        rule["from"].as_array().and_then(|from| from.iter().map(of_source).max()).unwrap_or(Admits::All)
    };
    rules.map(of_rule).max().unwrap()
}

#[test]
#[ignore = "slow: needs helm"]
fn only_a_store_with_a_login_is_exposed_by_default() {
    for (values, is_exposed) in [
        ("", false),
        ("auth: {client: {secureTransport: true}, peer: {secureTransport: true}}", false),
        ("auth: {client: {secureTransport: false, enableAuthentication: true}}", false),
        ("auth: {rbac: {create: false, rootPassword: p}}", false),
        ("extraEnvVars: [{name: SETSTONE_ROOT_PASSWORD_FILE, value: ''}]", false),
        ("extraEnvVars: [{name: SETSTONE_PEER_TRUSTED_CA_FILE, value: /ca}]", false),
        ("extraEnvVarsSecret: s", false),
        (USERS, true),
        (CERTIFICATES, true),
        (
            "extraEnvVars: [{name: SETSTONE_ROOT_PASSWORD_FILE, value: /own}]\nauth: {peer: {networkProtected: true}}",
            true,
        ),
        ("extraEnvVars: [{name: SETSTONE_TRUSTED_CA_FILE, value: /ca}]", true),
        ("exposeWithoutLogin: true", true),
    ] {
        let objects = render("a", values).unwrap();
        let client = if is_exposed { Admits::All } else { Admits::OwnNamespace };
        let found = ["client", "peer", "admin"].map(|port| admits(objects.values(), port));
        assert_eq!(found, [client, Admits::SelectedPods, Admits::All], "{values}");
        let labelled = render("a", &format!("{values}\nnetworkPolicy: {{allowExternal: false}}")).unwrap();
        assert_eq!(admits(labelled.values(), "client"), Admits::SelectedPods, "{values}");
        for (service, named) in PUBLISHED {
            match render("a", &format!("{values}\n{service}")) {
                Ok(_) => assert!(is_exposed, "{values}: {service}"),
                Err(error) => {
                    assert!(
                        !is_exposed && error.contains(&format!("{named} needs authentication")),
                        "{values}: {error}"
                    );
                    assert!(error.contains("exposeWithoutLogin=true"), "{error}");
                }
            }
        }
    }
    let error = render("a", "{networkPolicy: {enabled: false}, service: {type: NodePort}}").unwrap_err();
    assert!(error.contains("needs authentication"), "{error}");
}

#[test]
#[ignore = "slow: needs helm"]
fn a_store_is_exposed_only_after_the_rollout_of_its_login() {
    let confined = install("");
    assert!(notes(&confined).contains("only from this namespace"));
    for login in [USERS, CERTIFICATES] {
        let published = format!("{login}\nservice: {{type: LoadBalancer}}");
        let error = upgrade(&confined, &published).unwrap_err();
        assert!(error.contains("Enable authentication in one upgrade"), "{error}");
        let first = upgrade(&confined, login).unwrap();
        assert_eq!(admits(first.values(), "client"), Admits::OwnNamespace);
        assert!(notes(&first).contains("stays closed to other namespaces"));
        let second = upgrade(&first, &published).unwrap();
        assert_eq!(admits(second.values(), "client"), Admits::All);
        let template =
            |objects: &Objects| objects[&("StatefulSet".into(), "a-setstone".into())]["spec"].clone();
        assert_eq!(template(&first), template(&second), "the second upgrade restarts no pod");
        // A store that is exposed already keeps its clients.
        upgrade(&install("exposeWithoutLogin: true"), &published).unwrap();
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn pods_are_told_that_the_peer_port_is_closed_only_if_the_values_say_so() {
    for (values, is_protected) in [
        ("", false),
        ("auth: {peer: {networkProtected: null}}", false),
        ("auth: {rbac: {rootPassword: p}, peer: {secureTransport: true}}", false),
        (USERS, true),
        ("{networkPolicy: {enabled: false}, auth: {peer: {networkProtected: true}}}", true),
    ] {
        let objects = render("a", values).unwrap();
        let settings = &objects[&("ConfigMap".into(), "a-setstone".into())]["data"];
        assert_eq!(settings[PROTECTED].as_str(), is_protected.then_some("true"), "{values}");
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn the_notes_warn_of_a_rule_that_opens_the_peer_port() {
    for (rule, opens) in [
        ("{ports: [{port: client}, {port: 2379}, {port: 2381, endPort: 3000}]}", false),
        ("{ports: [{port: 2000, endPort: 2379}, {protocol: UDP}]}", false),
        ("{}", true),
        ("{from: [{namespaceSelector: {}}], ports: []}", true),
        ("{ports: [{protocol: TCP}]}", true),
        ("{ports: [{port: peer}]}", true),
        ("{ports: [{port: '{{ print \"peer\" }}'}]}", true),
        ("{ports: [{port: 2380}]}", true),
        ("{ports: [{port: 2379, endPort: 2381}]}", true),
    ] {
        let values = format!("{USERS}\nnetworkPolicy: {{extraIngress: [{{ports: [{{port: 1}}]}}, {rule}]}}");
        assert_eq!(notes(&install(&values)).contains("includes the peer port"), opens, "{rule}");
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn a_root_password_needs_peer_tls_or_a_stated_protection() {
    const PASSWORD: &str = "auth: {rbac: {rootPassword: p}}";
    let with =
        |name: &str, value: &str| format!("{PASSWORD}\nextraEnvVars: [{{name: {name}, value: '{value}'}}]");
    let running = install("");
    for (values, is_refused) in [
        (PASSWORD.to_owned(), true),
        ("auth: {rbac: {existingSecret: s}, peer: {networkProtected: false}}".into(), true),
        ("extraEnvVars: [{name: SETSTONE_ROOT_PASSWORD_FILE, value: /own}]".into(), true),
        (format!("{PASSWORD}\nextraEnvVarsSecret: s"), true),
        (with(PROTECTED, "false"), true),
        (with(PROTECTED, "true"), false),
        (with("SETSTONE_PEER_TRUSTED_CA_FILE", "/ca"), false),
        (USERS.into(), false),
        ("auth: {rbac: {rootPassword: p}, peer: {secureTransport: true}}".into(), false),
        ("auth: {rbac: {rootPassword: p, create: false}}".into(), false),
    ] {
        for (result, may_be_new) in [(render("a", &values), true), (upgrade(&running, &values), false)] {
            assert_eq!(result.is_err(), is_refused, "{values}: {:?}", result.err());
            let Err(error) = result else { continue };
            assert!(error.contains("set auth.peer.networkProtected=true"), "{error}");
            assert!(error.contains("docs/reference/kubernetes.md#add-peer-tls"), "{error}");
            assert_eq!(error.contains("auth.peer.secureTransport"), may_be_new, "{error}");
        }
    }
    let manual = std::fs::read_to_string(root().join("docs/reference/kubernetes.md")).unwrap();
    assert!(manual.contains("\n### Add peer TLS\n"));
}

#[test]
fn manifests_with_a_policy_say_that_it_closes_the_peer_port() {
    for base in BASES {
        assert_eq!(admits([&object(base, "NetworkPolicy")], "peer"), Admits::SelectedPods, "{base}");
        assert_eq!(variables(base)[PROTECTED], "true", "{base}");
    }
}

#[test]
#[ignore = "slow: needs kubectl"]
fn overlays_without_a_login_admit_only_their_namespace() {
    const OPEN: &str = "../k8s/components/all-namespaces";
    const LABELS: &str = "namePrefix: a-\nlabels: [{pairs: {team: t}, includeSelectors: true}]";
    for (resource, components, client) in [
        ("base", "", Admits::OwnNamespace),
        ("base", "../k8s/components/egress, ../k8s/components/compact-near-quota", Admits::OwnNamespace),
        ("overlays/dev", "", Admits::OwnNamespace),
        ("overlays/memory", "", Admits::OwnNamespace),
        ("overlays/prod", "", Admits::OwnNamespace),
        ("overlays/prod", OPEN, Admits::All),
        ("overlays/tls", "", Admits::All),
        ("overlays/tls", OPEN, Admits::All),
    ] {
        let overlay = format!("resources: [../k8s/{resource}]\ncomponents: [{components}]\n{LABELS}");
        let objects = kustomize(&[("mine", &overlay)]);
        let found = ["client", "peer", "admin"].map(|port| admits(&objects, port));
        assert_eq!(found, [client, Admits::SelectedPods, Admits::All], "{overlay}");
    }
}

/// Users' patches address these rules by their position.
#[test]
#[ignore = "slow: needs kubectl"]
fn the_overlay_with_tls_has_one_rule_for_clients_and_probes() {
    let objects = kustomize(&[("mine", "resources: [../k8s/overlays/tls]")]);
    let policy = objects.iter().find(|object| kind(object) == "NetworkPolicy").unwrap();
    let rules = policy["spec"]["ingress"].as_array().unwrap();
    assert_eq!(rules[1..], [json!({ "ports": [{ "port": "client" }, { "port": "admin" }] })]);
}
