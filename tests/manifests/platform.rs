//! What a hardened namespace or an autoscaler needs of the pods: their token, egress, eviction and memory.

use serde_json::{Value, json};

use super::chart::{Objects, render};
use super::names::kustomize;
use super::{documents, kind, object, root};

fn one<'a>(objects: &'a Objects, wanted: &str) -> &'a Value {
    objects.values().find(|object| kind(object) == wanted).unwrap()
}

fn template(values: &str, wanted: &str) -> Value {
    one(&render("a", values).unwrap(), wanted)["spec"]["template"].clone()
}

#[test]
#[ignore = "slow: needs helm"]
fn pods_with_our_role_get_a_token_whatever_their_account_says() {
    for (values, mounted) in [
        ("serviceAccount: {create: false, name: hardened}", Some(true)),
        ("rbac: {create: false}", None),
        ("{rbac: {create: false}, automountServiceAccountToken: true}", Some(true)),
        ("{rbac: {create: false}, automountServiceAccountToken: false}", Some(false)),
    ] {
        let pod = template(values, "StatefulSet");
        assert_eq!(pod["spec"]["automountServiceAccountToken"].as_bool(), mounted, "{values}");
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn opting_out_of_the_token_removes_its_alert_and_no_other() {
    let all = documents(&root().join("k8s/monitoring/alerts.yaml")).remove(0);
    let mut others = all.clone();
    others["groups"][0]["rules"]
        .as_array_mut()
        .unwrap()
        .retain(|rule| rule["alert"] != "SetstoneStatefulSetUnreadable");
    assert_ne!(all, others);
    let dropped = json!([{ "action": "drop", "sourceLabels": ["__name__"], "regex": "setstone_stateful_set_unreadable" }]);
    let metrics = "metrics: {prometheusRule: {enabled: true}, serviceMonitor: {enabled: true}}";
    for (token, rules, relabelings) in [("null", all, Value::Null), ("false", others, dropped)] {
        let objects = render("a", &format!("{metrics}\nautomountServiceAccountToken: {token}")).unwrap();
        assert_eq!(one(&objects, "PrometheusRule")["spec"], rules);
        assert_eq!(one(&objects, "ServiceMonitor")["spec"]["endpoints"][0]["metricRelabelings"], relabelings);
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn the_egress_rules_are_those_of_the_component_and_cover_every_pod() {
    let values = "{networkPolicy: {allowExternalEgress: false}, standby: {source: 'east:2379'},
        backup: {to: /b, check: {schedule: '@daily'}}}";
    let objects = render("a", values).unwrap();
    let policy = &objects[&("NetworkPolicy".into(), "a-setstone-egress".into())]["spec"];
    let mut rules = object("k8s/components/egress", "NetworkPolicy")["spec"]["egress"].take();
    rules[0]["to"][0]["podSelector"] = one(&objects, "StatefulSet")["spec"]["selector"].clone();
    assert_eq!(policy["egress"], rules);
    let selector = &policy["podSelector"];
    let names = selector["matchExpressions"][0]["values"].as_array().unwrap();
    for owner in [
        one(&objects, "StatefulSet"),
        one(&objects, "Deployment"),
        &one(&objects, "CronJob")["spec"]["jobTemplate"],
    ] {
        let labels = &owner["spec"]["template"]["metadata"]["labels"];
        assert!(names.contains(&labels["app.kubernetes.io/name"]), "{labels}");
        assert_eq!(
            selector["matchLabels"],
            json!({ "app.kubernetes.io/instance": labels["app.kubernetes.io/instance"] })
        );
    }
}

#[test]
#[ignore = "slow: needs helm, kubectl"]
fn an_autoscaler_may_evict_only_pods_whose_data_outlives_them() {
    const EVICTABLE: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";
    let own = format!("podAnnotations: {{{EVICTABLE}: 'tmp,audit'}}");
    for (values, owner, volumes) in [
        ("replicaCount: 3", "StatefulSet", Some("tmp")),
        (own.as_str(), "StatefulSet", Some("tmp,audit")),
        ("persistence: {enabled: false, medium: Memory}", "StatefulSet", None),
        ("standby: {source: 'east:2379'}", "Deployment", Some("tmp")),
    ] {
        assert_eq!(
            template(values, owner)["metadata"]["annotations"][EVICTABLE].as_str(),
            volumes,
            "{values}"
        );
    }
    for (overlay, volumes) in [("prod", "tmp"), ("memory", "")] {
        let objects = kustomize(&[("mine", &format!("resources: [../k8s/overlays/{overlay}]"))]);
        let set = objects.iter().find(|object| kind(object) == "StatefulSet").unwrap();
        assert_eq!(set["spec"]["template"]["metadata"]["annotations"][EVICTABLE], volumes, "{overlay}");
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn the_default_memory_request_yields_to_a_lower_limit() {
    for (resources, request) in [
        ("{}", Some("256Mi")),
        ("{limits: {memory: 1Gi}}", Some("256Mi")),
        ("{limits: {memory: '8e9'}}", Some("256Mi")),
        ("{limits: {memory: 256M}}", Some("256M")),
        ("{limits: {memory: 128Mi}, requests: {memory: 64Mi}}", Some("64Mi")),
        ("{limits: {memory: 128Mi}, requests: null}", None),
        ("null", None),
    ] {
        let pod = template(&format!("resources: {resources}"), "StatefulSet");
        assert_eq!(
            pod["spec"]["containers"][0]["resources"]["requests"]["memory"].as_str(),
            request,
            "{resources}"
        );
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn a_follower_leaves_a_dead_node_whatever_the_members_tolerate() {
    let brief = ["not-ready", "unreachable"].map(|taint| {
        let key = format!("node.kubernetes.io/{taint}");
        json!({ "key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 10 })
    });
    assert_eq!(template("standby: {source: 'east:2379'}", "Deployment")["spec"]["tolerations"], json!(brief));
    let values = "{standby: {source: 'east:2379'}, tolerations: [{operator: Exists}]}";
    let own = json!({ "operator": "Exists" });
    assert_eq!(template(values, "Deployment")["spec"]["tolerations"], json!([brief[0], brief[1], own]));
    assert_eq!(template(values, "StatefulSet")["spec"]["tolerations"], json!([own]));
}
