//! Each cluster has member ids of its own.

use harness::command::{assert_fails, json};
use harness::web::ask;

use super::*;

async fn three() -> Cluster {
    let mut members = prepared_cluster(&["m0", "m1", "m2"]);
    members.start_all(&[&members.initial()]).await;
    members
}

async fn raise_alarm(member: &Member, id: u64) {
    let body = format!(r#"{{"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": "{id}"}}"#);
    let raised = ask(member.client, "POST /v3/maintenance/alarm", &body).await.json();
    assert_eq!(raised["alarms"][0]["memberID"], id.to_string());
}

#[tokio::test]
async fn an_id_of_another_cluster_names_no_member() {
    let root = tempfile::tempdir().unwrap();
    let (staging, production) = tokio::join!(alone(root.path(), "a"), alone(root.path(), "b"));
    assert_fails(&run(&mut production.ctl("member remove nobody")), 128, "there are b (0#1)");
    for id in [staging.members().await[0].id, 1] {
        for action in ["remove", "promote", &format!("update --peer-urls={}", staging.peer_url())] {
            assert_fails(
                &run(&mut production.ctl(&format!("member {action} {id:x}"))),
                1,
                "member not found",
            );
        }
    }
}

#[tokio::test]
async fn headers_alarms_metrics_and_status_agree() {
    let members = three().await;
    let listed = members[0].members().await;
    let is_listed = |id: &str| listed.iter().any(|member| format!("{:x}", member.id) == id);
    let all = members.iter().map(Member::client_url).collect::<Vec<_>>().join(",");
    let to_node = format!("move-leader 1#1 --endpoints={all}");
    until("the leader moves", async || run(&mut members[0].ctl(&to_node)).status.success().then_some(()))
        .await;
    for member in members.iter() {
        let id = id_of(&listed, &member.name);
        let hex = format!("{id:x}");
        assert_eq!(member.must("member list").matches(&hex).count(), 1);
        assert_eq!(json(&run(&mut member.ctl("get k -w json")))["header"]["member_id"], id);
        raise_alarm(member, id).await;
        let row = until("a leader", async || {
            Some(json(&run(&mut member.ctl("status --json")))[0].clone())
                .filter(|row| row["leader"].is_string())
        })
        .await;
        assert!(is_listed(row["leader"].as_str().unwrap()), "{row}");
        assert!(row["errors"].to_string().contains(&format!("memberID:{id} ")), "{row}");
        let status = &row["status"];
        let own = status["members"].as_array().unwrap().iter().find(|one| one["memberId"] == hex).unwrap();
        assert_eq!([&status["disk"]["node"], &status["raisedAlarms"][0]["member"]], [&own["id"]; 2]);
        let metrics = get(member.client, "/metrics").await.body;
        for label in ["server_id=\"", "Local=\"", "Remote=\"", "To=\"", "From=\""] {
            let mut ids = metrics.split(label).skip(1).map(|rest| rest.split('"').next().unwrap());
            assert!(metrics.contains(label) && ids.all(is_listed), "{label} in {metrics}");
        }
        member.must("alarm disarm");
    }
    for id in [1, u64::MAX] {
        raise_alarm(&members[0], id).await;
        assert!(members[1].must("alarm list").contains(&format!("memberID:{id} ")));
    }
    assert!(members[0].must("status --json").contains("NOSPACE of 65535#281474976710655"));
    members[2].must("alarm disarm");
    assert_eq!(members[0].must("alarm list"), "");
}

#[tokio::test]
async fn ids_outlast_a_restore_and_a_restart_and_no_backup_has_them() {
    let root = tempfile::tempdir().unwrap();
    let mut member = alone(root.path(), "m").await;
    let (id, backup) = (member.members().await[0].id, root.path().join("backup").display().to_string());
    member.must(&format!("snapshot save {backup}"));
    member.must(&format!("snapshot restore {backup} --yes"));
    assert_eq!(member.members().await[0].id, id);
    member.terminate().await;
    member.start(&[]).await;
    assert_eq!(member.members().await[0].id, id);
    let mut copy = prepared(root.path(), "copy");
    copy.start(&["--seed", &backup]).await;
    assert!(![id, 1].contains(&copy.members().await[0].id));
}

#[tokio::test]
async fn a_recovery_takes_member_ids_and_keeps_their_mapping() {
    let mut members = three().await;
    let listed = members[0].members().await;
    let gone = ["m1", "m2"].map(|name| id_of(&listed, name));
    let cluster = json(&run(&mut members[0].ctl("get k -w json")))["header"]["cluster_id"].as_u64().unwrap();
    raise_alarm(&members[0], gone[0]).await;
    members.iter_mut().for_each(|member| member.kill());
    let survivor = &mut members[0];
    let recover = format!("recover --yes --cluster {cluster:x} --data-dir {}", survivor.data.display());
    survivor.must(&format!("{recover} --gone {:x} --gone {:x}", gone[0], gone[1]));
    survivor.start(&[]).await;
    assert_eq!(survivor.members().await.len(), 1);
    assert!(survivor.must("alarm list").contains(&format!("memberID:{} ", gone[0])));
}

#[tokio::test]
async fn a_cluster_that_serve_has_founded_keeps_its_ids() {
    let root = tempfile::tempdir().unwrap();
    let mut member = prepared(root.path(), "m");
    let mut founder = harness::Member::spawn(command(SETSTONE, &["serve", "--data-dir"]).arg(&member.data));
    founder.serves().await;
    assert_eq!(founder.terminate().await, 0);
    member.start(&[]).await;
    assert_eq!(member.members().await[0].id, 1);
}
