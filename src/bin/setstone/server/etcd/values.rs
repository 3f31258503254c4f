//! Parsers for values in the format of Go's flag package. Pure.

use std::path::Path;

use setstone::config::{Config, duration};
use setstone::internal::settings::Draft;

use super::flags::{Flag, Kind};

/// Checks that a value is valid for its type.
pub(super) fn check(flag: &Flag, text: &str) -> Result<(), String> {
    if let Some(setting) = flag.setting {
        let mut trial = Draft::new(Config::on_disk(""));
        return if text.is_empty() { Ok(()) } else { setting.apply(&mut trial, text) };
    }
    match flag.kind {
        Kind::Text => Ok(()),
        Kind::Bool => boolean(text).map(drop),
        Kind::Number(most) => number(text, most).map(drop),
        Kind::Integer => integer(text).map(drop),
        Kind::Duration => duration::parse(text).map(drop),
        Kind::Urls => urls(text).map(drop),
        Kind::Choice(choices) if choices.contains(&text) => Ok(()),
        Kind::Level(choices) if choices.contains(&level(text).as_str()) => Ok(()),
        Kind::Choice(choices) | Kind::Level(choices) => Err(format!("must be one of {}", choices.join(", "))),
    }
}

/// Returns the log level that a name stands for. As in zap, case does not matter, `warning` is `warn`, and no
/// name is `info`.
pub(super) fn level(text: &str) -> String {
    match text.to_ascii_lowercase().as_str() {
        "" => "info",
        "warning" => "warn",
        // Errors above the level error end the process, which reports them.
        "dpanic" | "panic" | "fatal" => "error",
        level => return level.to_owned(),
    }
    .to_owned()
}

/// Parses a boolean.
pub(super) fn boolean(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err("parse error".into()),
    }
}

/// Parses an integer from 0 to `most`.
pub(super) fn number(text: &str, most: u64) -> Result<u64, String> {
    let number: u64 = text.parse().map_err(|_| "parse error".to_owned())?;
    if number > most { Err(format!("value out of range: {most} is the most")) } else { Ok(number) }
}

/// Parses an integer that may be negative.
fn integer(text: &str) -> Result<i64, String> {
    text.parse().map_err(|_| "parse error".into())
}

/// URL of a member.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Url {
    /// `http`, `https`, `unix` or `unixs`.
    pub scheme: String,
    /// Host name or IP address, without brackets, or the path of a Unix socket.
    pub host: String,
    /// The port; 0 for a Unix socket.
    pub port: u16,
}

impl Url {
    /// Returns whether the scheme stands for TLS.
    pub fn is_secure(&self) -> bool {
        matches!(self.scheme.as_str(), "https" | "unixs")
    }

    /// Returns the path of the Unix socket, if the URL is that of one.
    pub fn socket(&self) -> Option<&Path> {
        self.scheme.starts_with("unix").then(|| Path::new(&self.host))
    }

    /// Returns `host:port`, or the whole URL of a Unix socket, as the membership contains it.
    pub fn place(&self) -> String {
        if self.socket().is_some() {
            format!("{}://{}", self.scheme, self.host)
        } else if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

impl std::fmt::Display for Url {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.socket().is_some() {
            return f.write_str(&self.place());
        }
        write!(f, "{}://{}", self.scheme, self.place())
    }
}

/// Parses URLs that are separated by commas. Keeps the order and drops duplicates. An empty text means no
/// URLs.
pub(super) fn urls(text: &str) -> Result<Vec<Url>, String> {
    refuse_passwords(text)?;
    let mut urls = Vec::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let url = url(part)?;
        if !urls.contains(&url) {
            urls.push(url);
        }
    }
    Ok(urls)
}

/// Fails if a list of URLs has a password. Call it before the list is split, because the password may have a comma.
pub(super) fn refuse_passwords(text: &str) -> Result<(), String> {
    match setstone::internal::error::urls_without_passwords(text) {
        hidden if hidden != text && text.contains("http") => {
            Err(format!("URL must not contain a password: {hidden}"))
        }
        _ => Ok(()),
    }
}

fn url(text: &str) -> Result<Url, String> {
    let (scheme, place) = text.split_once(':').ok_or_else(|| scheme_error(text))?;
    let is_whole = place.starts_with("//");
    let place = place.strip_prefix("//").unwrap_or(place);
    match scheme {
        "unix" | "unixs" if place.is_empty() => return Err(format!("URL has no path of a socket: {text}")),
        "unix" | "unixs" => return Ok(Url { scheme: scheme.to_owned(), host: place.to_owned(), port: 0 }),
        "http" | "https" if is_whole => {}
        _ => return Err(scheme_error(text)),
    }
    if place.contains('/') {
        return Err(format!("URL must not contain a path: {text}"));
    }
    let form = || format!("URL address does not have the form \"host:port\": {text}");
    let (host, port) = place.rsplit_once(':').ok_or_else(form)?;
    let port = port.parse().map_err(|_| form())?;
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']').ok_or_else(form)?,
        None if host.contains(':') || host.contains(' ') => return Err(form()),
        None => host,
    };
    Ok(Url { scheme: scheme.to_owned(), host: host.to_ascii_lowercase(), port })
}

fn scheme_error(text: &str) -> String {
    format!("URL scheme must be http, https, unix, or unixs: {text}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_etcd_reads_them() {
        let read = |text| urls(text).map(|urls| urls.iter().map(ToString::to_string).collect::<Vec<_>>());
        assert_eq!(read(""), Ok(vec![]));
        assert_eq!(
            read("http://B:1,http://a:2,http://b:1"),
            Ok(vec!["http://b:1".into(), "http://a:2".into()])
        );
        assert_eq!(read("https://[::1]:2379"), Ok(vec!["https://[::1]:2379".into()]));
        assert_eq!(
            read("unix:///run/etcd.sock,unixs://client.sock:1,unix:/a"),
            Ok(vec!["unix:///run/etcd.sock".into(), "unixs://client.sock:1".into(), "unix:///a".into()])
        );
        for (text, words) in [
            ("127.0.0.1:2379", "scheme must be"),
            ("ftp://a:1", "scheme must be"),
            ("http://a", "host:port"),
            ("http://a:x", "host:port"),
            ("http://a:1/", "path"),
            ("unix://", "no path"),
        ] {
            assert!(urls(text).is_err_and(|said| said.contains(words)), "{text}");
        }
    }
}
