//! A member with a low limit on open files.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use super::{Member, PATIENCE, code, free_address, setstone, stderr};

const LIMIT: usize = 256;

/// Sends a request on an open connection. Returns the head of the answer, or `None` if the member has closed it.
fn ask(stream: &mut TcpStream, path: &str, body: &str) -> Option<String> {
    let method = if body.is_empty() { "GET" } else { "POST" };
    let head =
        format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.write_all((head + body).as_bytes()).ok()?;
    let (mut head, mut byte) = (String::new(), [0]);
    while !head.ends_with("\r\n\r\n") {
        stream.read_exact(&mut byte).ok()?;
        head.push(byte[0].to_ascii_lowercase().into());
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    stream.read_exact(&mut vec![0; length.parse().unwrap()]).ok()?;
    Some(head)
}

fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

#[test]
fn idle_clients_leave_descriptors_for_storage_and_probes() {
    let directory = tempfile::tempdir().unwrap();
    let (endpoint, admin) = (free_address(), free_address());
    let process = Command::new("sh")
        .args(["-c", &format!("ulimit -n {LIMIT} && exec \"$@\""), "sh"])
        .arg(setstone(&[]).get_program())
        .args([
            "serve",
            "--listen-client",
            &endpoint,
            "--listen-admin",
            &admin,
            "--exit-with-stdin",
            "--data-dir",
        ])
        .arg(directory.path())
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut member = Member { process, endpoint, admin };
    member.wait_ready();

    let mut first = connect(&member.endpoint);
    ask(&mut first, "/version", "").unwrap();
    let admitted = (0..LIMIT).filter_map(|_| {
        let mut stream = connect(&member.endpoint);
        // An HTTP/2 connection may stay idle for ever.
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").ok()?;
        stream.read_exact(&mut [0]).ok().map(|()| stream)
    });
    let admitted: Vec<_> = admitted.collect();
    assert!((8..LIMIT / 2).contains(&admitted.len()), "{}", admitted.len());

    // Enough for several new files of pages.
    let value = "QUJD".repeat(64 << 10);
    for key in 1000..1032 {
        let head = ask(&mut first, "/v3/kv/put", &format!(r#"{{"key":"{key}","value":"{value}"}}"#));
        assert!(head.as_ref().is_some_and(|head| head.starts_with("http/1.1 200")), "{head:?}");
    }
    assert!(ask(&mut connect(&member.admin), "/readyz", "").unwrap().starts_with("http/1.1 200"));

    drop(admitted);
    let after = member.run(&["get", "--prefix", "", "--count-only", "--timeout", "60s"]);
    assert_eq!(code(&after), 0, "{}", stderr(&after));
}
