//! A program for ffebf6a (0.1.0), with the steps of `docs/upgrading.md` for the types that grew after it.

use setstone::client::{Client, Kv, Put};
use setstone::config::{Data, Maintenance, Tuning};
use setstone::mvcc::command::Refusal;
use setstone::{Config, Error, Node};

#[tokio::test]
async fn it_embeds_a_member() {
    let maintenance = Maintenance { quota_bytes: 1 << 30, ..Maintenance::default() };
    let tuning = Tuning { maintenance, ..Tuning::default() };
    let node = Node::start(Config { data: Data::Memory, tuning, ..Config::in_memory("old") }).await.unwrap();
    let store = node.client();
    Kv::put(&store, "greeting", "hello").await.unwrap();
    assert_eq!(store.get_prefix("greet").await.unwrap().first().unwrap().value, "hello");
    let refused = Client::put(&store, Put { key: "k".into(), lease: 7, ..Put::default() }).await;
    assert!(matches!(refused, Err(Error::Refused(Refusal::LeaseNotFound))), "{refused:?}");
    node.shutdown().await;
}

#[cfg(feature = "playground")]
#[test]
fn it_matches_the_answers_of_the_playground_by_their_old_names() {
    use setstone::playground::resolution::Said;
    use setstone::playground::zone::Answer;

    let code = |said: Said| match said {
        Said::Nothing => None,
        Said::Failure => Some(2),
        Said::Answer { answer, .. } => Some(match answer {
            Answer::Addresses(_) | Answer::Authority | Answer::NoData => 0,
            Answer::NoSuchName => 3,
            Answer::NotOurs => 5,
        }),
    };
    assert_eq!(code(Said::Nothing), None);
    assert_eq!(code(Said::Answer { answer: Answer::NotOurs, ttl: 0, serial: 1 }), Some(5));
}
