//! Splits the body of a request into JSON values, however it arrives.
//!
//! Messages are objects, so any other value is refused at its first byte. The buffer holds one value and the
//! data that arrived with it, at most [`limits::GATEWAY_VALUE_SHARE`] times the largest message. Large values also
//! count towards the memory budget. A value must be complete within [`limits::REQUEST_BODY_TIMEOUT`]
//! after its first byte.

use std::fmt;

use bytes::{Buf, Bytes, BytesMut};
use http_body::Body;
use tokio::time::Instant;
use tonic::Code;

use super::super::wire::texts;
use crate::budget::{Charge, Share, Use, Window};
use crate::limits;
use crate::transport::{Failure, grpc};

/// Reads values from the body of a request.
pub(super) struct Values<B> {
    body: B,
    buffer: BytesMut,
    scanner: Scanner,
    held: Charge,
    /// Maximum size of a value in bytes.
    most: usize,
    /// Deadline of the value that has begun.
    deadline: Option<Instant>,
}

/// Finds the end of an object.
#[derive(Debug, Default)]
struct Scanner {
    /// Bytes that were scanned.
    scanned: usize,
    depth: usize,
    in_text: bool,
    is_escaped: bool,
}

impl<B> Values<B>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: fmt::Display,
{
    /// Creates a reader of values for messages of at most `message_bytes`. It does not limit the time until
    /// the first value begins.
    pub(super) fn new(body: B, share: &Share, message_bytes: usize) -> Self {
        let held = share.charge(Use::Passing(Window::Calls), 0);
        let most = limits::GATEWAY_VALUE_SHARE * message_bytes;
        Self { body, buffer: BytesMut::new(), scanner: Scanner::default(), held, most, deadline: None }
    }

    /// Returns the text of the body's only value, or an empty text if it has none. The whole body must arrive
    /// in time. As in etcd, anything after the value is ignored.
    pub(super) async fn single(mut self) -> Result<Bytes, Failure> {
        let deadline = Some(Instant::now() + limits::REQUEST_BODY_TIMEOUT);
        self.deadline = deadline;
        let value = self.next().await?.unwrap_or_default();
        self.deadline = deadline;
        let mut rest = self.buffer.len();
        // Read to the end, so that the connection can be used again.
        while rest < self.most && !self.body.is_end_stream() {
            match self.next_data().await? {
                Some(data) => rest += data.len(),
                None => break,
            }
        }
        Ok(value)
    }

    /// Returns the text of the next value, or `None` at the end of the body. Cancel safe.
    ///
    /// # Errors
    /// If the value is too large, late, cut short or not an object.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        loop {
            if let Some(value) = self.buffered()? {
                return Ok(Some(value));
            }
            match self.next_data().await? {
                Some(data) => {
                    let bytes = self.buffer.len() + data.len();
                    if bytes > limits::GATEWAY_UNCOUNTED_BYTES && !self.held.try_resize(bytes) {
                        return Err(texts::TOO_MANY_REQUESTS.into());
                    }
                    self.buffer.extend_from_slice(&data);
                }
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(Failure::new(Code::InvalidArgument, "unexpected EOF")),
            }
        }
    }

    async fn next_data(&mut self) -> Result<Option<Bytes>, Failure> {
        let Some(deadline) = self.deadline else { return grpc::next_data(&mut self.body).await };
        tokio::time::timeout_at(deadline, grpc::next_data(&mut self.body)).await.unwrap_or_else(|_| {
            Err(Failure::new(Code::DeadlineExceeded, "the request did not arrive in time"))
        })
    }

    /// Returns the next value if it is complete.
    fn buffered(&mut self) -> Result<Option<Bytes>, Failure> {
        if self.scanner.scanned == 0 {
            let blank = self.buffer.iter().take_while(|byte| is_blank(**byte)).count();
            self.buffer.advance(blank);
            match self.buffer.first() {
                None => {
                    // So that an idle stream holds no memory.
                    self.buffer = BytesMut::new();
                    return Ok(None);
                }
                Some(b'{') => {}
                Some(other) => {
                    let text =
                        format!("proto: syntax error: unexpected {:?}, not an object", char::from(*other));
                    return Err(Failure::new(Code::InvalidArgument, text));
                }
            }
            self.deadline.get_or_insert_with(|| Instant::now() + limits::REQUEST_BODY_TIMEOUT);
        }
        let Some(end) = self.scanner.end(&self.buffer) else {
            if self.buffer.len() > self.most {
                let text = format!("the request has more than {} bytes of JSON", self.most);
                return Err(Failure::new(Code::ResourceExhausted, text));
            }
            return Ok(None);
        };
        let value = self.buffer.split_to(end).freeze();
        self.scanner = Scanner::default();
        self.deadline = None;
        self.held.resize(0);
        Ok(Some(value))
    }
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

impl Scanner {
    /// Returns the end of the object at the start of `buffer`. Scans each byte once. The parser decides
    /// whether the object is valid.
    fn end(&mut self, buffer: &[u8]) -> Option<usize> {
        for byte in buffer.get(self.scanned..)? {
            self.scanned += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.in_text => self.is_escaped = true,
                b'"' => self.in_text = !self.in_text,
                _ if self.in_text => {}
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' => {
                    self.depth = self.depth.saturating_sub(1);
                    if self.depth == 0 {
                        return Some(self.scanned);
                    }
                }
                _ => {}
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use futures::{StreamExt, stream};
    use http_body::Frame;
    use http_body_util::StreamBody;

    use super::*;

    fn memory() -> Share {
        crate::budget::Budget::new(BUDGET).share()
    }

    const BUDGET: usize = 64 << 20;

    type Pieces = Vec<Vec<u8>>;

    fn values(pieces: Pieces) -> Values<impl Body<Data = Bytes, Error = std::io::Error> + Unpin> {
        let frames = pieces.into_iter().map(|piece| Ok(Frame::data(Bytes::from(piece))));
        Values::new(StreamBody::new(stream::iter(frames)), &memory(), limits::RECEIVED_MESSAGE_BYTES)
    }

    async fn all(pieces: Pieces) -> Result<Vec<Bytes>, Failure> {
        let (mut values, mut found) = (values(pieces), Vec::new());
        while let Some(value) = values.next().await? {
            found.push(value);
        }
        Ok(found)
    }

    #[tokio::test]
    async fn values_arrive_however_they_are_cut() {
        let text = " {\"a\":[{\"}\\\\\\\"{\":1}]}\n{}{\"b\":\"]\"} \r\n\t";
        let expected = ["{\"a\":[{\"}\\\\\\\"{\":1}]}", "{}", "{\"b\":\"]\"}"];
        for cut in 0..=text.len() {
            let pieces = vec![text.as_bytes()[..cut].to_vec(), text.as_bytes()[cut..].to_vec()];
            assert_eq!(all(pieces).await.unwrap(), expected, "{cut}");
        }
        let bytes = text.bytes().map(|byte| vec![byte]).collect();
        assert_eq!(all(bytes).await.unwrap(), expected);
        assert!(all(vec![b" \n".to_vec()]).await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn what_is_no_value_is_refused() {
        for (text, code) in [
            ("{", Code::InvalidArgument),
            ("{\"a\":\"}", Code::InvalidArgument),
            ("[]", Code::InvalidArgument),
            ("nonsense", Code::InvalidArgument),
            ("}", Code::InvalidArgument),
            ("\u{feff}{}", Code::InvalidArgument),
        ] {
            assert_eq!(all(vec![text.into()]).await.unwrap_err().code, code, "{text}");
        }
        assert_eq!(all(vec![b"{".to_vec()]).await.unwrap_err().text, "unexpected EOF");
    }

    #[tokio::test]
    async fn the_only_value_is_the_first() {
        let only = async |text: &str| values(vec![text.into()]).single().await;
        assert_eq!(only("").await.unwrap(), "");
        assert_eq!(only("{\"a\":1} garbage {").await.unwrap(), "{\"a\":1}");
        assert!(only("{\"a\":").await.is_err());
    }

    #[tokio::test]
    async fn large_values_are_bounded_each_and_together() {
        let open = |bytes: usize| vec![b"{\"a\":\"".to_vec(), vec![b'x'; bytes]];
        let failure =
            all(open(limits::GATEWAY_VALUE_SHARE * limits::RECEIVED_MESSAGE_BYTES)).await.unwrap_err();
        assert_eq!(failure.code, Code::ResourceExhausted);
        let (all, mut held) = (memory(), Vec::new());
        let each = (limits::GATEWAY_VALUE_SHARE * limits::RECEIVED_MESSAGE_BYTES) / 2;
        for _ in 0..BUDGET / each {
            let frames = stream::iter(
                open(each).into_iter().map(|piece| Ok::<_, std::io::Error>(Frame::data(Bytes::from(piece)))),
            );
            let mut values = Values::new(
                StreamBody::new(frames.chain(stream::pending())),
                &all,
                limits::RECEIVED_MESSAGE_BYTES,
            );
            if futures::poll!(std::pin::pin!(values.next())).is_ready() {
                break;
            }
            held.push(values);
        }
        let before = held.len();
        assert!(before < BUDGET / each, "not all of them have memory");
        let mut refused = Values::new(
            StreamBody::new(stream::iter(
                open(each).into_iter().map(|piece| Ok::<_, std::io::Error>(Frame::data(Bytes::from(piece)))),
            )),
            &all,
            limits::RECEIVED_MESSAGE_BYTES,
        );
        assert_eq!(refused.next().await.unwrap_err().text, texts::TOO_MANY_REQUESTS.text);
        drop((held, refused));
        assert_eq!(all.budget().used_bytes(), 0, "all of it is given back");
    }

    #[tokio::test(start_paused = true)]
    async fn half_a_value_does_not_wait_for_ever_and_silence_does() {
        let mut half = {
            let frames = stream::iter([Ok::<_, std::io::Error>(Frame::data(Bytes::from_static(b"{}{")))]);
            Values::new(
                StreamBody::new(frames.chain(stream::pending())),
                &memory(),
                limits::RECEIVED_MESSAGE_BYTES,
            )
        };
        assert_eq!(half.next().await.unwrap().unwrap(), "{}");
        assert_eq!(half.next().await.unwrap_err().code, Code::DeadlineExceeded);

        let frames = stream::iter([Ok::<_, std::io::Error>(Frame::data(Bytes::from_static(b"{} ")))]);
        let mut silent = Values::new(
            StreamBody::new(frames.chain(stream::pending())),
            &memory(),
            limits::RECEIVED_MESSAGE_BYTES,
        );
        assert!(silent.next().await.unwrap().is_some());
        let waits = tokio::time::timeout(limits::REQUEST_BODY_TIMEOUT * 10, silent.next()).await;
        assert!(waits.is_err(), "a client may be silent between its requests");

        let frames = stream::iter([Ok::<_, std::io::Error>(Frame::data(Bytes::from_static(b"{} ")))]);
        let open = Values::new(
            StreamBody::new(frames.chain(stream::pending())),
            &memory(),
            limits::RECEIVED_MESSAGE_BYTES,
        );
        assert_eq!(open.single().await.unwrap_err().code, Code::DeadlineExceeded, "the body has no end");
    }
}
