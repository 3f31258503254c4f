//! The released module `setstone::raft`.

pub use crate::core::raft::{
    Consensus, Dial, Gate, Lane, MembersSeen, OpenError, Opened, Parts, PeerNode, Recovered, Sender, Service,
    open, peer_node, recovery_entries,
};

pub mod access {
    pub use crate::core::raft::access::AccessState;
}

pub mod backup {
    pub use crate::core::raft::backup::{Backup, Piece};
}

pub mod boots {
    pub use crate::core::raft::boots::{Boots, Sender, WrongMessage};
}

pub mod codec {
    pub use crate::core::raft::codec::{CodecError, decode_batch, encode_batch, encode_request};
}

pub mod gate {
    pub use crate::core::raft::gate::Gate;
}

pub mod handle {
    pub use crate::core::raft::handle::{Consensus, Parts};
}

pub mod lease {
    pub use crate::core::raft::lease::LeaseQuestion;
}

pub mod machine {
    pub use crate::core::raft::machine::{
        EngineHistory, EventSink, IndexCopies, Machine, MachineError, Pin, Published, When,
    };
}

pub mod network {
    pub use crate::core::raft::network::{Dial, Factory, Lane, Peer, PeerChannels};
}

pub mod service {
    pub use crate::core::raft::service::Service;
}

pub mod snapshot {
    pub use crate::core::raft::snapshot::{Builder, Snapshot, SnapshotFile, Store};
}

pub mod store {
    pub use crate::core::raft::store::{
        DiskUse, EventInfo, Items, LeaseQuestion, MemberInfo, Origin, Position, SharedStore, Store, StoreHash,
    };
}
