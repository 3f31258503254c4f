//! Applications notice nothing: etcd's Go client, without a retry loop, sees no error in a planned round.
//!
//! The client uses the primary, through the Service and with all endpoints. A watch that changes its member during
//! `Upkeep` may find its revision compacted.

use harness::bystander::{self, Bystander};

use super::schedule::{Event, Round};
use super::{Life, events, say};

/// Runs a round. If clients must not notice it, a bystander uses the primary meanwhile.
pub async fn happen(life: &Life, round: Round) {
    if !round.is_unnoticed() {
        return events::happen(life, round).await;
    }
    let (site, ready) = (life.primary(), async || {
        futures::future::join_all(life.sites.iter().map(|site| site.ready())).await
    });
    ready().await;
    let service = format!("service=https://{}", site.world.playground.status().service);
    let mut command = bystander::go(&["-tls", "../tls", &service, &format!("all={}", site.endpoints())]);
    let mut client = Bystander::start(command.current_dir(&site.folder)).await;
    let event = async || {
        events::happen(life, round.clone()).await;
        ready().await;
    };
    let (count, mut failed) = (client.through(event).await, client.calls().failed);
    // The upkeep compacts up to the newest revision. By etcd's API, that ends a watch which is just changing its member.
    let has = |event| round.events.contains(&event);
    if has(Event::Upkeep) && (has(Event::Restart) || has(Event::Scale)) {
        failed.retain(|error, _| !error.contains("required revision has been compacted"));
    }
    assert!(failed.is_empty(), "NOTICED: {round:?}: {failed:#?}");
    say(format!("a client without retries has made {count} calls, and noticed nothing"));
}
