//! Object stores on loopback: servers with the protocols of Amazon and Azure. There is none for Google's:
//! fake-gcs-server 1.56 takes no uploads in parts, and does not find objects whose names are escaped.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;
use tempfile::TempPath;

use crate::blocking::{block_on, until};
use crate::command::without_variables;
use crate::ports::{free_address, free_addresses};
use crate::{Process, web};

/// The protocol of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cloud {
    /// S3.
    Amazon,
    /// Azure Blob Storage.
    Azure,
}

/// Account and key that Azure's emulator knows.
const ACCOUNT: &str = "devstoreaccount1";
const KEY: &str = "Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw==";

/// Access key with which SeaweedFS grants only the manual's rights for `s3://backups/production`.
pub const NARROW_KEY: &str = "narrow";

/// A server on loopback, with the bucket `backups`. Each server needs a program on the `PATH`, which `.ci/tests`
/// provides.
pub struct ObjectStore {
    /// Protocol of the server.
    pub cloud: Cloud,
    /// Address of the server, as `host:port`.
    pub address: String,
    _process: Process,
    /// Sockets that the server leaves outside of its directory.
    _sockets: Vec<TempPath>,
    /// The server's files. `versitygw` has those of the bucket in `buckets/backups`.
    pub directory: tempfile::TempDir,
}

impl Cloud {
    fn program(self) -> &'static str {
        match self {
            Self::Amazon => "versitygw",
            Self::Azure => "azurite-blob",
        }
    }

    fn arguments(self, port: &str, directory: &Path) -> Vec<String> {
        let directory = directory.display();
        let text = match self {
            Self::Amazon => format!(
                "--access key --secret secret-secret --port 127.0.0.1:{port} --quiet posix --sidecar {directory}/metadata \
                 {directory}/buckets"
            ),
            Self::Azure => format!(
                "--blobHost 127.0.0.1 --blobPort {port} --location {directory}/buckets --silent --disableTelemetry \
                 --skipApiVersionCheck"
            ),
        };
        text.split_whitespace().map(str::to_owned).collect()
    }

    /// Returns the variables for the server at `address`.
    pub fn variables(self, address: &str) -> [(&'static str, String); 4] {
        let url = format!("http://{address}");
        match self {
            Self::Amazon => [
                ("AWS_ENDPOINT", url),
                ("AWS_ALLOW_HTTP", "true".into()),
                ("AWS_ACCESS_KEY_ID", "key".into()),
                ("AWS_SECRET_ACCESS_KEY", "secret-secret".into()),
            ],
            Self::Azure => [
                ("AZURE_STORAGE_ENDPOINT", format!("{url}/{ACCOUNT}")),
                ("AZURE_ALLOW_HTTP", "1".into()),
                ("AZURE_STORAGE_ACCOUNT_NAME", ACCOUNT.into()),
                ("AZURE_STORAGE_ACCOUNT_KEY", KEY.into()),
            ],
        }
    }

    /// Returns the place of a backup, or of a folder.
    pub fn place(self, path: &str) -> String {
        let scheme = match self {
            Self::Amazon => "s3",
            Self::Azure => "az",
        };
        format!("{scheme}://{path}")
    }
}

impl ObjectStore {
    /// Starts a server.
    pub fn start(cloud: Cloud) -> Self {
        let directory = tempfile::tempdir().unwrap();
        for name in ["buckets/backups", "metadata"] {
            std::fs::create_dir_all(directory.path().join(name)).unwrap();
        }
        let address = free_address().to_string();
        let (_, port) = address.rsplit_once(':').unwrap();
        let mut process =
            Process::start(Command::new(cloud.program()).args(cloud.arguments(port, directory.path())));
        block_on(process.until("it listens", |_| TcpStream::connect(&address).is_ok()));
        let store = Self { cloud, address, _process: process, _sockets: Vec::new(), directory };
        if cloud == Cloud::Azure {
            store.create_container();
        }
        store
    }

    /// Starts SeaweedFS, which has the protocol of Amazon.
    pub fn seaweedfs() -> Self {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("users.json"), seaweedfs_users()).unwrap();
        let (plain, grpc) = (free_addresses::<4>(), free_addresses::<4>());
        let [_, _, filer, s3] = plain;
        let flags = "server -s3 -dir=. -s3.config=users.json -master.telemetry=false -master.peers=none \
                     -master.volumeSizeLimitMB=256 -volume.max=32 -volume.minFreeSpace=64MiB -s3.port.iceberg=0 \
                     -filer.localSocket=filer.sock -s3.localSocket=s3.sock";
        let mut weed = Command::new("weed");
        // The server would make an administrator of the user's credentials.
        without_variables(&mut weed, &["AWS_", "WEED_"]);
        weed.current_dir(&directory).args(flags.split_whitespace()).arg(format!("-ip={}", s3.ip()));
        let mut sockets = Vec::new();
        for (part, (plain, grpc)) in ["master", "volume", "filer", "s3"].iter().zip(plain.iter().zip(grpc)) {
            weed.arg(format!("-{part}.port={}", plain.port()));
            weed.arg(format!("-{part}.port.grpc={}", grpc.port()));
            let socket = format!("/tmp/seaweedfs-{part}-grpc-{}.sock", grpc.port());
            sockets.push(TempPath::try_from_path(socket).unwrap());
        }
        let mut process = Process::start(&mut weed);
        block_on(process.until("it listens", |_| TcpStream::connect(s3).is_ok()));
        // A bucket is a directory of the filer, which takes requests without a signature.
        until("the bucket is created", || {
            let answer = block_on(web::try_ask(filer, web::request("POST /buckets/backups/", &[], "")));
            answer.ok().filter(|answer| answer.status == 201)
        });
        Self {
            cloud: Cloud::Amazon,
            address: s3.to_string(),
            _process: process,
            _sockets: sockets,
            directory,
        }
    }

    /// Adds the settings for this server, or for one in front of it, to a command.
    pub fn settings<'a>(&self, command: &'a mut Command, address: &str) -> &'a mut Command {
        without_variables(command, &["AWS_", "GOOGLE_", "GCE_", "AZURE_"]);
        command.envs(self.cloud.variables(address))
    }

    /// Creates the container `backups`, with a signed request.
    fn create_container(&self) {
        let date = httpdate::fmt_http_date(std::time::SystemTime::now());
        let signed = format!("x-ms-date:{date}\nx-ms-version:2021-08-06\n/{ACCOUNT}/{ACCOUNT}/backups");
        let signed = format!("PUT{}{signed}\nrestype:container", "\n".repeat(12));
        let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &BASE64_STANDARD.decode(KEY).unwrap());
        let signature = BASE64_STANDARD.encode(ring::hmac::sign(&key, signed.as_bytes()));
        let headers = [
            ("host", &*self.address),
            ("content-length", "0"),
            ("x-ms-date", &date),
            ("x-ms-version", "2021-08-06"),
            ("authorization", &format!("SharedKey {ACCOUNT}:{signature}")),
        ];
        let put = web::request(&format!("PUT /{ACCOUNT}/backups?restype=container"), &headers, "");
        let answer = block_on(web::try_ask(self.address.parse().unwrap(), put)).unwrap();
        assert_eq!(answer.status, 201, "{answer:?}");
    }
}

/// Returns the identities of `weed`. None is an administrator, whose uploads would create a missing bucket.
fn seaweedfs_users() -> String {
    let page = include_str!("../../docs/backup-places.md");
    let narrow = page.lines().find(|line| line.starts_with("[\"Read:")).expect("the page lists the actions");
    let narrow: serde_json::Value = serde_json::from_str(narrow).unwrap();
    let users = [("key", json!(["Read", "Write", "List"])), (NARROW_KEY, narrow)].map(|(key, actions)| {
        json!({"name": key, "credentials": [{"accessKey": key, "secretKey": "secret-secret"}], "actions": actions})
    });
    json!({"identities": users}).to_string()
}
