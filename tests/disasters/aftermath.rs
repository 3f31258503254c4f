//! The total loss that follows a procedure, while its settings are still in place.

use harness::disasters::blocks;
use harness::waiting::until;

use super::member::{Member, start_all};

pub const BEHIND: &str = "permission to start behind its backups";

/// Waits until the backups reach the member's revision, and returns a time after that.
pub async fn uploaded(member: &Member) -> String {
    let revision = member.revision();
    let export = format!(r#"setstone snapshot export "$BACKUPS" probe.db --plain --at {revision}"#);
    until("the upload", async || member.run(&export).ok()).await;
    member.succeeds("date -u +%Y-%m-%dT%H:%M:%S.%3NZ").trim().to_owned()
}

/// Loses all volumes, and starts the members with the same command. They must either wait, or have every uploaded write
/// at a new revision. The page's first command for a total loss ends the wait.
pub async fn lose_all(members: &mut [Member], command: &str) {
    let pairs = r#"setstone get "" --prefix --value-only"#;
    members[0].succeeds("setstone put aftermath uploaded");
    uploaded(&members[0]).await;
    let (expected, seen) = (members[0].succeeds(pairs), members[0].revision());
    members.iter_mut().for_each(Member::lose);
    members.iter_mut().for_each(|member| member.spawn(command));
    let waits = until("the members serve or wait", async || match members[0].run("setstone status") {
        Ok(_) => Some(false),
        Err(said) => said.split_whitespace().collect::<Vec<_>>().join(" ").contains(BEHIND).then_some(true),
    });
    if waits.await {
        let [newest, ..] = blocks::<5>("A total loss");
        members.iter_mut().for_each(Member::kill);
        start_all(members, &newest).await;
    }
    assert_eq!(members[0].succeeds(pairs), expected);
    // The lost cluster may have given out revisions that it had not uploaded.
    members[0].has_jumped_from(seen);
}
