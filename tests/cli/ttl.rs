//! `setstone put --ttl`, and what becomes of its lease.

use std::net::{Shutdown, TcpStream};

use harness::mock::Server;

use super::*;

fn leases(member: &Member) -> serde_json::Value {
    json(&member.run(&["lease", "list", "--json"]))["leases"].clone()
}

#[test]
fn the_key_gets_one_new_lease_and_goes_with_it() {
    let member = Member::start(&["--memory"]);
    let said = member.must("put --ttl 1h color blue");
    let lease = said.trim_end().rsplit_once(" with lease ").unwrap().1;
    assert_eq!(leases(&member), serde_json::json!([lease]));
    let life = json(&member.run(&["lease", "timetolive", lease, "--keys", "--json"]));
    assert_eq!((&life["granted_ttl"], &life["keys"]), (&3_600.into(), &serde_json::json!(["color"])));
    let again = json(&member.run(&["put", "--ttl", "90", "--ignore-value", "color", "--json"]));
    member.must(&format!("lease revoke {lease}"));
    assert_eq!(member.must("get color --value-only").trim_end(), "blue");
    member.must(&format!("lease revoke {}", again["lease"].as_str().unwrap()));
    assert_eq!(code(&member.run(&["get", "color"])), 3);
}

#[test]
fn a_refused_put_leaves_no_lease() {
    let member = Member::start(&["--memory"]);
    for (words, exit, reason) in [
        (&["--ttl", "1h", "--ignore-value", "missing"][..], 1, "key not found"),
        (&["--ttl", "1h", "", "v"], 2, "the key is empty"),
        (&["--ttl", "0", "k", "v"], 2, "at least a second"),
        (&["--ttl", "1h", "--lease", "7", "k", "v"], 2, "cannot be used with"),
        (&["--ttl", "1h", "--ignore-lease", "k", "v"], 2, "cannot be used with"),
        (&["--ttl", "18446744073709551615", "k", "v"], 2, "--ttl"),
        (&["--ttl", "9000000001", "k", "v"], 1, "too large lease TTL"),
    ] {
        let done = member.run(&[&["put"], words].concat());
        assert!(code(&done) == exit && stderr(&done).contains(reason), "{words:?}: {done:?}");
        assert_eq!(leases(&member), serde_json::json!([]), "{words:?}");
    }
    let script = b"\nput --ttl 60 k v\n";
    let done = run_with_input(&mut setstone(&["txn", "--endpoints", &member.endpoint]), script);
    assert!(code(&done) == 2 && stderr(&done).contains("--lease"), "{done:?}");
}

/// Starts a relay to a member. The answer to a request with this text is lost, and its connection breaks.
fn losing_answer_to(text: &'static str, member: &Member) -> Server {
    let (endpoint, mut kept) = (member.endpoint.clone(), Vec::new());
    Server::start(move |mut near| {
        let mut far = TcpStream::connect(&endpoint).unwrap();
        let (mut answers, mut caller) = (far.try_clone().unwrap(), near.try_clone().unwrap());
        std::thread::spawn(move || std::io::copy(&mut answers, &mut caller));
        let mut buffer = [0; 4_096];
        while let Ok(length @ 1..) = near.read(&mut buffer) {
            if String::from_utf8_lossy(&buffer[..length]).contains(text) {
                near.shutdown(Shutdown::Write).unwrap();
            }
            far.write_all(&buffer[..length]).unwrap();
        }
        // The member must not learn that its caller has left.
        kept.push(far);
    })
}

#[test]
fn the_lease_stays_after_an_unknown_outcome() {
    let member = Member::start(&["--memory"]);
    let relay = losing_answer_to("unanswered", &member);
    let done = output(&["put", "--ttl", "1h", "k", "unanswered", "--endpoints", &relay.address.to_string()]);
    assert_eq!(code(&done), 4, "{done:?}");
    assert_eq!(leases(&member).as_array().unwrap().len(), 1);
    assert!(stderr(&done).contains(leases(&member)[0].as_str().unwrap()), "{done:?}");
}

#[test]
fn an_unanswered_grant_is_no_unknown_write() {
    let member = Member::start(&["--memory"]);
    // On the wire, these seconds are the bytes 0x81 0x82 0x83 0x7e, and the field's tag precedes them.
    let relay = losing_answer_to("\u{8}\u{fffd}\u{fffd}\u{fffd}~", &member);
    let done = output(&["put", "--ttl", "264290561", "k", "v", "--endpoints", &relay.address.to_string()]);
    assert!(code(&done) == 1 && stderr(&done).contains("the key was not written"), "{done:?}");
    assert_eq!(code(&member.run(&["get", "k"])), 3);
}
