//! Tests of the command line of etcdctl.
#![allow(clippy::unwrap_used)]

use std::ffi::OsString;

use clap::{Command, FromArgMatches};

use super::PAGE;
use super::call::{Call, with_variables};
use crate::printing::write_out::Format;
use crate::{Cli, command};

fn call(line: &str) -> Call {
    Call::new(line.split(' ').map(OsString::from))
}

fn parse(line: &str) -> Result<Cli, clap::Error> {
    let matches = call(line).parse(command)?;
    Cli::from_arg_matches(&matches)
}

#[test]
fn the_word_etcdctl_or_a_link_of_that_name_stands_in_for_etcdctl() {
    assert!(!call("setstone get etcdctl").is_etcdctl);
    for line in ["setstone etcdctl get k", "etcdctl get k", "/usr/bin/etcdctl get k"] {
        assert!(call(line).is_etcdctl, "{line}");
        assert_eq!(parse(line).unwrap().global.etcdctl_format(), Some(Format::Simple), "{line}");
    }
    assert_eq!(parse("setstone get k").unwrap().global.etcdctl_format(), None);
    for line in ["etcdctl", "setstone etcdctl", "etcdctl --help", "setstone etcdctl options"] {
        let help = parse(line).map(|_| ()).unwrap_err().to_string();
        assert!(help.contains("member list|add|update|promote|remove"), "{line}: {help}");
    }
}

#[test]
fn command_lines_of_etcdctl_are_accepted() {
    for line in [
        "get k --print-value-only --consistency=s --order=DESCEND --sort-by MODIFY --min-mod-rev 3 --stream",
        "--endpoints=a:1,b:2 --command-timeout=5s --dial-timeout 2s get k -w json",
        "get --prefix=true k --keys-only=false --insecure-transport=false",
        "get k --command-timeout 1s --command-timeout 2s",
        "put k -- -1",
        "put k",
        "del a b --range",
        "txn -i",
        "compaction 7 --physical",
        "endpoint health --cluster",
        "endpoint --cluster status -w table",
        "endpoint hashkv --rev 3",
        "member list --consistency=s --hex",
        "member add d --peer-urls=http://a:2380 --learner",
        "member update 1f --peer-urls http://a:2380",
        "move-leader 1f",
        "make-mirror --prefix a/ --dest-prefix b/ --max-txn-ops 3 a:1",
        "check perf --load=s --auto-compact",
        "check datascale --load=m --prefix a/",
        "downgrade validate 3.6",
        "downgrade cancel",
        "get k --auth-jwt-token=a.b.c",
        "user get a --detail",
        "user passwd a --interactive=false",
        "lease grant 60",
        "lock --ttl 3 a sh -c true",
        "elect -l a",
        "watch k --progress-notify -- echo x",
        "alarm disarm",
        "defrag --cluster",
        "version",
    ] {
        let line = format!("etcdctl {line}");
        assert!(parse(&line).is_ok(), "{line}: {}", parse(&line).unwrap_err());
    }
    let Cli { global, .. } = parse("etcdctl get k --command-timeout 1s --command-timeout 2s").unwrap();
    assert_eq!(global.timeout.as_secs(), 2, "the last one counts");
}

#[test]
fn etcdctls_variables_set_what_no_other_variable_sets() {
    let variables = |name: &str| match name {
        "ETCDCTL_ENDPOINTS" => Some("a:1".into()),
        "ETCDCTL_USER" => Some("theirs".into()),
        "SETSTONE_USER" => Some("ours".into()),
        "ETCDCTL_CACERT" => Some(OsString::new()),
        _ => None,
    };
    let command = with_variables(command(), &variables);
    let variable = |id: &str| {
        let arg = command.get_arguments().find(|arg| arg.get_id() == id).unwrap();
        arg.get_env().unwrap().to_string_lossy().into_owned()
    };
    assert_eq!(variable("endpoints"), "ETCDCTL_ENDPOINTS");
    assert_eq!((variable("user"), variable("cacert")), ("SETSTONE_USER".into(), "SETSTONE_CACERT".into()));
}

/// Hidden flags of a command and of its subcommands.
fn hidden(command: &Command) -> Vec<String> {
    let own = command.get_arguments().filter(|arg| arg.is_hide_set()).filter_map(clap::Arg::get_long);
    // etcdctl does not have these two.
    let below = command
        .get_subcommands()
        .filter(|command| !["serve", "migrate"].contains(&command.get_name()))
        .flat_map(hidden);
    own.map(|name| format!("--{name}")).chain(below).collect()
}

#[test]
fn the_page_lists_every_hidden_command_and_flag() {
    let command = command();
    let mut names = hidden(&command);
    names.extend(
        command
            .get_subcommands()
            .filter(|command| command.is_hide_set() && command.get_name() != "etcdctl")
            .map(|command| command.get_name().to_owned()),
    );
    assert!(names.len() > 15, "{names:?}");
    // An option of make-mirror that has no effect.
    names.retain(|name| name != "--dest-insecure-transport");
    for name in names {
        assert!(PAGE.contains(&name), "{name} is not in the page");
    }
}

#[test]
fn flags_mean_the_same_before_their_command() {
    let meaning = |line: &str| format!("{:?}", parse(&format!("etcdctl {line}")).unwrap());
    for (early, usual) in [
        ("--prefix --keys-only=true get k", "get k --prefix --keys-only"),
        ("--user user --limit 1 -wjson get get", "get get --user user --limit 1 -w json"),
        ("--cluster -w table endpoint --rev 3 hashkv", "endpoint hashkv --cluster -w table --rev 3"),
        ("--keys lease timetolive 7", "lease timetolive 7 --keys"),
        ("--prefix lock make-mirror a:1", "make-mirror a:1 --prefix lock"),
        ("--ttl=3 lock a ls -l", "lock --ttl 3 a ls -l"),
        ("--progress-notify watch k -- echo get", "watch k --progress -- echo get"),
        ("-l elect a", "elect -l a"),
    ] {
        assert_eq!(meaning(early), meaning(usual));
    }
    for line in ["etcdctl --prefix", "etcdctl --nonsense get k", "etcdctl --limit 1 put k v"] {
        assert!(parse(line).is_err(), "{line}");
    }
}

#[test]
fn an_endpoint_without_a_host_is_on_this_machine() {
    assert_eq!(super::with_hosts(":1, https://:2/"), "127.0.0.1:1,https://127.0.0.1:2/");
    let others = "a:1,[::1]:2,unix://:3,:x,http://:secret@a,";
    assert_eq!(super::with_hosts(others), others);
}
