//! The released module `setstone::transport`.

pub use crate::core::transport::{
    Afterwards, AnswerBody, Door, Ended, Failure, Inbound, Port, Refusal, Refusals, RequestBody, ended,
    over_socket, over_tls, serve,
};

pub use setstone_client::internal::channel;

pub mod addresses {
    pub use crate::core::transport::addresses::{Addresses, Unwelcome, Visit};
}

pub mod answers {
    pub use crate::core::transport::answers::{AllAnswers, Answers};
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
        is_grpc, next_data, receive, stream, success, trailers,
    };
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
    pub use crate::core::transport::server::{Arrival, Arrived, Port, serve};
}

pub mod status {
    pub use crate::core::transport::status::{Failure, MESSAGE, STATUS, trailers};
}

pub mod tls {
    #[cfg(feature = "clouds")]
    pub use crate::core::transport::tls::http_client;
    pub use crate::core::transport::tls::{
        Acceptor, Allowed, Certificate, ClientTls, Connector, Identity, KeyPair, Material, Protocol, Refusal,
        Secured, Tls, TlsError, Version, is_name_mismatch, says_certificate_is_refused,
    };
}
