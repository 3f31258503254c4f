//! A lost root password.

use harness::disasters::blocks;
use harness::waiting::until;

use super::aftermath::lose_all;
use super::member::{Member, cluster};

const WITH_USERS: &str = "setstone serve --root-password-file first-password --bcrypt-cost 4";

#[tokio::test]
#[ignore = "slow: needs openssl"]
async fn root_gets_a_new_password_through_one_member() {
    let root = tempfile::tempdir().unwrap();
    let [reset] = blocks("A lost root password");
    let mut members = cluster::<3>(root.path());
    members.iter_mut().for_each(Member::upload);
    members[0].succeeds("echo lost > first-password");
    members.iter_mut().for_each(|member| member.spawn(WITH_USERS));
    let [rescuer, other, _] = &mut members;
    until("a write", async || other.run("setstone --user root:lost put k kept").ok()).await;

    until("the reset", async || rescuer.run(&reset).ok()).await;

    for member in &members {
        let get = "setstone --user root --password-file root-password get k --value-only";
        assert_eq!(until("a read", async || member.run(get).ok()).await, "kept");
        member.fails_with("setstone --user root:lost get k", "authentication failed").await;
    }
    let login = members[0].succeeds(r#"printf "root:%s" "$(cat root-password)""#);
    members.iter_mut().for_each(|member| member.set("SETSTONE_USER", &login));
    lose_all(&mut members, WITH_USERS).await;
}
