//! `--discovery-srv`: URLs from the SRV records of a domain, under etcd's names.

/// Returns the URLs of a service such as `etcd-client`: first those with TLS, then the others. `lookup` returns the
/// `host:port` of each record of a name.
///
/// # Errors
/// A query fails, because a part of a list must not pass for the whole; or there is no record.
pub(crate) async fn urls(
    lookup: impl AsyncFn(&str) -> Result<Vec<String>, String>,
    service: &str,
    suffix: &str,
    domain: &str,
) -> Result<Vec<String>, String> {
    let suffix = if suffix.is_empty() { String::new() } else { format!("-{suffix}") };
    let (secure, plain) =
        (format!("_{service}-ssl{suffix}._tcp.{domain}"), format!("_{service}{suffix}._tcp.{domain}"));
    let mut urls = Vec::new();
    for (scheme, name) in [("https", &secure), ("http", &plain)] {
        urls.extend(lookup(name).await?.iter().map(|place| format!("{scheme}://{place}")));
    }
    if urls.is_empty() { Err(format!("neither {secure} nor {plain} has SRV records")) } else { Ok(urls) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn records_have_the_names_that_etcd_asks_for() {
        let lookup = async |name: &str| match name {
            "_etcd-client-ssl-a._tcp.example" => Ok(vec!["x:1".to_owned()]),
            "_etcd-client-a._tcp.example" | "_etcd-client-b._tcp.example" => Ok(vec!["y:2".to_owned()]),
            "_etcd-client-ssl-b._tcp.example" => Err("no answer".to_owned()),
            _ => Ok(Vec::new()),
        };
        let urls =
            async |suffix| urls(&lookup, "etcd-client", suffix, "example").await.map(|urls| urls.join(","));
        assert_eq!(urls("a").await, Ok("https://x:1,http://y:2".into()));
        assert_eq!(urls("b").await, Err("no answer".into()));
        assert!(urls("").await.is_err_and(|said| said.contains("nor _etcd-client._tcp.example has")));
    }
}
