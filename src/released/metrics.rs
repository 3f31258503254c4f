//! The released module `setstone::metrics`.

pub use crate::core::metrics::{
    CONTENT_TYPE, Call, ClusterView, LeaderWait, MethodMetrics, Metrics, PeerLabel, PeerTraffic,
    RefusedConnections, RefusedRequest, RequestKind, StoreMetrics, TimedRequest, Transfer,
};

pub mod running {
    pub use crate::core::metrics::running::{
        Entered, MessageStart, Running, STAGES, Stage, Stages, enter, look, received, serve, spent,
    };
}
