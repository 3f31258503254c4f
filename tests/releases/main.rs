//! Programs that were written against the released versions. They must compile and run as they are: add to this
//! folder at a release, and never change what it has. `list.txt` lists the releases. A module is named after its
//! commit, with `_` before a leading digit.

#![allow(deprecated, missing_docs, clippy::pedantic, clippy::unwrap_used)]

mod _14cec6d;
mod _14cec6d_client;
mod _14cec6d_client_items;
mod _14cec6d_items;
mod _270e614;
mod _3bd5bf7;
mod _3bd5bf7_items;
mod _3bd5bf7_names;
mod _6e9ef0e;
mod _6e9ef0e_names;
mod d0b9095;
mod d0b9095_client;
mod d0b9095_items;
mod d13297b;
mod d13297b_items;
mod d13297b_names;
mod e8a0646;
mod e8a0646_items;
mod ffebf6a;
mod ffebf6a_items;

/// Programs of d0b9095 may move a reader of messages into `catch_unwind`.
const _: () = {
    const fn is_unwind_safe<T: std::panic::UnwindSafe>() {}
    is_unwind_safe::<setstone::transport::messages::Messages<()>>();
};

/// Programs may move a parsed command line, or a reference to it, into `catch_unwind`.
#[cfg(feature = "cli")]
const _: () = {
    const fn is_unwind_safe<T: std::panic::UnwindSafe + std::panic::RefUnwindSafe>() {}
    is_unwind_safe::<setstone::cli::Cli>();
};

/// The released server of the peers' calls passes them on to the core, which has no member yet.
#[tokio::test]
async fn the_released_service_between_members_answers() {
    use setstone::proto::peer::raft_client::RaftClient;
    use setstone::proto::peer::{AppendRequest, VoteRequest};

    let mut client = RaftClient::new(setstone::raft::Service::new().into_server());
    let vote = client.vote(VoteRequest::default()).await.unwrap_err();
    let append = client.append(tokio_stream::once(AppendRequest::default())).await.unwrap_err();
    assert_eq!([vote.code(), append.code()], [tonic::Code::Unavailable; 2]);
}

/// The core has its own trait for Kubernetes, and the shell passes a program's `Owner` on to it.
#[tokio::test]
async fn a_released_owner_is_the_source_of_the_size() {
    use setstone::env::owner::{Owner, Seen};
    use setstone::membership::SizeSource;

    struct Fixed(Seen);
    impl Owner for Fixed {
        fn look(&self) -> futures::future::BoxFuture<'_, Seen> {
            Box::pin(async { self.0.clone() })
        }
    }
    let wants = Seen::Wants { start: 2, size: 3, generation: 4 };
    for seen in [wants, Seen::Gone, Seen::BeingDeleted, Seen::Unknown("no answer".into())] {
        assert_eq!(SizeSource::Owner(std::sync::Arc::new(Fixed(seen.clone()))).look(None).await, seen);
    }
}
