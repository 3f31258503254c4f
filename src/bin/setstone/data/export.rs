//! `setstone export`: prints keys as JSON lines, which `setstone import` reads.
//!
//! It holds one page in memory. With etcd, the size of a page is estimated from the previous one, so a page can be
//! large if large values follow many small ones.

use std::io::{IsTerminal as _, Write};

use clap::Args;
use serde::ser::{Serialize, SerializeMap as _, Serializer};
use setstone::client::{Consistency, KeyValue, Range};
use setstone_backups::folder::At;

use super::prefix_read;
use super::reader::Reader;
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::inputs::times;
use crate::printing::output::counted;
use crate::printing::progress::Working;
use crate::printing::text::{Encoding, write_json};

/// Last line of an export that has failed. A pipe loses the exit code, but `import` refuses this line.
const INCOMPLETE: &str = r#"{"incomplete":"the export has failed"}"#;

/// Print the keys with a prefix as JSON lines, for `import`
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
The lines are sorted by key, and show one revision. Keys with a lease are skipped and counted. Bytes that are not
UTF-8 appear as hexadecimal digits, in key_hex or value_hex.

Examples:
  setstone export /app/ > app.jsonl
  setstone export '' --rev 4711        all keys, as they were then
  setstone export /app/ --at '1 hour ago'")]
pub(crate) struct Arguments {
    /// Start of the keys; '' selects all keys
    prefix: String,
    /// Revision to read at; 0 means the latest
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    rev: i64,
    /// Time to read at, such as 2026-01-31T06:00:00Z or '10 minutes ago'
    #[arg(long, value_name = "TIME", conflicts_with = "rev")]
    at: Option<At>,
    /// Read the prefix, and print all keys and values, as hexadecimal digits
    #[arg(long)]
    hex: bool,
}

/// The key and the value of a pair, as JSON.
struct Line<'a>(&'a KeyValue, Encoding);

impl Serialize for Line<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (Self(kv, encoding), mut object) = (self, serializer.serialize_map(None)?);
        encoding.write_json(&mut object, "key", &kv.key)?;
        encoding.write_json(&mut object, "value", &kv.value)?;
        object.end()
    }
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let result = export(arguments, global, out).await;
    if result.is_err() && !std::io::stdout().is_terminal() {
        // The output itself may be what has failed.
        let _ = writeln!(out, "{INCOMPLETE}");
    }
    writeln!(std::io::stderr(), "{}", result?)?;
    Ok(Exit::Ok)
}

/// Prints the lines, and returns the summary.
async fn export(arguments: &Arguments, global: &Global, out: &mut dyn Write) -> Result<String, Failure> {
    let encoding = Encoding::from_flag(arguments.hex);
    let mut range = prefix_read::range(&encoding.decode(&arguments.prefix)?, arguments.rev);
    let mut reader = Reader::new(global)?;
    if let Some(at) = arguments.at {
        range.revision = times::revision_at(&reader.client, at, Consistency::Linearizable).await?;
    }
    let working = Working::on("exporting the keys");
    let mut out = working.above(out);
    // A range without keys has no page that tells its revision. This read also finds out whether the cluster is a standby.
    let probe = Range { key: range.key.clone(), keys_only: true, ..Range::default() };
    let newest = reader.get(probe).await?.header.revision;
    if range.revision == 0 {
        range.revision = newest;
    }
    let (revision, mut exported, mut skipped) = (range.revision, 0, 0);
    let mut pages = reader.pages(range)?;
    while let Some(page) = pages.next().await {
        let mut lines = Vec::new();
        for kv in page.map_err(|error| prefix_read::failure(error, revision, exported))?.kvs {
            // Without its lease, an imported lock would never be released.
            if kv.lease != 0 {
                skipped += 1;
                continue;
            }
            write_json(&mut lines, &Line(&kv, encoding))?;
            lines.push(b'\n');
            exported += 1;
        }
        out.write_all(&lines)?;
        working.count("exporting the keys", exported);
    }
    out.flush()?;
    let leased = if skipped == 0 {
        String::new()
    } else {
        format!("; skipped {} with a lease", counted(skipped, "key"))
    };
    Ok(format!("Exported {} from revision {revision}{leased}", counted(exported, "key")))
}
