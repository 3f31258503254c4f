//! Global flags of etcdctl. They are hidden from the help of the commands; `setstone help etcdctl` lists them.

use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;
use setstone::config::duration;
use setstone_env::real_names::Dns;

use crate::exit::{Exit, Failure};
use crate::inputs::services;
use crate::printing::write_out::Format;

/// Global flags that only etcdctl has.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct GlobalOptions {
    /// Whether the program stands in for etcdctl.
    #[arg(skip)]
    pub is_etcdctl: bool,
    /// Output format of etcdctl
    #[arg(short = 'w', long, global = true, hide = true, value_name = "FORMAT", ignore_case = true)]
    pub write_out: Option<Format>,
    /// Time to open a connection
    #[arg(long, global = true, hide = true, value_name = "TIME", value_parser = duration::parse)]
    pub dial_timeout: Option<Duration>,
    /// Token of a user, instead of --user and --password
    #[arg(long, global = true, hide = true, value_name = "TOKEN", hide_env_values = true)]
    pub auth_jwt_token: Option<String>,
    /// Domain whose SRV records name the endpoints
    #[arg(short = 'd', long, global = true, hide = true, value_name = "DOMAIN")]
    discovery_srv: Option<String>,
    /// Suffix of the names of these records
    #[arg(long, global = true, hide = true, value_name = "NAME")]
    discovery_srv_name: Option<String>,
    /// Whether endpoints without TLS in these records are used
    #[arg(long, global = true, hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true",
        value_parser = BoolishValueParser::new())]
    insecure_discovery: Option<bool>,
    #[command(flatten)]
    _unused: Unused,
}

impl GlobalOptions {
    /// Looks up the endpoints, if `--discovery-srv` is set. They replace `--endpoints`, as in etcdctl.
    pub fn discovered_endpoints(&self) -> Option<impl Future<Output = Result<String, Failure>> + use<>> {
        let domain = self.discovery_srv.clone().filter(|domain| !domain.is_empty())?;
        let (suffix, needs_tls) =
            (self.discovery_srv_name.clone().unwrap_or_default(), self.insecure_discovery == Some(false));
        Some(async move {
            let failed = |why: String| Failure::new(Exit::Failed, format!("--discovery-srv: {why}"));
            let dns = Dns::system().map_err(|error| failed(error.to_string()))?;
            let lookup = async |name: &str| dns.services(name).await;
            let mut urls = services::urls(lookup, "etcd-client", &suffix, &domain).await.map_err(failed)?;
            urls.retain(|url| !needs_tls || url.starts_with("https:"));
            if urls.is_empty() {
                return Err(failed("no endpoint has TLS, which --insecure-discovery=false requires".into()));
            }
            Ok(urls.join(","))
        })
    }
}

/// Flags without effect. Scripts set them for reasons that do not exist here.
#[derive(Args, Clone, Debug, Default)]
struct Unused {
    /// The client chooses the interval
    #[arg(long = "keepalive-time", global = true, hide = true, value_name = "TIME")]
    _keepalive_time: Option<String>,
    /// The client chooses the timeout
    #[arg(long = "keepalive-timeout", global = true, hide = true, value_name = "TIME")]
    _keepalive_timeout: Option<String>,
    /// The members limit requests. `serve` has an option of this name, and therefore of this id
    #[arg(
        id = "max-request-bytes",
        long = "max-request-bytes",
        global = true,
        hide = true,
        value_name = "BYTES"
    )]
    _max_request_bytes: Option<String>,
    /// Answers may have any size that gRPC allows
    #[arg(long = "max-recv-bytes", global = true, hide = true, value_name = "BYTES")]
    _max_recv_bytes: Option<String>,
    /// The endpoint's scheme and the certificates decide whether TLS is used
    #[arg(long = "insecure-transport", global = true, hide = true)]
    _insecure_transport: bool,
    /// There is no debug output
    #[arg(long = "debug", global = true, hide = true)]
    _debug: bool,
}
