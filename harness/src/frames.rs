//! Frames of HTTP/2, for clients that do what no library would.

use tokio::io::{AsyncRead, AsyncReadExt as _};

/// First bytes of every connection.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Type of a frame with a part of a body.
pub const DATA: u8 = 0;
/// Type of a frame with headers or trailers.
pub const HEADERS: u8 = 1;
/// Type of a frame with settings.
pub const SETTINGS: u8 = 4;
/// Type of the frame that announces the end of a connection.
pub const GOAWAY: u8 = 7;
/// Flag of the last frame of a stream.
pub const END_STREAM: u8 = 1;
const WINDOW_UPDATE: u8 = 8;
const END_HEADERS: u8 = 4;

/// Returns a frame.
pub fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Returns the start of a connection with the default settings.
pub fn greeting() -> Vec<u8> {
    [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat()
}

/// Returns the start of a connection with unlimited windows for the server.
pub fn unlimited_greeting() -> Vec<u8> {
    let settings = [&[0, 4][..], &0x7fff_ffff_u32.to_be_bytes()].concat();
    let more = (0x7fff_ffff_u32 - 65_535).to_be_bytes();
    [PREFACE, &frame(SETTINGS, 0, 0, &settings), &frame(WINDOW_UPDATE, 0, 0, &more)].concat()
}

/// Returns the first frame of a gRPC call.
pub fn headers(stream: u32, path: &str) -> Vec<u8> {
    headers_of(stream, path, "application/grpc")
}

/// Returns the first frame of a POST request with this content type.
pub fn headers_of(stream: u32, path: &str, kind: &str) -> Vec<u8> {
    let pseudo = [(":method", "POST"), (":scheme", "http"), (":path", path), (":authority", "x")];
    let literal = |(name, value): (&str, &str)| {
        [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
    };
    let block = pseudo.into_iter().chain([("content-type", kind), ("te", "trailers")]).flat_map(literal);
    frame(HEADERS, END_HEADERS, stream, &block.collect::<Vec<_>>())
}

/// Returns a gRPC message with its prefix.
pub fn message(encoded: &[u8]) -> Vec<u8> {
    [&[0][..], &(encoded.len() as u32).to_be_bytes(), encoded].concat()
}

/// Returns the frames of a whole gRPC call.
pub fn call(stream: u32, path: &str, request: &impl prost::Message) -> Vec<u8> {
    [headers(stream, path), frame(DATA, END_STREAM, stream, &message(&request.encode_to_vec()))].concat()
}

/// Reads a frame. Returns its type, its stream and its payload.
pub async fn read_frame(connection: &mut (impl AsyncRead + Unpin)) -> (u8, u32, Vec<u8>) {
    let mut head = [0; 9];
    connection.read_exact(&mut head).await.unwrap();
    let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
    connection.read_exact(&mut payload).await.unwrap();
    (head[3], u32::from_be_bytes(head[5..].try_into().unwrap()), payload)
}

/// Reads frames until one of this type arrives. Returns its payload.
pub async fn skip_to(connection: &mut (impl AsyncRead + Unpin), kind: u8) -> Vec<u8> {
    loop {
        let (found, _, payload) = read_frame(connection).await;
        if found == kind {
            return payload;
        }
    }
}
