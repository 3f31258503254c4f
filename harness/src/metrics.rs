//! Metrics in Prometheus' text format.

/// Returns all series with their values. The name of a series includes its labels.
pub fn series(text: &str) -> impl Iterator<Item = (&str, f64)> {
    text.lines().filter(|line| !line.starts_with('#')).map(|line| {
        let (name, value) = line.rsplit_once(' ').unwrap();
        (name, value.parse().unwrap_or_else(|_| panic!("{line}")))
    })
}

/// Returns the value of one series.
pub fn value(text: &str, series: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

/// Returns the series that counts the started calls of a unary method, such as `Put` of `KV`.
pub fn started(service: &str, method: &str) -> String {
    let labels = format!(r#"grpc_method="{method}",grpc_service="etcdserverpb.{service}",grpc_type="unary""#);
    format!("grpc_server_started_total{{{labels}}}")
}
