//! Who may reach the client port and the peer port, by the chart and by the manifests.

use serde_json::{Value, json};

use super::chart::{Objects, render};
use super::chart_upgrades::{install, notes, upgrade};
use super::chart_values::{Parent, yaml};
use super::names::kustomize;
use super::{BASES, kind, object, variables};

const USERS: &str = "auth: {rbac: {rootPassword: p}}";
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
        ("extraEnvVars: [{name: SETSTONE_ROOT_PASSWORD_FILE, value: /own}]", true),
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
                        !is_exposed && error.contains(&format!("{named} needs a login")),
                        "{values}: {error}"
                    );
                    assert!(error.contains("exposeWithoutLogin=true"), "{error}");
                }
            }
        }
    }
    let error = render("a", "{networkPolicy: {enabled: false}, service: {type: NodePort}}").unwrap_err();
    assert!(error.contains("needs a login"), "{error}");
}

#[test]
#[ignore = "slow: needs helm"]
fn a_store_is_exposed_only_after_the_rollout_of_its_login() {
    let confined = install("");
    assert!(notes(&confined).contains("only from this namespace"));
    for login in [USERS, CERTIFICATES] {
        let published = format!("{login}\nservice: {{type: LoadBalancer}}");
        let error = upgrade(&confined, &published).unwrap_err();
        assert!(error.contains("Add the login in one upgrade"), "{error}");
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
fn pods_are_told_that_the_peer_port_is_closed_only_if_it_is() {
    let rule = |rule: &str| format!("networkPolicy: {{extraIngress: [{{ports: [{{port: 1}}]}}, {rule}]}}");
    for (values, is_protected) in [
        (String::new(), true),
        ("networkPolicy: {allowExternal: false}".into(), true),
        ("networkPolicy: {enabled: false}".into(), false),
        ("{networkPolicy: {enabled: false}, auth: {peer: {networkProtected: true}}}".into(), true),
        ("auth: {peer: {networkProtected: false}}".into(), false),
        (rule("{ports: [{port: client}, {port: 2379}, {port: 2381, endPort: 3000}]}"), true),
        (rule("{ports: [{port: 2000, endPort: 2379}, {protocol: UDP}]}"), true),
        (rule("{}"), false),
        (rule("{from: [{namespaceSelector: {}}], ports: []}"), false),
        (rule("{ports: [{protocol: TCP}]}"), false),
        (rule("{ports: [{port: peer}]}"), false),
        (rule("{ports: [{port: '{{ print \"peer\" }}'}]}"), false),
        (rule("{ports: [{port: 2380}]}"), false),
        (rule("{ports: [{port: 2379, endPort: 2381}]}"), false),
    ] {
        let objects = render("a", &values).unwrap();
        let settings = &objects[&("ConfigMap".into(), "a-setstone".into())]["data"];
        assert_eq!(settings[PROTECTED].as_str(), is_protected.then_some("true"), "{values}");
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn users_behind_an_open_peer_port_get_advice_and_no_certificates() {
    const ADVICE: &str = "set auth.peer.networkProtected=true";
    let values = |peer: &str| {
        format!("networkPolicy: {{enabled: false}}\nauth: {{rbac: {{rootPassword: p}}, peer: {{{peer}}}}}")
    };
    let namespace: Objects =
        [(("ConfigMap".into(), "kube-root-ca.crt".into()), json!({ "data": {} }))].into();
    let first_installation = |peer: &str| Parent::new(&namespace).render(&yaml(&values(peer)));
    let error = first_installation("").unwrap_err();
    assert!(error.contains(ADVICE), "{error}");
    for (peer, is_advised) in [
        ("secureTransport: true", false),
        ("networkProtected: true", false),
        ("networkProtected: false", true),
    ] {
        assert_eq!(first_installation(peer).unwrap().contains(ADVICE), is_advised, "{peer}");
    }
    // The cluster exists, or it may.
    assert!(notes(&upgrade(&install(USERS), &values("")).unwrap()).contains(ADVICE));
    let rendered = render("a", &values("")).unwrap();
    let all: String = rendered.values().map(Value::to_string).collect();
    for part in ["SETSTONE_PEER_", "Certificate", "Issuer", "peer-tls"] {
        assert!(!all.contains(part), "{part} in {all}");
    }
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
