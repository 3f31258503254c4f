//! What a team that keeps its cluster in Git needs of the chart.

use harness::blocking::block_on;
use harness::command::{command, succeeds};
use serde_json::{Value, json};

use super::chart::{Objects, render, render_with, without_release};
use super::kinds::{lost, through_its_type};
use super::names::kustomize;
use super::{documents, kind, object, root};

pub(super) const TEAMS: &str = "
auth:
  rbac: {existingSecret: root}
  peer: {networkProtected: true}
  roles: {pay: [{prefix: /pay/, access: readwrite}], 'no': [{range: ['007', ''], access: read}], gone: null}
  users: {pay: {roles: [pay, 'no'], existingSecret: pay-1}, machine: {}, gone: null}
limits: [{prefix: /pay/, bytes: 500Mi, keys: 1000000, name: pay}]
";

fn one<'a>(objects: &'a Objects, wanted: &str) -> &'a Value {
    objects.values().find(|object| kind(object) == wanted).unwrap()
}

fn setstone(arguments: &[&str]) -> std::process::Command {
    command(env!("CARGO_BIN_EXE_setstone"), arguments)
}

/// Runs the command of a pod with the files of its volumes, against a member. Each Secret holds its own name.
fn run_pod(objects: &Objects, pod: &Value, member: &harness::Member) -> String {
    let root = tempfile::tempdir().unwrap();
    let container = &pod["containers"][0];
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let moved = |path: &str| format!("{}{path}", root.path().display());
    for mount in list(&container["volumeMounts"]) {
        let volume = list(&pod["volumes"]).into_iter().find(|one| one["name"] == mount["name"]).unwrap();
        let folder = moved(&text(&mount["mountPath"]));
        std::fs::create_dir_all(&folder).unwrap();
        let write =
            |name: &str, content: String| std::fs::write(format!("{folder}/{name}"), content).unwrap();
        for source in list(&volume["projected"]["sources"]).iter().chain([&volume]) {
            let secret = &source["secret"];
            for item in list(&secret["items"]) {
                write(&text(&item["path"]), text(secret.get("name").unwrap_or(&secret["secretName"])) + "\n");
            }
        }
        if let Some(name) = volume["configMap"]["name"].as_str() {
            for (name, content) in objects[&("ConfigMap".into(), name.into())]["data"].as_object().unwrap() {
                write(name, text(content).replace("/passwords/", &moved("/passwords/")));
            }
        }
    }
    let words = list(&container["args"]).into_iter().map(|word| match text(&word) {
        word if word.starts_with("--endpoints=") => format!("--endpoints={}", member.client),
        word => word.find('/').map_or(word.clone(), |at| format!("{}{}", &word[..at], moved(&word[at..]))),
    });
    succeeds(setstone(&[]).args(words))
}

/// Starts a member whose root has the password `root`.
fn member() -> harness::Member {
    let mut member =
        harness::Member::spawn(&mut setstone(&["serve", "--exit-with-stdin", "--memory", "--bcrypt-cost=4"]));
    block_on(member.serves());
    // A member serves a moment before its status is complete.
    let check = [&*format!("--endpoints={}", member.client), "status", "--check"].map(String::from);
    let is_complete =
        async move || setstone(&[]).args(&check).output().unwrap().status.success().then_some(());
    block_on(harness::waiting::until("the status is complete", is_complete));
    for line in ["user add root:root", "user grant-role root root", "auth enable"] {
        succeeds(setstone(&[&format!("--endpoints={}", member.client)]).args(line.split(' ')));
    }
    member
}

#[test]
#[ignore = "slow: needs helm"]
fn the_job_gives_a_member_the_users_of_the_values() {
    let objects = render("a", TEAMS).unwrap();
    let pod = &one(&objects, "Job")["spec"]["template"]["spec"];
    let member = member();
    run_pod(&objects, pod, &member);
    let endpoints = format!("--endpoints={}", member.client);
    succeeds(&mut setstone(&[&endpoints, "--user=pay:pay-1", "put", "/pay/a", "v"]));
    let exported = succeeds(&mut setstone(&[&endpoints, "--user=root:root", "auth", "export", "--json"]));
    let expected = json!({
        "roles": {"no": [{"range": ["007", ""], "access": "read"}], "pay": [{"prefix": "/pay/", "access": "readwrite"}]},
        "users": {"machine": {"roles": []}, "pay": {"roles": ["no", "pay"]}},
        "limits": [{"prefix": "/pay/", "bytes": "500MiB", "keys": 1_000_000, "name": "pay"}],
    });
    assert_eq!(serde_json::from_str::<Value>(&exported).unwrap(), expected);
    assert_eq!(run_pod(&objects, pod, &member).trim_end(), "Nothing to change");
}

#[test]
#[ignore = "slow: needs helm"]
fn other_content_makes_another_job_and_restarts_no_member() {
    let release = "a".repeat(53);
    let first = render(&release, TEAMS).unwrap();
    let name = |objects: &Objects| one(objects, "Job")["metadata"]["name"].as_str().unwrap().to_owned();
    assert_eq!(name(&first).len(), 63);
    assert_eq!(name(&render(&release, &format!("{TEAMS}replicaCount: 5")).unwrap()), name(&first));
    assert_ne!(name(&render(&release, &format!("{TEAMS}image: {{tag: next}}")).unwrap()), name(&first));
    for (from, to) in [("pay-1", "pay-2"), ("readwrite", "read"), ("auth:", "auth:\n  prune: true")] {
        let other = render(&release, &TEAMS.replace(from, to)).unwrap();
        assert_ne!(name(&other), name(&first), "{to}");
        assert_eq!(one(&other, "StatefulSet"), one(&first, "StatefulSet"));
    }
    assert!(!one(&first, "Job").to_string().contains("--prune"));
    for (from, to) in [("machine", "root"), ("existingSecret: pay-1", "password: p"), ("readwrite", "all")] {
        assert!(render("a", &TEAMS.replace(from, to)).is_err(), "{to}");
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn the_claim_template_is_as_the_api_server_stores_it() {
    let objects = render("a", "").unwrap();
    let claim = &one(&objects, "StatefulSet")["spec"]["volumeClaimTemplates"][0];
    assert_eq!([&claim["apiVersion"], &claim["kind"]], ["v1", "PersistentVolumeClaim"]);
}

#[test]
#[ignore = "slow: needs helm, kubectl"]
fn the_values_for_production_give_the_set_of_the_overlay() {
    let values = std::fs::read_to_string(root().join("k8s/chart/values-production.yaml")).unwrap();
    let mut rendered = one(&render("setstone", &values).unwrap(), "StatefulSet")["spec"].clone();
    without_release(&mut rendered);
    let objects = kustomize(&[("mine", "resources: [../k8s/overlays/prod]")]);
    let mut overlay = objects.iter().find(|object| kind(object) == "StatefulSet").unwrap()["spec"].clone();
    // The base prefers what the overlay requires.
    let apart = overlay["template"]["spec"]["affinity"]["podAntiAffinity"].as_object_mut().unwrap();
    apart.remove("preferredDuringSchedulingIgnoredDuringExecution");
    assert_eq!(rendered, overlay);
}

#[test]
#[ignore = "slow: needs helm"]
fn the_test_checks_the_status_and_accepted_problems_raise_no_alert() {
    let values = format!(
        "{TEAMS}acceptedProblems: [quorum_in_one_location, peer_port_open]
metrics: {{prometheusRule: {{enabled: true}}, podMonitor: {{enabled: true}}}}"
    );
    assert!(render("a", &values).unwrap().values().all(|object| kind(object) != "Pod"));
    let objects =
        render_with(&root().join("k8s/chart"), "a", &values, &["-a", "apps/v1/StatefulSet"]).unwrap();
    let pod = one(&objects, "Pod");
    let mut wrong = Vec::new();
    lost(pod, &through_its_type(pod).unwrap(), "", &mut wrong);
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert_eq!(pod["metadata"]["annotations"]["helm.sh/hook"], "test");
    assert!(
        pod.to_string().contains(r#""--check","--accept=quorum_in_one_location,peer_port_open""#),
        "{pod}"
    );
    run_pod(&objects, &pod["spec"], &member());

    let rules = one(&objects, "PrometheusRule").to_string();
    assert!(rules.contains(r#"code!~\"peer_port_open\""#) && !rules.contains("SetstoneQuorumInOneLocation"));
    let dropped = &one(&objects, "PodMonitor")["spec"]["podMetricsEndpoints"][0]["metricRelabelings"];
    let dropped = [&dropped[0]["regex"], &dropped[1]["regex"]];
    assert_eq!(dropped, ["setstone_quorum_in_one_location", "setstone_problems;(peer_port_open)"]);
}

#[test]
fn the_rescue_pod_sees_a_volume_as_its_member_does() {
    let rescue = documents(&root().join("k8s/rescue-pod.yaml")).remove(0);
    let member = object("k8s/base", "StatefulSet")["spec"]["template"].take();
    for field in
        ["securityContext", "containers/0/securityContext", "containers/0/image", "containers/0/volumeMounts"]
    {
        let path = format!("/spec/{field}");
        assert_eq!(rescue.pointer(&path).unwrap(), member.pointer(&path).unwrap(), "{field}");
    }
    assert_ne!(rescue["metadata"]["labels"], member["metadata"]["labels"]);
}
