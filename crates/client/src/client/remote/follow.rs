//! Following another store: repeats its changes in a cluster, and opens the cluster for writes at the end.

use std::time::Duration;

use crate::client::connection::failure::Kind;
use crate::client::connection::{attempt, timed, wire};
use crate::client::{Answer, Call, Connection, Remote};
use crate::error::Error;
use crate::limits;
use crate::proto::client::content_client::ContentClient;
use crate::proto::client::follow_request::Step;
use crate::proto::client::{FollowRequest, FollowResponse};
use crate::proto::content::Repeat;

/// What a cluster follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Following {
    /// Cluster id of the followed store; `None` if there is none, and clients may write.
    pub source: Option<u64>,
    /// Auth revision of the followed store when its users were loaded.
    pub source_auth_revision: u64,
    /// Compacted revision of the cluster; 0 if it was never compacted.
    pub compacted: i64,
}

impl Remote {
    /// Returns what the cluster follows.
    pub fn following(&self) -> Call<'_, Following> {
        self.follow(None, |response| Following {
            source: (response.source != 0).then_some(response.source),
            source_auth_revision: response.source_auth_revision,
            compacted: response.compacted,
        })
    }

    /// Repeats changes of the followed store. The cluster ignores those that it has.
    pub fn repeat(&self, repeat: Repeat) -> Call<'_, ()> {
        self.follow(Some(Step::Repeat(repeat)), |_| ())
    }

    /// Ends the following, if the cluster is at this revision; 0 stands for any. Clients may write from then on.
    pub fn open_for_writes(&self, revision: i64) -> Call<'_, ()> {
        self.follow(Some(Step::OpenAt(revision)), |_| ())
    }

    fn follow<T: Send + 'static>(&self, step: Option<Step>, value: fn(FollowResponse) -> T) -> Call<'_, T> {
        let request = FollowRequest { step };
        // A repeated step changes nothing, so each is retried like a read.
        Box::pin(self.run(Kind::Read, move |on, limit| {
            let request = request.clone();
            async move {
                let mut response = on.follow_within(request, limit).await?;
                let answer = wire::answer(response.header.take().as_ref(), ());
                Ok(Answer { header: answer.header, value: value(response) })
            }
        }))
    }
}

impl Connection {
    async fn follow_within(self, request: FollowRequest, limit: Duration) -> Result<FollowResponse, Error> {
        let mut content =
            ContentClient::new(self.channel()).max_encoding_message_size(limits::CALLER_ANSWER_BYTES);
        let call = content.follow(timed(request, limit));
        attempt(Kind::Read, limit, self.endpoint(), call).await
    }
}
