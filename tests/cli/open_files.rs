//! A member with a low limit on open files.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use harness::command::command;
use harness::web::{Connection, request};

use super::{Member, PATIENCE, code, serve, stderr};

const LIMIT: usize = 256;

fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

#[tokio::test]
async fn idle_clients_leave_descriptors_for_storage_and_probes() {
    let directory = tempfile::tempdir().unwrap();
    let serve = serve(&["--data-dir", directory.path().to_str().unwrap()]);
    let mut limited = command("sh", &["-c", &format!("ulimit -n {LIMIT} && exec \"$@\""), "sh"]);
    let member = Member::start_as(limited.arg(serve.get_program()).args(serve.get_args()));

    let mut first = Connection::over(tokio::net::TcpStream::connect(&member.endpoint).await.unwrap()).await;
    first.ask(request("GET /version", &[], "")).await.unwrap();
    let admitted = (0..LIMIT).filter_map(|_| {
        let mut stream = connect(&member.endpoint);
        // An HTTP/2 connection may stay idle for ever.
        stream.write_all(&harness::frames::greeting()).ok()?;
        stream.read_exact(&mut [0]).ok().map(|()| stream)
    });
    let admitted: Vec<_> = admitted.collect();
    assert!((8..LIMIT / 2).contains(&admitted.len()), "{}", admitted.len());

    // Enough for several new files of pages.
    let value = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, harness::noise(192 << 10));
    for key in 1000..1032 {
        let put = request("POST /v3/kv/put", &[], &format!(r#"{{"key":"{key}","value":"{value}"}}"#));
        assert_eq!(first.ask(put).await.unwrap().status, 200);
    }
    assert_eq!(member.process.http("/readyz").status, 200);

    drop(admitted);
    let after = member.run(&["get", "--prefix", "", "--count-only", "--timeout", "60s"]);
    assert_eq!(code(&after), 0, "{}", stderr(&after));
}
