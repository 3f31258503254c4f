//! The body of a JSON response that is made while it is sent.

use bytes::Bytes;
use futures::Stream;
use http_body::Frame;
use http_body_util::StreamBody;
use tonic::Status;

use crate::transport::AnswerBody;

/// Returns a body that asks `frames` again only after they have woken it.
///
/// hyper's HTTP/1 server polls a pending body again at once (`poll_loop` in `proto/h1/dispatch.rs`), and tokio's
/// `yield_now` ends at its second poll. The steps of a long answer would then follow each other without letting the
/// worker read its sockets.
pub(super) fn body(frames: impl Stream<Item = Result<Frame<Bytes>, Status>> + Send + 'static) -> AnswerBody {
    // A set of streams polls only those that were woken.
    let frames = futures::stream::select_all([Box::pin(frames)]);
    AnswerBody::Stream(tonic::body::Body::new(StreamBody::new(frames)))
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;

    use super::*;

    #[tokio::test]
    async fn a_step_lets_other_tasks_run_however_often_the_body_is_polled() {
        let mut body = body(futures::stream::once(async {
            tokio::task::yield_now().await;
            Ok(Frame::data(Bytes::new()))
        }));
        for _ in 0..16 {
            assert!(futures::poll!(body.frame()).is_pending());
        }
        assert!(body.frame().await.is_some());
    }
}
