#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use bytes::Bytes;
use http_body_util::Empty;
use hyper_util::rt::{TokioExecutor, TokioIo};
use proptest::prelude::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::super::first_bytes::protocol_of;
use super::super::header_table::{AUTHORITY, integer, push_integer, string};
use super::*;

fn push_string(into: &mut Vec<u8>, text: &[u8]) {
    push_integer(into, 0, 7, text.len());
    into.extend_from_slice(text);
}

/// A literal `:authority` that enters the table, as clients send it.
fn literal(value: &[u8], coded: bool) -> Vec<u8> {
    let mut block = vec![0x82, 0x86, 0x41];
    if coded {
        let mut text = Vec::new();
        httlib_huffman::encode(value, &mut text).unwrap();
        let at = block.len();
        push_string(&mut block, &text);
        block[at] |= 0x80;
    } else {
        push_string(&mut block, value);
    }
    block.extend_from_slice(&[0x04, 1, b'/']);
    block
}

/// The same block as h2 gets it, if its `:authority` is invalid.
fn replacement() -> Vec<u8> {
    [&[0x82, 0x86, 0x01, 9][..], b"localhost", &[0x04, 1, b'/']].concat()
}

#[test]
fn only_invalid_authorities_are_replaced() {
    for coded in [false, true] {
        for valid in ["127.0.0.1:2379", "localhost", "[::1]:2379", "user@host"] {
            let block = literal(valid.as_bytes(), coded);
            let mut table = HeaderTable::default();
            assert_eq!(table.translate(&block).unwrap(), block, "{valid}");
            assert!(!table.has_replaced);
        }
        let long = "a/".repeat(200);
        for invalid in ["", "a:1,b:2", "#initially=[http://a:1;http://b:2]", "http://a:1", "%2Ftmp", &long] {
            let mut table = HeaderTable::default();
            let block = literal(invalid.as_bytes(), coded);
            assert_eq!(table.translate(&block).unwrap(), replacement(), "{invalid}");
            assert!(table.has_replaced);
        }
    }
}

#[test]
fn an_empty_authority_may_come_from_the_static_table() {
    let mut table = HeaderTable::default();
    let translated = table.translate(&[0x82, 0x86, 0x81, 0x04, 1, b'/']).unwrap();
    assert!(translated == replacement() && table.has_replaced);
}

#[test]
fn the_indexes_of_entries_that_h2_has_stay_right() {
    let mut table = HeaderTable::default();
    let mut translate = |block: &[u8]| table.translate(block).unwrap();
    let field = |name: u8| vec![0x40, 1, name, 1, b'v'];
    let withheld = [&[0x01, 9][..], b"localhost"].concat();
    assert_eq!(translate(&field(b'a')), field(b'a'));
    assert_eq!(translate(&[0x41, 0]), withheld);
    assert_eq!(translate(&field(b'b')), field(b'b'));
    assert_eq!(translate(&[0xbe]), [0xbe], "the newest, b");
    assert_eq!(translate(&[0xbf]), withheld, "the client's authority");
    assert_eq!(translate(&[0xc0]), [0xbf], "a, which is second for h2");
    assert_eq!(translate(&[0x7f, 1, 1, b'x']), [0x7f, 0, 1, b'x'], "the name of a, with another value");
    assert_eq!(translate(&[0xc1]), [0xc0], "a again");
}

#[test]
fn what_is_no_header_block_is_left_to_h2() {
    let block = literal(b"a:1,b:2", false);
    for cut in 3..block.len() - 3 {
        assert_eq!(HeaderTable::default().translate(&block[..cut]), None);
    }
    for first in 0..=255 {
        assert_eq!(HeaderTable::default().translate(&[first, 0xff, 0xff, 0xff, 0xff, 0xff]), None);
    }
}

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    let [_, a, b, c] = (payload.len() as u32).to_be_bytes();
    [&[a, b, c, kind, flags, 0, 0, 0, 1], payload].concat()
}

async fn passed(sent: &[u8], piece: usize) -> Vec<u8> {
    let (mut client, server) = tokio::io::duplex(64 << 10);
    let pieces: Vec<Vec<u8>> = sent.chunks(piece).map(<[u8]>::to_vec).collect();
    let writer = tokio::spawn(async move {
        for piece in pieces {
            client.write_all(&piece).await.unwrap();
            tokio::task::yield_now().await;
        }
    });
    let (_, stream) = protocol_of(Box::new(server)).await.unwrap();
    let mut all = Vec::new();
    Tolerant::new(stream).read_to_end(&mut all).await.unwrap();
    writer.await.unwrap();
    all
}

#[tokio::test]
async fn everything_else_passes_unchanged_however_it_is_cut() {
    let padded = [&[3][..], &[0, 0, 0, 0, 9], &literal(b"a/b", false), &[0, 0, 0]].concat();
    let replaced = [&[0, 0, 0, 0, 9][..], &replacement()].concat();
    let settings = frame(4, 0, &[0; 6]);
    let data = frame(0, 0, &[7; 300]);
    let valid = frame(HEADERS, 4, &literal(b"host", true));
    let tail = [data.clone(), frame(HEADERS, 4, &literal(b"c/d", false)), data.clone()].concat();
    let odd = [&PREFACE[..], &settings, &frame(HEADERS, 4 | PADDED | PRIORITY, &padded), &tail].concat();
    let expected = [data.clone(), frame(HEADERS, 4, &replacement()), data.clone()].concat();
    let expected = [&PREFACE[..], &settings, &frame(HEADERS, 4 | PRIORITY, &replaced), &expected].concat();
    let usual = [&PREFACE[..], &settings, &valid, &tail].concat();
    for piece in [1, 7, 24, 100, 10_000] {
        assert_eq!(passed(&odd, piece).await, expected, "pieces of {piece}");
        assert_eq!(passed(&usual, piece).await, usual, "pieces of {piece}");
        assert_eq!(passed(&odd[..60], piece).await, odd[..60], "pieces of {piece}");
    }
}

/// h2's client sends no odd authority. This makes one of the valid one that it sends, on the way.
fn spoil(block: &[u8], odd: &[u8]) -> Vec<u8> {
    let mut rest = block;
    while let Some(first) = rest.first() {
        let bits = [4, 5, 6, 7][first.checked_ilog2().unwrap_or(0).saturating_sub(4) as usize];
        let (index, after) = integer(rest, bits).unwrap();
        if bits == 7 || bits == 5 {
            rest = after;
            continue;
        }
        let value_at = if index == 0 { string(after).unwrap().2 } else { after };
        let next = string(value_at).unwrap().2;
        if index == AUTHORITY {
            let mut spoilt = block[..block.len() - value_at.len()].to_vec();
            push_string(&mut spoilt, odd);
            spoilt.extend_from_slice(next);
            return spoilt;
        }
        rest = next;
    }
    block.to_vec()
}

/// Passes frames on, and spoils each `:authority`.
async fn pass_spoilt(
    mut from: impl AsyncRead + Unpin,
    mut to: impl tokio::io::AsyncWrite + Unpin,
    odd: &[u8],
) -> io::Result<()> {
    let mut preface = [0; PREFACE.len()];
    from.read_exact(&mut preface).await?;
    to.write_all(&preface).await?;
    loop {
        let mut header = [0; FRAME_HEADER];
        from.read_exact(&mut header).await?;
        let mut payload = vec![0; u32::from_be_bytes([0, header[0], header[1], header[2]]) as usize];
        from.read_exact(&mut payload).await?;
        if header[3] == HEADERS {
            payload = spoil(&payload, odd);
            header[..3].copy_from_slice(&(payload.len() as u32).to_be_bytes()[1..]);
        }
        to.write_all(&header).await?;
        to.write_all(&payload).await?;
    }
}

/// Requests through h2 itself: their header tables stay equal while entries come and go.
#[tokio::test]
async fn a_connection_with_an_odd_authority_serves_many_requests() {
    for odd in ["", "a/b", "http://a:1,b:2"] {
        serves_many_requests(odd).await;
    }
}

async fn serves_many_requests(odd: &'static str) {
    let (near, between) = tokio::io::duplex(64 << 10);
    let (onwards, far) = tokio::io::duplex(64 << 10);
    let spoiler = tokio::spawn(async move {
        let (from_client, mut to_client) = tokio::io::split(between);
        let (mut from_server, mut to_server) = tokio::io::split(onwards);
        let there = async {
            let closed = pass_spoilt(from_client, &mut to_server, odd.as_bytes()).await;
            assert!(closed.is_err(), "the client closes the connection");
            to_server.shutdown().await
        };
        let _ = tokio::join!(there, tokio::io::copy(&mut from_server, &mut to_client));
    });
    let server = tokio::spawn(async move {
        let (_, stream) = protocol_of(Box::new(far)).await.unwrap();
        let echo = hyper::service::service_fn(|request: http::Request<hyper::body::Incoming>| async move {
            assert_eq!(request.uri().authority().unwrap(), "localhost");
            let mut response = http::Response::new(Empty::<Bytes>::new());
            response.headers_mut().insert("x-number", request.headers()["x-number"].clone());
            Ok::<_, std::convert::Infallible>(response)
        });
        hyper::server::conn::http2::Builder::new(TokioExecutor::new())
            .serve_connection(TokioIo::new(Tolerant::new(stream)), echo)
            .await
    });
    let (mut client, connection) = h2::client::handshake(near).await.unwrap();
    let driver = tokio::spawn(connection);
    for number in 0..300_usize {
        let request = http::Request::get("http://a-b-c/")
            .header("x-number", number)
            .header(format!("x-{number}"), "fills the table, so that entries are evicted ".repeat(number % 7))
            .body(())
            .unwrap();
        client = client.ready().await.unwrap();
        let (response, _) = client.send_request(request, true).unwrap();
        assert_eq!(response.await.unwrap().headers()["x-number"], number.to_string().as_str());
    }
    drop(client);
    driver.await.unwrap().unwrap();
    server.await.unwrap().unwrap();
    spoiler.await.unwrap();
}

#[tokio::test]
async fn a_block_that_outgrows_its_frame_is_continued() {
    let mut filler = vec![0, 1, b'x'];
    push_string(&mut filler, &[b'v'; FRAME_BYTES - 15]);
    let sent = [literal(b"", false), filler.clone()].concat();
    assert!(sent.len() <= FRAME_BYTES);
    let grown = [replacement(), filler].concat();
    let (first, second) = grown.split_at(FRAME_BYTES);
    let expected = [&PREFACE[..], &frame(HEADERS, 1, first), &frame(CONTINUATION, 4, second)].concat();
    assert_eq!(passed(&[&PREFACE[..], &frame(HEADERS, 5, &sent)].concat(), 5_000).await, expected);
}

#[tokio::test]
async fn a_block_without_end_goes_to_h2_or_ends_the_connection() {
    let endless = [frame(HEADERS, 0, &[0x82]), frame(CONTINUATION, 0, &[]).repeat(100)].concat();
    let first = [&PREFACE[..], &endless].concat();
    assert_eq!(passed(&first, 100).await, first);
    let later = [&PREFACE[..], &frame(HEADERS, 4, &literal(b"a/b", false)), &endless].concat();
    let (_, stream) = protocol_of(Box::new(io::Cursor::new(later))).await.unwrap();
    let error = Tolerant::new(stream).read_to_end(&mut Vec::new()).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
}

/// Authorities that h2 refuses, and some that it accepts.
const ODD: [&str; 4] = ["a:1,b:2", "", "%2Ftmp", "http://a:1"];
const VALID: [&str; 2] = ["127.0.0.1:2379", "[::1]:2379"];
/// The entries of the static table that the requests below can use.
const STATIC: [(usize, &str, &str); 4] =
    [(1, ":authority", ""), (2, ":method", "GET"), (4, ":path", "/"), (6, ":scheme", "http")];

/// A client that chooses among all encodings of its requests.
struct Encoder {
    choices: std::vec::IntoIter<u8>,
    /// The newest entry first.
    table: Vec<(&'static str, &'static str)>,
    capacity: usize,
}

impl Encoder {
    fn below(&mut self, count: usize) -> usize {
        usize::from(self.choices.next().unwrap_or(0)) % count
    }

    fn evict(&mut self) {
        while self.table.iter().map(|(name, value)| 32 + name.len() + value.len()).sum::<usize>()
            > self.capacity
        {
            self.table.pop();
        }
    }

    fn string(&mut self, text: &str, into: &mut Vec<u8>) {
        if self.below(2) == 0 {
            return push_string(into, text.as_bytes());
        }
        let mut coded = Vec::new();
        httlib_huffman::encode(text.as_bytes(), &mut coded).unwrap();
        push_integer(into, 0x80, 7, coded.len());
        into.extend(coded);
    }

    fn field(&mut self, name: &'static str, value: &'static str, into: &mut Vec<u8>) {
        let own = self.table.iter().enumerate().map(|(age, (name, value))| (62 + age, *name, *value));
        let named: Vec<_> = STATIC.into_iter().chain(own).filter(|entry| entry.1 == name).collect();
        if let Some(whole) = named.iter().rfind(|entry| entry.2 == value)
            && self.below(2) == 0
        {
            return push_integer(into, 0x80, 7, whole.0);
        }
        let (kind, bits) = [(0x40, 6), (0x40, 6), (0, 4), (0x10, 4)][self.below(4)];
        let index = named.get(self.below(named.len() + 1)).map_or(0, |entry| entry.0);
        push_integer(into, kind, bits, index);
        if index == 0 {
            self.string(name, into);
        }
        self.string(value, into);
        if kind == 0x40 {
            self.table.insert(0, (name, value));
            self.evict();
        }
    }

    fn request(&mut self, stream: u32, authority: &'static str, tag: &'static str) -> Vec<u8> {
        let mut block = Vec::new();
        if self.below(6) == 1 {
            self.capacity = [0, 64, 200, 4096][self.below(4)];
            push_integer(&mut block, 0x20, 5, self.capacity);
            self.evict();
        }
        let mut fields = [(":authority", authority), (":method", "GET"), (":scheme", "http"), (":path", "/")];
        fields.rotate_left(self.below(4));
        for (name, value) in fields.into_iter().chain([("x-tag", tag)]) {
            self.field(name, value, &mut block);
        }
        let (mut frames, mut rest, last) = (Vec::new(), block.as_slice(), self.below(4));
        for number in 0..=last {
            let (piece, after) =
                rest.split_at(if number == last { rest.len() } else { self.below(rest.len() + 1) });
            let (mut payload, mut flags) = (piece.to_vec(), if number == last { END_HEADERS } else { 0 });
            if number == 0 {
                // The request has no body.
                flags |= 1 | [0, PADDED, PRIORITY, PADDED | PRIORITY][self.below(4)];
            }
            if flags & PRIORITY != 0 {
                payload = [&[0, 0, 0, 0, 9][..], &payload].concat();
            }
            if flags & PADDED != 0 {
                let padding = self.below(256);
                payload = [vec![padding as u8], payload, vec![0; padding]].concat();
            }
            let kind = if number == 0 { HEADERS } else { CONTINUATION };
            FrameHead { length: payload.len(), kind, flags, stream }.push(&mut frames);
            frames.extend(payload);
            rest = after;
        }
        frames
    }
}

/// Returns the authority and the tag of each request, as h2 reads them.
async fn read_by_h2(sent: &[u8], requests: usize) -> Vec<(String, String)> {
    let (mut client, server) = tokio::io::duplex(1 << 20);
    client.write_all(sent).await.unwrap();
    let (_, stream) = protocol_of(Box::new(server)).await.unwrap();
    let mut connection = h2::server::handshake(Tolerant::new(stream)).await.unwrap();
    let mut accepted = Vec::new();
    for _ in 0..requests {
        // The clock is paused, so the time passes only if h2 waits for more.
        let next = tokio::time::timeout(std::time::Duration::from_mins(1), connection.accept()).await;
        accepted.push(next.expect("h2 has reset a request").unwrap().unwrap());
    }
    let read = accepted.iter().map(|(request, _)| {
        let tag = request.headers()["x-tag"].to_str().unwrap();
        (request.uri().authority().unwrap().to_string(), tag.to_owned())
    });
    read.collect()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_encoding_of_an_odd_authority_is_served(
        first in prop::sample::select(ODD.to_vec()),
        later in prop::collection::vec(prop::sample::select([&ODD[..], &VALID].concat()), 0..40),
        choices in prop::collection::vec(any::<u8>(), 1_500),
        piece in 5_usize..3_000,
    ) {
        let mut encoder = Encoder { choices: choices.into_iter(), table: Vec::new(), capacity: 4096 };
        let (mut sent, mut expected) = ([&PREFACE[..], &[0, 0, 0, 4, 0, 0, 0, 0, 0]].concat(), Vec::new());
        for (number, authority) in [first].into_iter().chain(later).enumerate() {
            let tag = ["one", "two", "three"][encoder.below(3)];
            sent.extend(encoder.request(2 * number as u32 + 1, authority, tag));
            let seen = if VALID.contains(&authority) { authority } else { "localhost" };
            expected.push((seen.to_owned(), tag.to_owned()));
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        prop_assert_eq!(runtime.block_on(read_by_h2(&sent, expected.len())), expected);
        prop_assert_eq!(runtime.block_on(passed(&sent, piece)), runtime.block_on(passed(&sent, sent.len())));
    }
}
