//! A small server with the protocol of S3, on loopback, with the bucket `backups` and faults to choose.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::Places;
use super::tests::with_variables;

/// Number of names on a page of a list.
const PAGE: usize = 3;

/// A request without its body.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) method: String,
    pub(super) path: String,
    pub(super) query: BTreeMap<String, String>,
    pub(super) headers: BTreeMap<String, String>,
}

/// A status, further headers, and a body.
type Answer = (u16, String, Vec<u8>);

/// Returns the status and the body for a request that is to fail.
type Fault = Box<dyn FnMut(&Request) -> Option<(u16, String)> + Send>;

#[derive(Default)]
pub(super) struct State {
    pub(super) objects: BTreeMap<String, Vec<u8>>,
    /// The uploads that are open, with their parts so far.
    pub(super) uploads: BTreeMap<String, Vec<u8>>,
    pub(super) requests: Vec<Request>,
    pub(super) connections: usize,
    /// Numbers of bytes after which the next downloads break.
    pub(super) breaks: VecDeque<usize>,
    fault: Option<Fault>,
}

pub(super) struct Mock {
    pub(super) url: String,
    pub(super) state: Arc<Mutex<State>>,
    _task: AbortOnDropHandle<()>,
}

pub(super) fn error(status: u16, code: &str, message: &str) -> (u16, String) {
    (status, format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"))
}

impl Mock {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(State::default()));
        let shared = state.clone();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).unwrap();
                shared.lock().connections += 1;
                connections.spawn(serve(BufReader::new(stream), shared.clone()));
            }
        });
        Self { url, state, _task: AbortOnDropHandle::new(task) }
    }

    /// Returns an access to this server, with further variables.
    pub(super) fn places(&self, more: &[(&str, &str)]) -> Places {
        let keys = [("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", "secret")];
        with_variables(&[&keys, &[("AWS_ENDPOINT", &self.url), ("AWS_ALLOW_HTTP", "1")], more].concat())
    }

    pub(super) fn fail(&self, fault: impl FnMut(&Request) -> Option<(u16, String)> + Send + 'static) {
        self.state.lock().fault = Some(Box::new(fault));
    }

    pub(super) fn insert(&self, key: &str, content: &[u8]) {
        self.state.lock().objects.insert(key.to_owned(), content.to_vec());
    }

    /// Returns the requests since the last call.
    pub(super) fn requests(&self) -> Vec<Request> {
        std::mem::take(&mut self.state.lock().requests)
    }
}

async fn serve(mut stream: BufReader<TcpStream>, state: Arc<Mutex<State>>) -> io::Result<()> {
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await? == 0 {
                return Ok(());
            }
        }
        let request = parse(&head);
        let mut body = vec![0; request.headers.get("content-length").map_or(0, |it| it.parse().unwrap())];
        stream.read_exact(&mut body).await?;
        let (status, headers, body) = state.lock().answer(&request, body);
        let is_download = request.method == "GET" && status < 300 && !request.query.contains_key("list-type");
        let cut = if is_download { state.lock().breaks.pop_front() } else { None };
        let head = format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n{headers}\r\n", body.len());
        let sent = cut.unwrap_or(body.len());
        stream.write_all(&[head.as_bytes(), &body[..sent]].concat()).await?;
        if cut.is_some() {
            return stream.shutdown().await;
        }
    }
}

fn parse(head: &str) -> Request {
    let mut words = head.split(' ');
    let method = words.next().unwrap().to_owned();
    let url: reqwest::Url = format!("http://mock{}", words.next().unwrap()).parse().unwrap();
    // Google's client escapes the path, and only the parser of queries undoes that.
    let escaped: reqwest::Url = format!("http://mock?{}", url.path()).parse().unwrap();
    let path = escaped.query_pairs().next().unwrap().0.into_owned();
    let headers = head.lines().skip(1).filter_map(|line| line.split_once(": "));
    Request {
        method,
        path,
        query: url.query_pairs().into_owned().collect(),
        headers: headers.map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned())).collect(),
    }
}

fn plain((status, body): (u16, String)) -> Answer {
    (status, "etag: \"0\"\r\n".into(), body.into())
}

impl State {
    fn answer(&mut self, request: &Request, body: Vec<u8>) -> Answer {
        self.requests.push(request.clone());
        if let Some(failure) = self.fault.as_mut().and_then(|fault| fault(request)) {
            return plain(failure);
        }
        let Some(key) = request.path.strip_prefix("/backups") else {
            return plain(error(404, "NoSuchBucket", "The specified bucket does not exist"));
        };
        let key = key.trim_start_matches('/').to_owned();
        let has = |name| request.query.contains_key(name);
        let mut text = String::new();
        match (request.method.as_str(), request.query.get("uploadId")) {
            ("GET", _) if has("list-type") => text = self.list(&request.query),
            ("GET", _) => return self.download(&key, request),
            ("POST", None) if has("uploads") => {
                let id = format!("{}-{}", self.connections, self.requests.len());
                text = format!("<Result><UploadId>{id}</UploadId></Result>");
                self.uploads.insert(id, Vec::new());
            }
            ("PUT", Some(id)) => self.uploads.get_mut(id).unwrap().extend(body),
            ("POST", Some(id)) => {
                self.objects.insert(key, self.uploads.remove(id).unwrap());
                text = "<Result><ETag>0</ETag></Result>".into();
            }
            ("DELETE", Some(id)) => drop(self.uploads.remove(id)),
            ("PUT", None) => drop(self.objects.insert(key, body)),
            ("DELETE", None) => drop(self.objects.remove(&key)),
            // HEAD and DeleteObjects too.
            _ => return plain(error(400, "NotImplemented", "This server has only the core of S3")),
        }
        plain((200, text))
    }

    fn download(&self, key: &str, request: &Request) -> Answer {
        let Some(content) = self.objects.get(key) else {
            return plain(error(404, "NoSuchKey", "No such key"));
        };
        let tag = format!(
            "last-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\netag: \"{}\"\r\n",
            setstone_types::crc::crc32c(content)
        );
        let Some(range) = request.headers.get("range") else { return (200, tag, content.clone()) };
        let from: usize = range.trim_start_matches("bytes=").split('-').next().unwrap().parse().unwrap();
        let range = format!("content-range: bytes {from}-{}/{}\r\n", content.len() - 1, content.len());
        (206, tag + &range, content[from..].to_vec())
    }

    fn list(&self, query: &BTreeMap<String, String>) -> String {
        let get = |name| query.get(name).map_or("", String::as_str);
        let (prefix, after) = (get("prefix"), get("start-after").max(get("continuation-token")));
        let names: BTreeSet<&str> = (self.objects.keys())
            .filter_map(|key| Some((key, key.strip_prefix(prefix)?)))
            .map(|(key, rest)| rest.find('/').map_or(&key[..], |at| &key[..=prefix.len() + at]))
            .filter(|name| *name > after)
            .collect();
        let mut text = String::from("<ListBucketResult>");
        let (folders, objects): (Vec<&str>, Vec<&str>) =
            names.iter().take(PAGE).partition(|name| name.ends_with('/') && **name != prefix);
        for name in objects {
            let (size, time) =
                (self.objects[name].len(), "<LastModified>2026-01-01T00:00:00Z</LastModified>");
            write!(text, "<Contents><Key>{name}</Key><Size>{size}</Size>{time}</Contents>").unwrap();
        }
        for name in folders {
            write!(text, "<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>").unwrap();
        }
        if let Some(last) = names.iter().nth(PAGE - 1) {
            write!(
                text,
                "<IsTruncated>true</IsTruncated><NextContinuationToken>{last}</NextContinuationToken>"
            )
            .unwrap();
        }
        text + "</ListBucketResult>"
    }
}
