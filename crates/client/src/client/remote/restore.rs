//! Upload of a backup that replaces the content of a cluster.

use futures::{Stream, StreamExt as _};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::client::connection::failure::{self, Kind};
use crate::client::connection::wire;
use crate::client::{Answer, Connection};
use crate::error::Error;
use crate::limits;
use crate::proto::client::RestoreRequest;
use crate::proto::client::content_client::ContentClient;
use crate::proto::content::{Head, Item};

/// Number of messages that wait for the connection.
const MESSAGES_IN_FLIGHT: usize = 4;

impl Connection {
    /// Replaces keys, leases, users and roles of the cluster by those of a backup. `items` are those that
    /// `setstone.v1.Content/Restore` describes, some at a time. The revision in the answer's header is that of
    /// the new content.
    ///
    /// Clients use the present content until all items have arrived. It stays if the call fails or is dropped
    /// before.
    ///
    /// With the cluster id of a store in `follow`, the items contain its whole history, whose revisions stay, and the
    /// cluster then follows that store: see [`Remote::repeat`](crate::client::Remote::repeat).
    ///
    /// # Errors
    /// That of `items`, or the member's. Unless [`Error::is_outcome_unknown`], nothing has changed.
    pub async fn restore(
        &self,
        head: Head,
        follow: Option<u64>,
        mut items: impl Stream<Item = Result<Vec<Item>, Error>> + Unpin,
    ) -> Result<Answer<()>, Error> {
        // The items cannot be sent twice, so another call renews a token that the cluster rejects.
        if self.credentials().is_some() {
            self.with_token(limits::CALLER_TIMEOUT, Self::status_within).await?;
        }
        let (messages, outgoing) = mpsc::channel(MESSAGES_IN_FLIGHT);
        let mut is_complete = false;
        let feed = async {
            let follow = follow.unwrap_or_default();
            let mut message = RestoreRequest { head: Some(head), follow, ..RestoreRequest::default() };
            while let Some(items) = items.next().await {
                message.items = items?;
                // An error means that the member has answered already.
                if messages.send(std::mem::take(&mut message)).await.is_err() {
                    return Ok(());
                }
            }
            is_complete = messages.send(RestoreRequest { complete: true, ..message }).await.is_ok();
            // Ends the stream.
            drop(messages);
            Ok::<_, Error>(())
        };
        let mut content = ContentClient::new(self.channel());
        let call = content.restore(ReceiverStream::new(outgoing));
        let (fed, answer) = futures::join!(feed, call);
        fed?;
        let response = answer.map_err(|status| {
            let kind = if is_complete { Kind::Write } else { Kind::Read };
            failure::from_status(&status, kind, self.endpoint().authority())
        })?;
        Ok(wire::answer(response.into_inner().header.as_ref(), ()))
    }
}
