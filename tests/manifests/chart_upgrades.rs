//! What the chart renders and says, given the objects that an earlier release left in the cluster.

use serde_json::{Value, json};

use super::chart::{Objects, render_with};
use super::chart_values::{Parent, yaml};

const NAME: &str = "a-setstone";

fn key(kind: &str, name: &str) -> (String, String) {
    (kind.to_owned(), name.to_owned())
}

fn upgrade(cluster: &Objects, values: &str) -> Result<Objects, String> {
    let values = json!({ "setstone": yaml(values) }).to_string();
    render_with(Parent::new(cluster).0.path(), "a", &values, &["--is-upgrade"])
}

fn install(values: &str) -> Objects {
    upgrade(&Objects::new(), values).unwrap()
}

/// Returns the objects as version 0.3 installs them: with one `ConfigMap`, which has no annotations.
fn released(values: &str) -> Objects {
    let mut objects = install(&format!("sharedConfigMap: true\n{values}"));
    objects.get_mut(&key("ConfigMap", NAME)).unwrap()["metadata"] = json!({ "name": NAME });
    objects
}

fn pod(objects: &Objects) -> &Value {
    &objects[&key("StatefulSet", NAME)]["spec"]["template"]["spec"]
}

/// Returns the `ConfigMap` in `cluster` that a pod of `revision` reads.
fn config<'a>(revision: &Objects, cluster: &'a Objects) -> &'a Value {
    let name = &pod(revision)["containers"][0]["envFrom"][0]["configMapRef"]["name"];
    &cluster[&key("ConfigMap", name.as_str().unwrap())]
}

fn notes(objects: &Objects) -> &str {
    objects[&key("ConfigMap", "notes")]["data"]["notes"].as_str().unwrap()
}

#[test]
#[ignore = "needs helm"]
fn each_revision_keeps_its_settings() {
    for first in [install(""), released(""), install("sharedConfigMap: true")] {
        let second = upgrade(&first, "logLevel: debug").unwrap();
        let third = upgrade(&second, "logLevel: warn").unwrap();
        for (revision, level) in [(&first, None), (&second, Some("debug")), (&third, Some("warn"))] {
            assert_eq!(config(revision, &third)["data"]["SETSTONE_LOG"].as_str(), level);
        }
        assert_eq!(config(&third, &third)["metadata"]["annotations"]["helm.sh/resource-policy"], "keep");
    }
}

#[test]
#[ignore = "needs helm"]
fn released_pods_find_their_settings_without_lookup() {
    let (old, new) = (released("quota: 1Gi"), install("quota: 1Gi"));
    assert_eq!(config(&old, &new)["data"], config(&old, &old)["data"]);
}

#[test]
#[ignore = "needs helm"]
fn upgrades_keep_the_number_of_founders() {
    for mut cluster in [install("initialReplicaCount: 3"), released("initialReplicaCount: 3")] {
        for (values, expected) in [("replicaCount: 1", "3"), ("initialReplicaCount: 5", "5"), ("", "5")] {
            cluster = upgrade(&cluster, values).unwrap();
            assert_eq!(config(&cluster, &cluster)["data"]["SETSTONE_EXPECTED"], expected);
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn a_patched_config_map_still_reaches_the_pods() {
    let mut cluster = released("");
    for _ in 0..2 {
        cluster.get_mut(&key("ConfigMap", NAME)).unwrap()["data"]["SETSTONE_MAX_VOTERS"] = json!("3");
        let moved = upgrade(&cluster, "sharedConfigMap: false").unwrap();
        let moved = upgrade(&moved, "").unwrap();
        assert_ne!(config(&moved, &moved)["metadata"]["name"], NAME);
        cluster = upgrade(&cluster, "logLevel: debug").unwrap();
        assert_eq!(config(&cluster, &cluster)["metadata"]["name"], NAME);
        assert_eq!(config(&cluster, &cluster)["data"]["SETSTONE_LOG"], "debug");
        assert!(notes(&cluster).contains("changed outside the chart"));
    }
}

#[test]
#[ignore = "needs helm"]
fn a_patch_is_recognized_after_the_released_set_was_deleted_or_undone() {
    let set = key("StatefulSet", NAME);
    for earlier in [None, released("logLevel: debug").remove_entry(&set)] {
        let mut cluster = released("");
        cluster.remove(&set);
        cluster.extend(earlier);
        let plain = upgrade(&cluster, "").unwrap();
        assert_ne!(config(&plain, &plain)["metadata"]["name"], NAME);
        cluster.get_mut(&key("ConfigMap", NAME)).unwrap()["data"]["SETSTONE_MAX_VOTERS"] = json!("3");
        let patched = upgrade(&cluster, "").unwrap();
        assert_eq!(config(&patched, &patched)["metadata"]["name"], NAME);
    }
}

#[test]
#[ignore = "needs helm"]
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
#[ignore = "needs helm"]
fn the_notes_name_what_an_upgrade_leaves_unchanged() {
    const LARGER: &str = "{quota: 4Gi, persistence: {size: 16Gi}}";
    for (installed, values, part, is_said) in [
        ("", "", "podManagementPolicy=Parallel", true),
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
        ("", "auth: {rbac: {rootPassword: p}}", "Only a new cluster", true),
    ] {
        let objects = upgrade(&install(installed), values).unwrap();
        assert_eq!(notes(&objects).contains(part), is_said, "{values}: {part} in {}", notes(&objects));
    }
}

#[test]
#[ignore = "needs helm"]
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
#[ignore = "needs helm"]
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
