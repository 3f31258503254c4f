//! `setstone put`: writes a key.

use std::io::{IsTerminal, Read, Write};

use bytes::Bytes;
use clap::Args;
use serde_json::json;
use setstone::client::{Answer, Client, KeyValue};
use setstone_mvcc::command::Put;
use setstone_types::limits::REQUEST_BYTES_MAX;

use super::lease;
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output::{self, header_json};
use crate::printing::pairs::{pair_json, print_pairs};
use crate::printing::text::{Encoding, from_hex};
use crate::printing::write_out::answers;

/// Write a key
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone put color blue
  setstone put config - < config.yaml           reads the value from standard input
  setstone put --prev-kv color green            also prints the previous value
  setstone put --ttl 10m session alice          the key is deleted after ten minutes
  setstone put --hex 00ff cafe
  setstone put -- offset -5                     a value that starts with a dash

Exits with 4 if the write was sent but no response came: the key may or may not have been written.")]
pub(crate) struct Arguments {
    /// Key to write
    pub key: String,
    /// Value to write, or `-` to read it from standard input
    #[arg(conflicts_with = "ignore_value")]
    pub value: Option<String>,
    /// Print the previous key and value
    #[arg(long)]
    pub prev_kv: bool,
    /// Attach the key to this lease (hexadecimal id)
    #[arg(long, value_name = "ID", value_parser = lease::parse, default_value = "0")]
    pub lease: i64,
    /// Attach the key to a new lease with this time to live: seconds, or a time such as 10m. The cluster raises a value
    /// below its minimum
    #[arg(long, value_name = "TTL", value_parser = lease::positive_seconds, conflicts_with_all = ["lease", "ignore_lease"])]
    pub ttl: Option<u64>,
    /// Keep the current value of the key
    #[arg(long)]
    pub ignore_value: bool,
    /// Keep the current lease of the key
    #[arg(long, conflicts_with = "lease")]
    pub ignore_lease: bool,
    /// Read and print keys and values as hexadecimal digits
    #[arg(long)]
    pub hex: bool,
}

const NO_VALUE: &str = "the value is missing; add it, or `-` to read it from standard input";

impl Arguments {
    /// Returns the request for these arguments, with `value` as the value.
    pub fn request(&self, value: Bytes) -> Result<Put, Failure> {
        let key = Encoding::from_flag(self.hex).decode(&self.key)?;
        if key.is_empty() {
            return Err(Failure::usage("the key is empty"));
        }
        Ok(Put {
            key,
            value,
            lease: self.lease,
            prev_kv: self.prev_kv,
            ignore_value: self.ignore_value,
            ignore_lease: self.ignore_lease,
        })
    }

    /// Returns the value argument as bytes.
    pub fn literal_value(&self) -> Result<Bytes, Failure> {
        match &self.value {
            None if !self.ignore_value => Err(Failure::usage("the value is missing")),
            value => Encoding::from_flag(self.hex).decode(value.as_deref().unwrap_or_default()),
        }
    }

    fn value(&self, input: &mut dyn Read, is_terminal: bool) -> Result<Bytes, Failure> {
        match self.value.as_deref() {
            Some("-") => self.read(input),
            // As in etcdctl. Nothing at all is more likely a mistake than an empty value.
            None if !self.ignore_value => {
                let value = if is_terminal { Bytes::new() } else { self.read(input)? };
                if value.is_empty() { Err(Failure::usage(NO_VALUE)) } else { Ok(value) }
            }
            _ => self.literal_value(),
        }
    }

    fn read(&self, input: &mut dyn Read) -> Result<Bytes, Failure> {
        let most = if self.hex { 2 * REQUEST_BYTES_MAX + 2 } else { REQUEST_BYTES_MAX };
        let mut value = Vec::new();
        input.take(most as u64 + 1).read_to_end(&mut value)?;
        if value.len() > most {
            return Err(Failure::usage(format!(
                "the value is too large; a request has at most {REQUEST_BYTES_MAX} bytes"
            )));
        }
        if !self.hex {
            return Ok(value.into());
        }
        setstone_env::text::decode(&value)
            .ok()
            .and_then(|digits| from_hex(digits.trim_ascii()))
            .map(Bytes::from)
            .ok_or_else(|| Failure::usage("standard input must consist of pairs of hexadecimal digits"))
    }
}

pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let input = std::io::stdin();
    let value = arguments.value(&mut input.lock(), input.is_terminal())?;
    let (put, client) = (arguments.request(value)?, global.client()?);
    let (answer, granted) = match arguments.ttl {
        Some(ttl) => put_with_lease(&client, put, ttl).await.map(|(answer, lease)| (answer, Some(lease)))?,
        None => (client.put(put).await?, None),
    };
    if let Some(format) = global.etcdctl_format() {
        answers::put(&answer.header, answer.value.as_ref(), arguments.hex).print(format, out)?;
        return Ok(Exit::Ok);
    }
    print(&answer, granted, &arguments, global.json, out)?;
    Ok(Exit::Ok)
}

/// Writes a key with a new lease of `ttl` seconds. Also returns the lease.
async fn put_with_lease(
    client: &impl Client,
    put: Put,
    ttl: u64,
) -> Result<(Answer<Option<KeyValue>>, i64), Failure> {
    let granted = client.grant(0, i64::try_from(ttl).unwrap_or(i64::MAX)).await;
    // Whatever has become of the grant, the outcome of the write is known.
    let not_written =
        |error| format!("the key was not written, because it got no lease: {}", Failure::from(error));
    let lease = granted.map_err(|error| Failure::new(Exit::Failed, not_written(error)))?.value.id;
    let error = match client.put(Put { lease, ..put }).await {
        Ok(answer) => return Ok((answer, lease)),
        Err(error) => error,
    };
    // After an unknown outcome, a revocation could delete the key, and with it the value that the put has replaced.
    let is_revoked = !error.is_outcome_unknown() && client.revoke(lease).await.is_ok();
    let failure = Failure::from(error);
    if is_revoked {
        return Err(failure);
    }
    Err(Failure::new(
        failure.exit,
        format!("{failure}\nThe new lease {} expires by itself.", lease::name(lease)),
    ))
}

/// Prints the answer. `granted` is the lease of `--ttl`.
pub(crate) fn print(
    answer: &Answer<Option<KeyValue>>,
    granted: Option<i64>,
    arguments: &Arguments,
    as_json: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let encoding = Encoding::from_flag(arguments.hex);
    if as_json {
        let mut document = json!({ "header": header_json(&answer.header) });
        if let (Some(kv), Some(object)) = (&answer.value, document.as_object_mut()) {
            object.insert("prev_kv".into(), json!(pair_json(kv, encoding, true)));
        }
        if let (Some(lease), Some(object)) = (granted, document.as_object_mut()) {
            object.insert("lease".into(), lease::name(lease).into());
        }
        return output::print_json(out, &document);
    }
    let with_lease = granted.map_or_default(|lease| format!(" with lease {}", lease::name(lease)));
    writeln!(out, "written at revision {}{with_lease}", answer.header.revision)?;
    if let Some(kv) = &answer.value {
        writeln!(out, "before:")?;
        print_pairs(out, std::slice::from_ref(kv), encoding, true)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn with_value(value: &str, hex: bool) -> Arguments {
        Arguments {
            key: "k".into(),
            value: Some(value.into()),
            prev_kv: false,
            lease: 0,
            ttl: None,
            ignore_value: false,
            ignore_lease: false,
            hex,
        }
    }

    #[test]
    fn a_dash_reads_standard_input_as_it_is() {
        let mut input: &[u8] = b"two\nlines\n\xff";
        assert_eq!(with_value("-", false).value(&mut input, false).unwrap(), &b"two\nlines\n\xff"[..]);
        let mut input: &[u8] = b"61FF\n";
        assert_eq!(with_value("-", true).value(&mut input, false).unwrap(), &b"a\xff"[..]);
        let mut input: &[u8] = b"unused";
        assert_eq!(with_value("x", false).value(&mut input, false).unwrap(), "x");
        assert_eq!(input.len(), 6);
    }

    #[test]
    fn a_missing_value_comes_from_a_pipe_but_not_from_a_terminal_or_from_nothing() {
        let missing = Arguments { value: None, ..with_value("", false) };
        assert_eq!(missing.value(&mut &b"piped"[..], false).unwrap(), "piped");
        for (input, is_terminal) in [(&b"typed"[..], true), (b"", false)] {
            assert_eq!(missing.value(&mut &*input, is_terminal).unwrap_err().exit, Exit::Usage);
        }
        assert_eq!(
            with_value("-", false).value(&mut &b""[..], false).unwrap(),
            "",
            "an empty file is a value"
        );
        let ignored = Arguments { ignore_value: true, ..missing };
        assert_eq!(ignored.value(&mut &b"unused"[..], false).unwrap(), "");
    }

    #[test]
    fn too_much_input_is_refused_and_not_read_to_its_end() {
        let mut endless = std::io::repeat(b'a');
        let failure = with_value("-", false).value(&mut endless, false).unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        let just_fits = vec![b'a'; REQUEST_BYTES_MAX];
        let value = with_value("-", false).value(&mut just_fits.as_slice(), false);
        assert_eq!(value.unwrap().len(), REQUEST_BYTES_MAX);
    }

    #[test]
    fn leases_are_hexadecimal_as_etcdctl_prints_them() {
        assert_eq!(lease::parse("694d77aa9e38260f"), Ok(0x694d_77aa_9e38_260f));
        assert_eq!(lease::parse("ffffffffffffffff"), Ok(-1));
        assert!(lease::parse("x").is_err());
        assert!(lease::parse("10000000000000000").is_err());
    }
}
