//! Members that started before they had their cluster's settings.

use harness::disasters::blocks;
use harness::waiting::until;

use super::aftermath::lose_all;
use super::member::{Member, SERVE, cluster};

const TITLE: &str = "Members that started alone";

/// Starts each member as a cluster of its own, and writes to it.
async fn start_alone(members: &mut [Member; 3], command: &str) {
    for (at, member) in members.iter_mut().enumerate() {
        member.spawn(command);
        let write = format!("setstone put only-{at} {at}; setstone put all {at}");
        until("a write", async || member.run(&write).ok()).await;
        member.kill();
    }
}

async fn logs(member: &Member, text: &str) {
    until(text, async || member.log().contains(text).then_some(())).await;
}

/// Takes the steps of the page. `commands` start the members with their cluster's settings.
async fn unite(members: &mut [Member; 3], commands: [&str; 3]) {
    let [set_aside, list, restore] = blocks(TITLE);
    for member in members.iter_mut() {
        member.kill();
        member.succeeds(&set_aside);
    }
    members.iter_mut().zip(commands).for_each(|(member, command)| member.spawn(command));
    for member in members.iter() {
        until("all are listed", async || member.run(&list).ok().filter(|said| said.lines().count() == 3))
            .await;
        member.succeeds(&restore);
    }
    for member in members {
        assert_eq!(member.values(["only-0", "only-1", "only-2", "all"]), ["0", "1", "2", "0"]);
    }
}

#[tokio::test]
async fn members_that_refuse_their_disks_become_one_cluster() {
    let root = tempfile::tempdir().unwrap();
    let mut members = cluster::<3>(root.path());
    start_alone(&mut members, "env -u SETSTONE_PEERS -u SETSTONE_ORDINAL setstone serve").await;
    members.iter_mut().for_each(|member| member.spawn(SERVE));
    logs(&members[1], "refusing the disk").await;
    members.iter_mut().for_each(Member::upload);
    unite(&mut members, [SERVE; 3]).await;
    lose_all(&mut members, SERVE).await;
}

#[tokio::test]
async fn members_with_the_flags_of_etcd_name_the_page_and_become_one_cluster() {
    let alone = r#"env -i PATH="$PATH" setstone etcd --data-dir "$DATA" \
        --listen-client-urls "http://$SETSTONE_ENDPOINTS" --advertise-client-urls "http://$SETSTONE_ENDPOINTS" \
        --listen-peer-urls "http://$SETSTONE_LISTEN_PEER""#;
    let root = tempfile::tempdir().unwrap();
    let mut members = cluster::<3>(root.path());
    start_alone(&mut members, alone).await;

    let founders = [0, 1, 2].map(|at| format!("m{at}=http://{}", members[at].peer())).join(",");
    let commands = [0, 1, 2].map(|at| {
        let own = format!("--name m{at} --initial-advertise-peer-urls http://{}", members[at].peer());
        format!("{alone} {own} --initial-cluster {founders}")
    });
    members[1].spawn(&commands[1]);
    logs(&members[1], TITLE).await;
    assert_eq!(members[1].succeeds("setstone member list").lines().count(), 1);
    unite(&mut members, commands.each_ref().map(String::as_str)).await;
}
