//! Timeouts of requests, on a real connection and with a clock that jumps.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{Instant, advance, pause, resume};

use super::*;

/// Sends a request of `bytes` bytes. Returns its answer, and the server's end once that has read the request.
async fn send(bytes: usize) -> (JoinHandle<Result<HttpResponse, HttpError>>, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let request = http::Request::put(format!("http://{}/", listener.local_addr().unwrap()));
    let request: HttpRequest = request.extension(Streamed).body(vec![0_u8; bytes].into()).unwrap();
    let client = client(true, &CaBundle::default()).unwrap();
    let answer = tokio::spawn(async move { client.execute(request).await });
    let (mut server, mut head) = (listener.accept().await.unwrap().0, Vec::new());
    while !head.ends_with(b"\r\n\r\n") {
        head.push(server.read_u8().await.unwrap());
    }
    server.read_exact(&mut vec![0; bytes]).await.unwrap();
    (answer, server)
}

#[tokio::test]
async fn a_part_gets_through_a_slow_link() {
    let (answer, mut server) = send(limits::BACKUP_PART_BYTES).await;
    pause();
    advance(Duration::from_secs(limits::BACKUP_PART_BYTES as u64 / 30_000)).await;
    // A timeout that is due must fire before the answer arrives.
    tokio::task::yield_now().await;
    resume();
    server.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
    assert!(answer.await.unwrap().unwrap().status().is_success());
}

#[tokio::test]
async fn a_request_without_an_answer_times_out() {
    for (bytes, seconds) in [(0, 60), (limits::BACKUP_PART_BYTES, 572)] {
        let (answer, _server) = send(bytes).await;
        pause();
        let error = answer.await.unwrap().unwrap_err();
        assert!(web::causes(&error).contains(&format!("timed out after {seconds} s")), "{error}");
        resume();
    }
}

#[tokio::test]
async fn a_stalled_download_times_out() {
    let (answer, mut server) = send(0).await;
    server.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n").await.unwrap();
    let body = answer.await.unwrap().unwrap().into_body();
    pause();
    let begin = Instant::now();
    assert_eq!(body.bytes().await.unwrap_err().kind(), HttpErrorKind::Timeout);
    assert_eq!(begin.elapsed().as_secs(), limits::BACKUP_SILENCE.as_secs());
}

#[test]
fn a_part_is_repeated_however_late_it_fails_unless_it_is_refused() {
    let status = |code| RetryFailure::Status(StatusCode::from_u16(code).unwrap());
    for (failure, attempts, seconds, expected) in [
        (RetryFailure::Transport(HttpErrorKind::Interrupted), 1, 500, true),
        (status(503), 2, 500, true),
        (status(503), 3, 500, false),
        (status(400), 1, 500, true),
        (status(400), 1, 0, false),
        (status(403), 1, 500, false),
    ] {
        assert_eq!(repeats_part(failure, attempts, Duration::from_secs(seconds)), expected, "{failure:?}");
    }
}
