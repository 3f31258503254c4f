//! Parsers for the values of settings. An error continues a message that has the setting and the value.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::client::Endpoint;
use crate::config::{AutoCompaction, duration};

/// Stores a value that was parsed.
pub(super) fn put<T>(place: &mut T, value: Result<T, String>) -> Result<(), String> {
    value.map(|value| *place = value)
}

/// Stores a value that was parsed, in a place that may be empty.
pub(super) fn some<T>(place: &mut Option<T>, value: Result<T, String>) -> Result<(), String> {
    put(place, value.map(Some))
}

pub(super) fn path(text: &str) -> Result<PathBuf, String> {
    if text.is_empty() { Err("the path is empty".into()) } else { Ok(text.into()) }
}

pub(super) fn name(text: &str) -> Result<String, String> {
    if text.is_empty() || text.len() > 253 || text.chars().any(|c| c.is_control() || c.is_whitespace()) {
        return Err("not a valid name; use 1 to 253 characters without spaces or control characters".into());
    }
    Ok(text.to_owned())
}

/// Parses an unsigned number. Helm and YAML write large ones with an exponent.
pub(super) fn number<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    /// Every integer up to this is exact in a float.
    const EXACT: f64 = (1_u64 << 53) as f64;
    let text = text.trim();
    let is_whole = |number: &f64| number.fract() == 0.0 && (0.0..=EXACT).contains(number);
    let number = text.parse().ok().or_else(|| text.parse().ok().filter(is_whole).map(|number| number as u64));
    number
        .and_then(|number| T::try_from(number).ok())
        .ok_or_else(|| format!("not a number from 0 to {}", u64::MAX >> (64 - 8 * size_of::<T>())))
}

pub(super) fn positive(text: &str) -> Result<u16, String> {
    number(text).ok().filter(|number| *number > 0).ok_or_else(|| "not a number from 1 to 65535".into())
}

/// Parses a number of bytes such as `1048576`, `1.5 MiB`, `2Gi` or `8GB`.
pub fn bytes<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    // A fraction without a unit is no number of bytes: its unit was forgotten.
    let has_unit = text.trim().ends_with(char::is_alphabetic);
    let with_unit = || text.trim().parse().ok().filter(|_| has_unit).map(|size: bytesize::ByteSize| size.0);
    let size = number(text).ok().or_else(with_unit);
    let size = size.ok_or("not a number of bytes; use a value such as 1048576, 64KiB, 1.5MiB or 8GB")?;
    // The parser saturates.
    T::try_from(size).ok().filter(|_| size < u64::MAX).ok_or_else(|| "too large".into())
}

/// Parses the quota. A negative value means none.
pub(super) fn quota(text: &str) -> Result<i64, String> {
    match text.trim().strip_prefix('-').map(number::<u64>) {
        Some(Ok(_)) => Ok(-1),
        _ => bytes(text),
    }
}

pub(super) fn boolean(text: &str) -> Result<bool, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "1" | "yes" | "on" => Ok(true),
        "false" | "f" | "0" | "no" | "off" => Ok(false),
        _ => Err("not a boolean; use true or false".into()),
    }
}

/// Returns the value for one of some words, in any case.
pub(super) fn choice<T: Copy>(text: &str, what: &str, choices: &[(&str, T)]) -> Result<T, String> {
    let found = choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(text.trim()));
    found.map(|(_, value)| *value).ok_or_else(|| {
        let words: Vec<&str> = choices.iter().map(|(word, _)| *word).collect();
        format!("not {what}; use {}", words.join(" or "))
    })
}

/// Parses a time, or `never`.
pub(super) fn time_or_never(text: &str) -> Result<Option<Duration>, String> {
    if text.trim().eq_ignore_ascii_case("never") { Ok(None) } else { duration::parse(text).map(Some) }
}

/// Parses an interval. Both 0 and `never` mean none.
pub(super) fn interval(text: &str) -> Result<Option<Duration>, String> {
    Ok(time_or_never(text)?.filter(|time| !time.is_zero()))
}

/// Parses the retention as etcd does: a plain number means revisions or hours. 0 disables automatic compaction.
pub(super) fn retention(by_revision: bool, text: &str) -> Result<Option<AutoCompaction>, String> {
    match number::<i64>(text) {
        Ok(0) => Ok(None),
        Ok(revisions) if by_revision => Ok(Some(AutoCompaction::Revision(revisions))),
        Ok(hours) => {
            Ok(Some(AutoCompaction::Periodic(Duration::from_secs(3_600_u64.saturating_mul(hours as u64)))))
        }
        Err(_) if by_revision => Err("not a number of revisions".into()),
        Err(_) if text.trim().parse::<f64>().is_ok() => {
            Err("not a whole number of hours; use a value such as 90m".into())
        }
        Err(_) => Ok(interval(text)?.map(AutoCompaction::Periodic)),
    }
}

/// Returns the items between commas.
pub fn list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

pub(super) fn address(text: &str) -> Result<SocketAddr, String> {
    let text = match text.trim().rsplit_once(':') {
        Some((host, port)) if host.eq_ignore_ascii_case("localhost") => format!("127.0.0.1:{port}"),
        Some(("", port)) => format!("0.0.0.0:{port}"),
        _ => text.trim().to_owned(),
    };
    text.parse().map_err(|_| {
        let advice = if text.contains("://") { " without a scheme" } else { "" };
        format!("not an address; use ip:port{advice}")
    })
}

pub(super) fn peers(text: &str) -> Result<Vec<String>, String> {
    let peers: Vec<String> = text.split(',').map(|peer| peer.trim().to_owned()).collect();
    for (index, peer) in peers.iter().enumerate() {
        let endpoint: Endpoint = peer.parse().map_err(|error| format!("{error}"))?;
        if endpoint.authority() != peer {
            return Err(format!("{peer:?} is not host:port"));
        }
        if peers.iter().take(index).any(|other| other == peer) {
            return Err(format!("{peer:?} is listed twice"));
        }
    }
    Ok(peers)
}

/// Parses a URL with a scheme.
pub(super) fn url(text: &str) -> Result<String, String> {
    match text.parse::<Endpoint>() {
        Ok(_) if text.contains("://") => Ok(text.to_owned()),
        Ok(_) => Err("not a URL; start it with http:// or https://".into()),
        Err(error) => Err(error.reason.into()),
    }
}

/// Parses a list of origins in the form that browsers send (`http://host:port`, port optional), or `*`.
pub(super) fn origins(text: &str) -> Result<Vec<String>, String> {
    let is_origin = |origin: &str| {
        let Ok(uri) = origin.parse::<http::Uri>() else { return false };
        uri.scheme().is_some() && uri.host().is_some() && uri.path() == "/" && !origin.ends_with('/')
    };
    match text.split(',').map(str::trim).find(|origin| *origin != "*" && !is_origin(origin)) {
        Some(wrong) => Err(format!("{wrong:?} is not an origin; use https://example.com, for example, or *")),
        None => Ok(list(text)),
    }
}

/// Returns a log filter with the usual names of levels. A word alone must be a level or a module: the log would take any
/// other for a module, and show nothing else.
pub fn log_filter(text: &str) -> Result<String, String> {
    const LEVELS: [&str; 12] =
        ["off", "error", "warn", "info", "debug", "trace", "0", "1", "2", "3", "4", "5"];
    const MODULES: [&str; 8] =
        ["setstone", "openraft", "h2", "hyper", "tonic", "sled", "hickory", "object_store"];
    let level = |word: &str| match word.trim().to_ascii_lowercase().as_str() {
        "warning" => Ok("warn".to_owned()),
        level if LEVELS.contains(&level) => Ok(level.to_owned()),
        _ => Err(format!("{word:?} is not a log level; use error, warn, info or debug")),
    };
    let directive = |part: &String| match part.rsplit_once('=') {
        Some((module, word)) => Ok(format!("{}={}", module.trim(), level(word)?)),
        None if part.contains("::") || part.starts_with("setstone_") || MODULES.contains(&part.as_str()) => {
            Ok(part.clone())
        }
        None => level(part),
    };
    Ok(list(text).iter().map(directive).collect::<Result<Vec<_>, String>>()?.join(","))
}
