//! The released module `setstone::transport`.

pub use crate::core::transport::{
    Afterwards, AnswerBody, Door, Ended, Failure, Inbound, Port, Refusal, Refusals, RequestBody, ended,
    over_socket, over_tls,
};

pub use setstone_client::internal::channel;

pub use self::server::serve;

pub mod addresses {
    pub use crate::core::transport::addresses::{Addresses, Unwelcome, Visit};
}

pub mod answers {
    use std::sync::Arc;

    use tokio::sync::{OwnedSemaphorePermit, Semaphore};

    use crate::core::budget::Budget;
    pub use crate::core::transport::unread::Answers;

    #[derive(Clone, Debug, Default)]
    pub struct AllAnswers(Budget);

    impl Answers {
        pub fn new(all: &AllAnswers) -> Self {
            Self::of(all.0.share())
        }

        #[deprecated(note = "the memory budget has replaced turns; the permit has no effect")]
        pub async fn turn(&self, share: u32) -> Option<OwnedSemaphorePermit> {
            let permit = Arc::new(Semaphore::new(share as usize)).try_acquire_many_owned(share).ok()?;
            self.wait_for_memory().await.then_some(permit)
        }
    }
}

pub mod body {
    pub use crate::core::transport::body::{AnswerBody, until};
}

pub mod channel {
    pub use crate::core::transport::channel::{channel, over_socket, over_tls};
}

pub mod door {
    pub use crate::core::transport::door::Door;
}

pub mod encoded {
    pub use crate::core::transport::encoded::{Encoded, PREFIX_BYTES, encode_list};
}

pub mod grpc {
    pub use crate::core::transport::grpc::{
        BUSY, Failure, MESSAGE, PREFIX_BYTES, STATUS, TOO_LARGE, compressed_success, encode, failure,
        is_grpc, next_data, stream, success, trailers,
    };

    pub async fn receive<M, B>(body: B, inbound: &super::Inbound) -> Result<(M, usize), Failure>
    where
        M: prost::Message + Default,
        B: http_body::Body<Data = bytes::Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let message = crate::core::transport::grpc::receive(body, inbound, None).await?;
        let size = message.len();
        Ok((crate::core::transport::grpc::decode(message)?, size))
    }
}

pub mod gzip {
    pub use crate::core::transport::gzip::{TOO_LARGE, is_used};
}

pub mod http1 {
    pub use crate::core::transport::http1::Requests;
}

pub mod messages {
    pub use crate::core::transport::messages::Messages;
}

pub mod request {
    pub use crate::core::transport::request::{BodyError, RequestBody};
}

pub mod server {
    use bytes::Bytes;
    use http_body::Body;
    use hyper::body::Incoming;
    use hyper::service::HttpService;
    use tokio_util::sync::CancellationToken;
    use tower::BoxError;

    use crate::core::env::Listener;
    use crate::core::transport::server::{self, Clients};
    pub use crate::core::transport::server::{Arrival, Port};

    pub type Arrived = http::Request<Incoming>;

    pub async fn serve<O, S>(listener: Box<dyn Listener>, port: Port, stopping: CancellationToken, open: O)
    where
        O: Fn(Arrival) -> S + Send + Sync + 'static,
        S: HttpService<Incoming> + Send + 'static,
        S::Future: Send + 'static,
        S::Error: Into<BoxError>,
        S::ResBody: Body<Data = Bytes> + Send + 'static,
        <S::ResBody as Body>::Error: Into<BoxError>,
    {
        server::serve(listener, port, Clients::default(), stopping, move |arrival, _| open(arrival)).await;
    }
}

pub mod status {
    pub use crate::core::transport::status::{Failure, MESSAGE, STATUS, trailers};
}

pub mod tls {
    pub use crate::core::transport::tls::{
        Acceptor, Allowed, Certificate, ClientTls, Connector, Identity, KeyPair, Material, Protocol, Refusal,
        Secured, Tls, TlsError, Version, is_name_mismatch, says_certificate_is_refused,
    };
    #[cfg(feature = "clouds")]
    pub use setstone_client::internal::tls::http_client;
}
