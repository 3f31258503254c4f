#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use std::collections::BTreeSet;

use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use proptest::sample::select;
use setstone::client::Access;

use super::export::{document, yaml};
use super::file::{Declared, parse};
use super::rights::{Form, Keys, Limit, Rights};
use super::steps::{Caller, Facts, Step};

fn steps(declared: &Declared, present: &Rights, caller: &Caller, prune: bool) -> Result<Vec<Step>, String> {
    Facts { declared, present, wrong_passwords: &BTreeSet::new(), caller, prune }.steps()
}

/// Returns the steps from one file to another, as text. In the first, `ROOT` stands for the user root.
fn between(present: &str, wanted: &str, caller: &Caller) -> Result<Vec<String>, String> {
    let mut present = parse(present).unwrap().rights;
    if let Some(roles) = present.users.remove("ROOT") {
        present.users.insert("root".into(), roles);
    }
    Ok(steps(&parse(wanted)?, &present, caller, true)?.iter().map(Step::to_string).collect())
}

#[test]
fn a_bad_file_is_refused_with_its_line() {
    let role = |entry: &str| format!("roles:\n  a:\n    - {entry}\n");
    let limit = |entry: &str| format!("limits:\n  - {{prefix: a/b, keys: 1}}\n  - {entry}\n");
    for (text, reason) in [
        (role("{prefix: a}"), "access"),
        (role("{prefix: a, access: all}"), "use read, write or readwrite"),
        (role("{prefix: , access: read}"), "needs one of"),
        (role("{prefix: a, key: b, access: read}"), "needs one of"),
        (role("{range: [a], access: read}"), "needs one of"),
        (role("{range: [b, a], access: read}"), "after its first key"),
        (role("{key: '', access: read}"), "the key is empty"),
        (role("{key: f, hex: true, access: read}"), "hexadecimal"),
        (role("{prefx: a, access: read}"), "prefx"),
        ("roles:\n  a:\n  root:\n".into(), "cannot change the role root"),
        ("users:\n  a:\n  root:\n".into(), "cannot change the user root"),
        ("users:\n  a:\n  a:\n".into(), "duplicate"),
        ("users:\n  a:\n  '':\n".into(), "1 to 1024 bytes"),
        ("users:\n  a:\n    password: hunter2\n".into(), "password-file"),
        ("users:\n  a:\n  b: {roles: [typo]}\n".into(), "the role typo is neither"),
        ("users:\nroles:\nuser:\n".into(), "unknown field"),
        (limit("{prefix: a/, keys: 1}"), "overlaps that of line 2"),
        (role("prefix:\u{a0}a"), "no-break space"),
        (role("{access: read, prefix: a/\u{a0}}"), "no-break space"),
        ("users:\n  a:\n  b: {password:hunter2}\n".into(), "password-file"),
        (limit("{prefix: b, keys: '100,000'}"), "only digits"),
        (limit("{prefix: b}"), "above 0"),
        (limit("{prefix: b, keys: 1, name: a b}"), "ASCII letters"),
        (limit(&format!("{{prefix: b, keys: 1, name: {}}}", "n".repeat(64))), "up to 63"),
        (limit("{prefix: b, keys: 0, bytes: 1}"), "above 0"),
        (limit("{prefix: b, bytes: lots}"), "not a number of bytes"),
        (limit("{prefix: '', keys: 1}"), "1 to 512 bytes"),
    ] {
        let refusal = between("{}", &text, &Caller::Anonymous).unwrap_err();
        assert!(refusal.contains("line 3") && refusal.contains(reason), "{text}: {refusal}");
        assert!(!refusal.contains("hunter2") && !refusal.contains("Options"), "{refusal}");
    }
    for nothing in ["", "# a comment\n"] {
        assert!(parse(nothing).unwrap_err().contains("the file is empty"));
    }
    assert!(parse("users:\n  a:\n---\nusers:\n  b:\n").is_err());
}

#[test]
fn many_users_may_share_an_anchor() {
    let users: Vec<_> = (1..500).map(|number| format!("  u{number}: *team")).collect();
    let text = format!("users:\n  u0: &team {{roles: [pay]}}\n{}", users.join("\n"));
    assert_eq!(parse(&text).unwrap().rights.users.len(), 500);
}

#[test]
fn a_role_without_room_for_its_old_and_new_permissions_is_refused_before_a_change() {
    let role = |region: &str| {
        let entry =
            |number| format!("{{prefix: /production/{region}/services/service-{number}/, access: read}}");
        format!("roles: {{a: [{}]}}", (0..300).map(entry).collect::<Vec<_>>().join(", "))
    };
    assert_eq!(between(&role("eu-west"), &role("eu-west"), &Caller::Anonymous), Ok(vec![]));
    assert!(
        between(&role("eu-west"), &role("eu-north"), &Caller::Anonymous).unwrap_err().contains("a new role")
    );
}

#[test]
fn names_and_keys_stay_text() {
    let rights =
        parse("roles:\n  no: [{key: 007, access: read}]\nusers:\n  1.10: {roles: [no]}\n").unwrap().rights;
    assert_eq!(rights.roles["no"].keys().next().unwrap().key, "007");
    assert_eq!(rights.users["1.10"], ["no".to_owned()].into());
}

#[test]
fn pruning_spares_root_its_holders_and_empty_sections() {
    let present = "roles: {a: [], b: [], c: [], d: []}\nlimits: [{prefix: p/, keys: 1}]\n\
                   users: {ROOT: {roles: [b]}, admin: {roles: [root, c]}, u: {roles: [a]}, v: {roles: [d]}}";
    let prune = |wanted| between(present, wanted, &Caller::Anonymous);
    for nothing in ["{}", "roles:\nusers: {}\nlimits: []"] {
        assert_eq!(prune(nothing), Ok(vec![]));
    }
    assert_eq!(prune("users: {u: {roles: [a]}}").unwrap(), ["user v: delete"]);
    assert_eq!(prune("roles: {a: []}").unwrap(), ["role d: delete"]);
    assert_eq!(
        prune("limits: [{prefix: p/q/, keys: 2}]").unwrap(),
        ["limit p/: remove", "limit p/q/: set to 2 keys"]
    );
    assert!(
        prune("roles: {a: []}\nusers: {v: {roles: [d]}}").unwrap_err().contains("would delete the role d")
    );
    let nested = parse("limits: [{prefix: p/q/, keys: 2}]").unwrap();
    assert!(
        steps(&nested, &parse(present).unwrap().rights, &Caller::Anonymous, false)
            .unwrap_err()
            .contains("overlaps")
    );
}

#[test]
fn the_caller_loses_no_role() {
    let demote = |caller| between("users: {admin: {roles: [root]}}", "users: {admin: }", &caller);
    assert!(demote(Caller::Named("admin".into())).unwrap_err().contains("who runs the command"));
    assert!(demote(Caller::Unnamed).unwrap_err().contains("--user"));
    assert_eq!(demote(Caller::Named("root".into())).unwrap(), ["user admin: revoke the role root"]);
}

#[test]
fn a_user_that_leaves_a_role_never_has_its_new_permission() {
    let wanted = "roles: {a: [{key: k, access: read}]}\nusers: {u: }";
    assert_eq!(
        between("roles: {a: []}\nusers: {u: {roles: [a]}, v: {roles: [a]}}", wanted, &Caller::Anonymous)
            .unwrap(),
        ["user v: delete", "user u: revoke the role a", "role a: read on the key k"]
    );
}

/// Takes a step as a cluster does, and fails where that would refuse it.
fn take(rights: &mut Rights, step: Step) {
    match step {
        Step::AddRole(role) => assert!(rights.roles.insert(role, [].into()).is_none()),
        Step::Permit(role, keys, access) => drop(rights.roles.get_mut(&role).unwrap().insert(keys, access)),
        Step::Forbid(role, keys) => assert!(rights.roles.get_mut(&role).unwrap().remove(&keys).is_some()),
        Step::DeleteRole(role) => {
            assert!(rights.roles.remove(&role).is_some());
            rights.users.values_mut().for_each(|roles| roles.retain(|held| *held != role));
        }
        Step::AddUser(user) => assert!(rights.users.insert(user, [].into()).is_none()),
        Step::GrantRole { user, role } => {
            assert!(rights.roles.contains_key(&role) && rights.users.get_mut(&user).unwrap().insert(role));
        }
        Step::RevokeRole { user, role } => assert!(rights.users.get_mut(&user).unwrap().remove(&role)),
        Step::DeleteUser(user) => assert!(rights.users.remove(&user).is_some()),
        Step::ChangePassword(_) | Step::SetLimit(..) | Step::RemoveLimit(_) => panic!("{step}"),
    }
}

/// Returns what each user may do.
fn effective(rights: &Rights) -> BTreeSet<(String, Keys, bool)> {
    let mut all = BTreeSet::new();
    for (user, roles) in &rights.users {
        for (keys, access) in roles.iter().flat_map(|role| &rights.roles[role]) {
            let writes =
                [(false, Access::Write), (true, Access::Read)].into_iter().filter(|(_, not)| not != access);
            all.extend(writes.map(|(writes, _)| (user.clone(), keys.clone(), writes)));
        }
    }
    all
}

fn access() -> impl Strategy<Value = Access> {
    select(vec![Access::Read, Access::Write, Access::ReadWrite])
}

fn few_rights() -> impl Strategy<Value = Rights> {
    let name = || "[abc]";
    let keys = "[kl]".prop_map(|key| Keys::new(Form::Key(key.as_bytes())));
    let roles = btree_map(name(), btree_map(keys, access(), 0..=2), 1..=3);
    (roles, btree_map(name(), btree_set(name(), 0..=2), 1..=3)).prop_map(|(roles, mut users)| {
        for held in users.values_mut() {
            held.retain(|role| roles.contains_key(role));
        }
        Rights { roles, users, ..Rights::default() }
    })
}

proptest! {
    #[test]
    fn the_steps_reach_the_file_and_never_lack_a_right_that_stays(mut rights in few_rights(), wanted in few_rights()) {
        let staying = &effective(&rights) & &effective(&wanted);
        let declared = Declared { rights: wanted, ..Declared::default() };
        for step in steps(&declared, &rights, &Caller::Anonymous, true).unwrap() {
            take(&mut rights, step);
            prop_assert!(effective(&rights).is_superset(&staying));
        }
        prop_assert_eq!(&rights, &declared.rights);
        prop_assert_eq!(steps(&declared, &rights, &Caller::Anonymous, true), Ok(vec![]));
    }

    #[test]
    fn an_export_is_read_as_the_same_rights(
        name in "(?s).{1,4}|null|~|<<|No|0x1|a: b|[ \t\u{85}\u{2028}\u{feff}]",
        key in prop_oneof![vec(any::<u8>(), 1..4), "(?s).{1,3}".prop_map(String::into_bytes)],
        access in access(),
        limit_name in "|no|007|1e3|-|[a-z0-9._-]{1,3}",
        bytes in select(vec![1, 1 << 10, 3 << 20, 5 << 40]),
    ) {
        let end = [&key[..], b"z"].concat();
        let forms = [Form::Key(&key), Form::Prefix(&key), Form::Prefix(b""), Form::Range(&key, &end), Form::Range(&key, b"")];
        let rights = Rights {
            roles: [(name.clone(), forms.map(|form| (Keys::new(form), access)).into()), ("empty".into(), [].into())].into(),
            users: [(name.clone(), [name, "root".into()].into())].into(),
            limits: [(key.into(), Limit { keys: bytes - 1, bytes, name: limit_name })].into(),
        };
        let text = yaml(&document(&rights));
        prop_assert_eq!(parse(&text).map(|declared| declared.rights), Ok(rights), "{}", text);
    }
}
