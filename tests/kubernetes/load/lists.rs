//! A store of 1 GiB, and concurrent lists of all of it.
//!
//! A list is a plain `Range` call. Its answer is counted while it arrives and never kept, so this uses HTTP/2
//! directly: a gRPC client would collect the whole message first.

use std::cell::Cell;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use h2::client::SendRequest;
use prost::Message as _;
use setstone::client::{Client, Options, Put, Remote};
use setstone_client::proto::etcdserverpb::RangeRequest;
use tokio::net::TcpStream;
use tonic::{Code, Status};

use super::Failure;

/// The range of the keys.
const PREFIX: &str = "large/";
const PREFIX_END: &str = "large0";
/// Together 1 GiB. Large values take the least CPU time to write and to list.
const KEYS: u64 = 16_384;
const VALUE_BYTES: u64 = 64 << 10;
const WRITERS: usize = 32;
/// Maximum number of attempts of one put, which may time out on a busy machine.
const PUT_ATTEMPTS: usize = 10;
/// Maximum time in which no list receives a byte. A single list has no limit, because it may wait for its
/// turn, and its duration depends on the machine.
const STALL: Duration = Duration::from_secs(120);
/// Flow-control window of a list and maximum size of a frame, in bytes. Large frames save CPU time on both
/// sides.
const WINDOW_BYTES: u32 = 2 << 20;
const FRAME_BYTES: u32 = 1 << 20;
/// Size of the flag and the length before a gRPC message.
const GRPC_PREFIX_BYTES: u64 = 5;
/// Protobuf's wire type of a field with a length.
const WITH_LENGTH: u64 = 2;
/// Tag of `RangeResponse.kvs`, which is field 2.
const PAIR_TAG: u64 = 2 << 3 | WITH_LENGTH;

/// Writes the keys.
pub async fn fill(endpoint: &str) -> Result<(), Failure> {
    let store = &Remote::new(endpoint, &Options::default())?;
    let mut value = vec![0; VALUE_BYTES as usize];
    rand::fill(&mut value[..]);
    let value = &Bytes::from(value);
    let write = |number: u64| async move {
        let put =
            || Put { key: format!("{PREFIX}{number:05}").into(), value: value.clone(), ..Put::default() };
        for _ in 1..PUT_ATTEMPTS {
            if Client::put(store, put()).await.is_ok() {
                return Ok(());
            }
            // A pause before the next attempt, because a refusal comes at once.
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Client::put(store, put()).await.map(drop)
    };
    Ok(stream::iter(0..KEYS).map(Ok).try_for_each_concurrent(WRITERS, write).await?)
}

/// Lists all keys on `clients` connections at once. Fails unless every list is complete.
pub async fn list_all(endpoint: &str, clients: usize) -> Result<(), Failure> {
    let progress = &Cell::new(Instant::now());
    // Connect first, so that all lists start together.
    let links = futures::future::try_join_all((0..clients).map(|_| connect(endpoint))).await?;
    let lists = stream::iter(links.into_iter().enumerate()).map(Ok).try_for_each_concurrent(
        None,
        |(number, link)| async move {
            list(link, endpoint, progress).await.map_err(|error| format!("list {number}: {error}"))
        },
    );
    let stalled = async {
        while let Some(left) = STALL.checked_sub(progress.get().elapsed()) {
            tokio::time::sleep(left).await;
        }
    };
    tokio::select! {
        listed = lists => Ok(listed?),
        () = stalled => Err(format!("no list has received a byte for {STALL:?}").into()),
    }
}

async fn connect(endpoint: &str) -> Result<SendRequest<Bytes>, Failure> {
    let stream = TcpStream::connect(endpoint).await?;
    stream.set_nodelay(true)?;
    let (link, connection) = h2::client::Builder::new()
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES)
        .handshake(stream)
        .await?;
    // The task ends with the list, which also receives the connection's errors.
    tokio::spawn(connection);
    Ok(link)
}

async fn list(link: SendRequest<Bytes>, endpoint: &str, progress: &Cell<Instant>) -> Result<(), Failure> {
    let range = RangeRequest { key: PREFIX.into(), range_end: PREFIX_END.into(), ..RangeRequest::default() };
    let message = [&[0][..], &(range.encoded_len() as u32).to_be_bytes(), &range.encode_to_vec()].concat();
    let request = http::Request::post(format!("http://{endpoint}/etcdserverpb.KV/Range"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())?;
    let mut link = link.ready().await?;
    let (response, mut requests) = link.send_request(request, false)?;
    requests.send_data(message.into(), true)?;

    let (head, mut body) = response.await?.into_parts();
    let mut count = Count { skip: GRPC_PREFIX_BYTES, ..Count::default() };
    while let Some(chunk) = body.data().await {
        let chunk = chunk.map_err(|error| format!("{error}, after {} bytes", count.bytes))?;
        count.add(&chunk);
        body.flow_control().release_capacity(chunk.len())?;
        progress.set(Instant::now());
    }
    // An error before the first byte is in the headers.
    let trailers = body.trailers().await?.unwrap_or(head.headers);
    let status = Status::from_header_map(&trailers).ok_or("the answer has no status")?;
    let Count { bytes, pairs, .. } = count;
    if status.code() != Code::Ok {
        return Err(format!("{}, after {bytes} bytes", status.message()).into());
    }
    if !count.is_complete() {
        return Err(format!("the answer is incomplete: {pairs} of {KEYS} keys in {bytes} bytes").into());
    }
    Ok(())
}

/// Counts the bytes and the pairs of a `RangeResponse`. It reads the tag and the length of each field, and
/// skips the content. Bytes alone would not show that a few pairs are missing.
#[derive(Default)]
struct Count {
    bytes: u64,
    pairs: u64,
    /// Number of bytes before the next tag.
    skip: u64,
    /// Tag whose length or value comes next.
    tag: Option<u64>,
    /// The part of a varint that has arrived, and its number of bits.
    varint: u64,
    bits: u32,
}

impl Count {
    fn add(&mut self, mut chunk: &[u8]) {
        self.bytes += chunk.len() as u64;
        loop {
            let skipped = self.skip.min(chunk.len() as u64);
            self.skip -= skipped;
            let Some((byte, rest)) = chunk.split_at(skipped as usize).1.split_first() else { return };
            chunk = rest;
            self.varint |= u64::from(byte & 0x7f).unbounded_shl(self.bits);
            self.bits += 7;
            if byte & 0x80 == 0 {
                self.end_varint();
            }
        }
    }

    fn end_varint(&mut self) {
        let number = std::mem::take(&mut self.varint);
        self.bits = 0;
        match self.tag.take() {
            None => self.tag = Some(number),
            Some(tag) if tag & 7 == WITH_LENGTH => {
                self.skip = number;
                self.pairs += u64::from(tag == PAIR_TAG);
            }
            // The other fields of the answer are varints.
            Some(_) => {}
        }
    }

    fn is_complete(&self) -> bool {
        let ends_after_field = self.skip == 0 && self.tag.is_none() && self.bits == 0;
        ends_after_field && self.pairs == KEYS && self.bytes > KEYS * VALUE_BYTES
    }
}
