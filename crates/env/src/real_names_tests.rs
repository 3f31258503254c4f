#![allow(clippy::unwrap_used, clippy::indexing_slicing)]
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hickory_resolver::proto::op::{Message, MessageType, OpCode, Query};
use hickory_resolver::proto::rr::Record;
use hickory_resolver::proto::rr::rdata::{A, AAAA, SRV};
use hickory_resolver::proto::serialize::binary::BinDecodable;
use parking_lot::Mutex;
use tokio::net::UdpSocket;

use super::*;
use crate::limits;

/// Answer of the test's name server to a query for one record type.
#[derive(Clone, Debug)]
pub(crate) enum Say {
    Address(IpAddr),
    Services(&'static [(&'static str, u16)]),
    Code(ResponseCode),
    Nothing,
}

pub(crate) type Zone = Arc<Mutex<BTreeMap<(&'static str, RecordType), Say>>>;

async fn server(zone: BTreeMap<(&'static str, RecordType), Say>) -> Dns {
    serve(Arc::new(Mutex::new(zone))).await
}

async fn serve(zone: Zone) -> Dns {
    Dns::at(&[name_server(zone).await]).unwrap()
}

/// Starts a name server.
pub(crate) async fn name_server(zone: Zone) -> SocketAddr {
    slow_name_server(zone, Duration::ZERO).await
}

/// Starts a silent name server and one that works. With the options, a lookup that waits for the first one fails.
pub(crate) async fn behind_a_dead_one(zone: Zone) -> (UdpSocket, Vec<NameServerConfig>, ResolverOpts) {
    let dead = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let servers = [dead.local_addr().unwrap(), name_server(zone).await].map(|at| {
        let mut connection = ConnectionConfig::udp();
        connection.port = at.port();
        NameServerConfig::new(at.ip(), true, vec![connection])
    });
    let mut options = ResolverOpts::default();
    options.timeout = 2 * DNS_LOOKUP_TIMEOUT;
    (dead, servers.into(), options)
}

async fn slow_name_server(zone: Zone, delay: Duration) -> SocketAddr {
    let socket = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut buffer = [0; 1500];
        while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
            let request = Message::from_bytes(&buffer[..length]).unwrap();
            let query: Query = request.queries[0].clone();
            let name = query.name().to_ascii();
            let said = zone
                .lock()
                .iter()
                .find(|((of, kind), _)| *of == name && *kind == query.query_type())
                .map(|(_, say)| say.clone());
            let mut answer = Message::new(request.metadata.id, MessageType::Response, OpCode::Query);
            answer.metadata.recursion_desired = true;
            answer.add_query(query.clone());
            match said {
                Some(Say::Nothing) => continue,
                Some(Say::Code(code)) => answer.metadata.response_code = code,
                Some(Say::Address(ip)) => {
                    let data = match ip {
                        IpAddr::V4(four) => RData::A(A(four)),
                        IpAddr::V6(six) => RData::AAAA(AAAA(six)),
                    };
                    answer.add_answer(Record::from_rdata(query.name().clone(), 30, data));
                }
                Some(Say::Services(services)) => {
                    for (host, port) in services {
                        let data = RData::SRV(SRV::new(0, 0, *port, Name::from_ascii(host).unwrap()));
                        answer.add_answer(Record::from_rdata(query.name().clone(), 30, data));
                    }
                }
                None => answer.metadata.response_code = ResponseCode::NXDomain,
            }
            let socket = socket.clone();
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                socket.send_to(&answer.to_vec().unwrap(), from).await.unwrap();
            });
        }
    });
    address
}

const NAME: &str = "s-0.peers.shop.svc.cluster.local.";
const ASKED: &str = "s-0.peers.shop.svc.cluster.local";

async fn lookup(four: Say, six: Say) -> Lookup {
    let dns = server([((NAME, RecordType::A), four), ((NAME, RecordType::AAAA), six)].into()).await;
    dns.lookup(ASKED).await
}

fn four() -> IpAddr {
    "10.0.0.1".parse().unwrap()
}

fn six() -> IpAddr {
    "fd00::1".parse().unwrap()
}

const EMPTY: Say = Say::Code(ResponseCode::NoError);
const NO_SUCH: Say = Say::Code(ResponseCode::NXDomain);
const FAILED: Say = Say::Code(ResponseCode::ServFail);
const REFUSED: Say = Say::Code(ResponseCode::Refused);

#[tokio::test]
#[ignore = "slow"]
async fn an_address_of_either_kind_is_an_address() {
    assert_eq!(lookup(Say::Address(four()), EMPTY).await, Lookup::At(vec![four()]));
    assert_eq!(lookup(EMPTY, Say::Address(six())).await, Lookup::At(vec![six()]));
    assert_eq!(lookup(Say::Address(four()), FAILED).await, Lookup::At(vec![four()]));
    assert_eq!(lookup(Say::Address(four()), Say::Nothing).await, Lookup::At(vec![four()]));
}

#[tokio::test]
async fn absent_is_what_both_questions_say() {
    assert_eq!(lookup(NO_SUCH, NO_SUCH).await, Lookup::Absent);
    assert_eq!(lookup(EMPTY, EMPTY).await, Lookup::Absent);
}

#[tokio::test]
async fn all_else_is_unknown() {
    for (one, other) in [(FAILED, FAILED), (REFUSED, REFUSED), (NO_SUCH, FAILED), (FAILED, EMPTY)] {
        let found = lookup(one.clone(), other.clone()).await;
        assert!(matches!(found, Lookup::Unknown(_)), "{one:?} {other:?}: {found:?}");
    }
    let dns = Dns::at(&[]).unwrap();
    assert!(matches!(dns.lookup(ASKED).await, Lookup::Unknown(_)));
    let dns = server(BTreeMap::new()).await;
    assert!(matches!(dns.lookup("a..b").await, Lookup::Unknown(_)));
}

#[tokio::test]
#[ignore = "slow"]
async fn no_answer_is_unknown_in_time() {
    let started = tokio::time::Instant::now();
    let found = lookup(Say::Nothing, NO_SUCH).await;
    assert!(matches!(found, Lookup::Unknown(_)), "{found:?}");
    assert!(started.elapsed() <= limits::DNS_TIMEOUT + Duration::from_secs(2));
}

#[tokio::test]
async fn nothing_is_cached() {
    let zone: Zone = Arc::new(Mutex::new([((NAME, RecordType::A), Say::Address(four()))].into()));
    let dns = serve(Arc::clone(&zone)).await;
    assert_eq!(dns.lookup(ASKED).await, Lookup::At(vec![four()]));
    zone.lock().clear();
    assert_eq!(dns.lookup(ASKED).await, Lookup::Absent);
    zone.lock().insert((NAME, RecordType::AAAA), Say::Address(six()));
    assert_eq!(dns.lookup(ASKED).await, Lookup::At(vec![six()]));
}

#[tokio::test]
async fn servers_are_asked_in_their_order_and_a_dead_one_costs_little() {
    let at = |address: &str| {
        let say = Say::Address(address.parse().unwrap());
        Zone::new(Mutex::new([((NAME, RecordType::A), say), ((NAME, RecordType::AAAA), EMPTY)].into()))
    };
    let (first, second) = (name_server(at("10.0.0.1")).await, name_server(at("10.0.0.2")).await);
    let foreign = name_server(Zone::default()).await;
    for _ in 0..20 {
        let dns = Dns::at(&[first, foreign, second]).unwrap();
        assert_eq!(dns.lookup(ASKED).await, Lookup::At(vec![four()]), "never that of another server");
    }
    let failing =
        Zone::new(Mutex::new([((NAME, RecordType::A), FAILED), ((NAME, RecordType::AAAA), REFUSED)].into()));
    let dns = Dns::at(&[name_server(failing).await, second]).unwrap();
    assert_eq!(dns.lookup(ASKED).await, Lookup::At(vec!["10.0.0.2".parse().unwrap()]));

    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let dns = Dns::at(&[silent.local_addr().unwrap(), second]).unwrap();
    assert_eq!(dns.lookup(ASKED).await, Lookup::At(vec!["10.0.0.2".parse().unwrap()]));
}

#[tokio::test]
async fn a_failed_query_for_services_is_not_an_empty_list() {
    let found = Say::Services(&[("b.example.", 2), ("A.example.", 1), (".", 0)]);
    let failing = Say::Code(ResponseCode::ServFail);
    let dns = server(
        [(("_a._tcp.example.", RecordType::SRV), found), (("_b._tcp.example.", RecordType::SRV), failing)]
            .into(),
    )
    .await;
    assert_eq!(dns.services("_a._tcp.example").await.unwrap(), ["a.example:1", "b.example:2"]);
    assert!(dns.services("_b._tcp.example").await.is_err());
    assert!(dns.services("_c._tcp.example").await.unwrap().is_empty());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_slow_server_is_heard_although_the_next_one_denies_the_name_at_once() {
    let zone = Zone::new(Mutex::new([((NAME, RecordType::A), Say::Address(four()))].into()));
    let slow = slow_name_server(zone, limits::DNS_TIMEOUT).await;
    let dns = Dns::at(&[slow, name_server(Zone::default()).await]).unwrap();
    let definite =
        async || Some(dns.lookup(ASKED).await).filter(|found| !matches!(found, Lookup::Unknown(_)));
    assert_eq!(harness::waiting::until("an answer", definite).await, Lookup::At(vec![four()]));
}

#[cfg(target_os = "linux")]
#[test]
fn a_bad_line_of_the_settings_hides_no_other() {
    let text = "nameserver x\n\u{fffd}\noptions what\nsearch a..b good.example # c\r\nnameserver 10.0.0.1\noptions ndots:3";
    let (config, options) =
        hickory_resolver::system_conf::parse_resolv_conf(without_invalid_domains(text)).unwrap();
    let (_, search, servers) = config.into_parts();
    assert_eq!((search, servers[0].ip, options.ndots), (vec![parsed("good.example").unwrap()], four(), 3));
}

#[tokio::test]
async fn a_server_that_knows_this_pod_is_believed_while_the_first_is_dead() {
    let zone = Zone::new(Mutex::new([((NAME, RecordType::A), Say::Address(four()))].into()));
    let (_dead, servers, options) = behind_a_dead_one(zone).await;
    let dns = Dns::build(servers, options).unwrap();
    assert_eq!(dns.resolve(ASKED).await, Lookup::At(vec![four()]));
    assert_eq!(dns.resolve("peer.example").await, Lookup::Absent);
}
