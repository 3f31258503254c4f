//! The released module `setstone::api`.

pub use crate::core::api::{
    Authenticator, CLUSTER_VERSION, Clause, ClientTls, Probe, Report, SERVER_VERSION, STORAGE_VERSION,
};

pub mod auth {
    pub use crate::core::api::cluster_services::auth::Authenticator;
}

pub mod pem {
    pub use crate::core::api::credentials::pem::KeyError;
}

pub mod permission {
    pub use crate::core::api::calls::permission::CommonName;
}

pub mod probe {
    pub use crate::core::api::probe::{Clause, Probe, Report};
}

pub mod texts {
    pub use crate::core::api::wire::texts::{
        ALL, AUTH_FAILED, AUTH_NOT_ENABLED, AUTH_OLD_REVISION, BAD_TRANSFEREE, COMPACTED, CORRUPT,
        DUPLICATE_KEY, ELECTION_LEADER_MISSING, ELECTION_NO_LEADER, ELECTION_NOT_LEADER, EMPTY_KEY,
        FUTURE_REVISION, INVALID_AUTH_MANAGEMENT, INVALID_AUTH_TOKEN, INVALID_COMPARE,
        INVALID_DOWNGRADE_TARGET, INVALID_SORT_OPTION, KEY_NOT_FOUND, LEADER_CHANGED, LEARNER_NOT_READY,
        LEARNER_NOT_SUPPORTED, LEASE_EXISTS, LEASE_NOT_FOUND, LEASE_PROVIDED, LEASE_TTL_TOO_LARGE,
        LOCK_SESSION_EXPIRED, MEMBER_BAD_URLS, MEMBER_NOT_FOUND, MEMBER_NOT_LEARNER, NO_LEADER, NO_SPACE,
        NOT_ENOUGH_STARTED, NOT_LEADER, PEER_URL_EXISTS, PERMISSION_DENIED, PERMISSION_NOT_GIVEN,
        PERMISSION_NOT_GRANTED, RANGE_STREAM_FILTERED, RANGE_STREAM_SORTED, REQUEST_TOO_LARGE, ROLE_EMPTY,
        ROLE_EXISTS, ROLE_NOT_FOUND, ROLE_NOT_GRANTED, ROOT_ROLE_MISSING, ROOT_USER_MISSING, STOPPED,
        TIMED_OUT, TOO_MANY_LEARNERS, TOO_MANY_OPERATIONS, TOO_MANY_REQUESTS, TRANSFER_TIMED_OUT, Text,
        UNHEALTHY, UNKNOWN_METHOD, USER_EMPTY, USER_EXISTS, USER_NOT_FOUND, VALUE_PROVIDED,
        WATCH_AUTH_OLD_REVISION, WATCH_DUPLICATE_ID, WATCH_EMPTY_RANGE, WATCH_INVALID_AUTH_TOKEN,
        WATCH_PERMISSION_DENIED, WATCH_USER_EMPTY, WRONG_DOWNGRADE_FORMAT, failure, invalid, refusal,
        watch_denied,
    };
}

pub mod tokens {
    pub use crate::core::api::credentials::tokens::Signed;
}

pub use super::api_builder::Api;

pub fn json_paths() -> impl Iterator<Item = (String, String)> {
    crate::core::api::gateway::paths()
}
