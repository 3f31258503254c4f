//! A standby keeps following while its source, its members and its copier are upgraded in any order.

use harness::command::command;
use harness::releases;

use super::*;

#[test]
#[ignore = "slow and weekly upgrade: needs releases"]
fn through_an_upgrade_from_the_last_release_a_standby_follows_in_every_mix() {
    let root = tempfile::tempdir().unwrap();
    let (old, new) = (&*releases::last().unpack(root.path()), Path::new(env!("CARGO_BIN_EXE_setstone")));
    let start = |program, name: &str| {
        Member::start_as(
            command(program, &["serve", "--exit-with-stdin", "--data-dir"]).arg(root.path().join(name)),
        )
    };
    for (source, standby) in [(old, old), (old, new), (new, old), (new, new)] {
        let (source, standby) = (start(source, "source"), start(standby, "standby"));
        for follower in [old, new] {
            let line = ["standby", "follow", "--from", &source.endpoint, "--endpoints", &standby.endpoint];
            let _follower = Process::start(&mut command(follower, &line));
            let value = source.must("put b next");
            assert_eq!(code(&source.run(&["put", "a", &value])), 0);
            until_printed(&value, || standby.run(&["get", "a", "--value-only", "--serializable"]));
        }
    }
}
