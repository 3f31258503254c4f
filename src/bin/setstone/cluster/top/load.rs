//! `setstone top --by`: who loads the cluster. Each member counts its own calls, and the command adds them up.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::Write;

use bytes::Bytes;
use futures::future::join_all;
use serde_json::{Map, Value, json};
use setstone::client::Connection;
use setstone_client::internal;
use setstone_proto::sharing::{LoadRequest, LoadResponse, LoadRow, load_request};
use setstone_types::limits;

use crate::advice;
use crate::exit::{Exit, Failure};
use crate::printing::output;
use crate::printing::text::Encoding;

/// Number of rows that a table shows of a period.
const SHOWN_ROWS: usize = 10;

/// What the calls are grouped by.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum By {
    /// The user, or without authentication the name in the certificate
    User,
    /// The address of the client
    Client,
    /// The first two segments of the first key
    Prefix,
}

/// Calls, bytes in, bytes out, microseconds and granted leases.
type Load = [u64; 5];

/// The load of all members in one period.
#[derive(Default)]
struct Period {
    rows: BTreeMap<Bytes, Load>,
    others: Load,
}

fn add(sum: &mut Load, load: Load) {
    sum.iter_mut().zip(load).for_each(|(sum, number)| *sum = sum.saturating_add(number));
}

fn load_of(row: &LoadRow) -> Load {
    [row.calls, row.bytes_in, row.bytes_out, row.micros, row.grants]
}

impl Period {
    /// Returns the heaviest rows, and the sum of all others.
    fn heaviest(&self, count: usize) -> (Vec<(&Bytes, Load)>, Load) {
        let mut rows: Vec<_> = self.rows.iter().map(|(name, load)| (name, *load)).collect();
        rows.sort_by_key(|(_, [calls, bytes_in, bytes_out, ..])| {
            Reverse(
                u128::from(*calls) * u128::from(limits::LOAD_BYTES_PER_CALL)
                    + u128::from(*bytes_in)
                    + u128::from(*bytes_out),
            )
        });
        let mut others = self.others;
        rows.drain(count.min(rows.len())..).for_each(|(_, load)| add(&mut others, load));
        (rows, others)
    }
}

/// Prints the load of these members, each given with its name. Fails if one does not answer, because the sums lack its calls.
pub(super) async fn run(
    members: &[(String, Connection)],
    by: By,
    is_json: bool,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let (grouping, title) = match by {
        By::User => (load_request::By::User, "USER"),
        By::Client => (load_request::By::Client, "CLIENT"),
        By::Prefix => (load_request::By::Prefix, "PREFIX"),
    };
    let (path, request) = ("/setstone.sharing.v1.Sharing/Load", LoadRequest { by: grouping.into() });
    let answers =
        join_all(members.iter().map(|(_, member)| internal::ask_member(member, path, request))).await;
    let (mut periods, mut missing) = (BTreeMap::<u64, Period>::new(), Vec::new());
    for ((name, _), answer) in members.iter().zip(answers) {
        match answer {
            Ok(LoadResponse { periods: of_member, .. }) => {
                for period in of_member {
                    let sum = periods.entry(period.seconds).or_default();
                    period
                        .rows
                        .iter()
                        .for_each(|row| add(sum.rows.entry(row.name.clone()).or_default(), load_of(row)));
                    period.others.iter().for_each(|row| add(&mut sum.others, load_of(row)));
                }
            }
            Err(error) => missing.push(format!("{name}: {}", advice::explain(&error))),
        }
    }
    if is_json {
        let periods: Vec<_> = periods.iter().map(|(seconds, period)| document(*seconds, period)).collect();
        output::print_json(out, &json!({ "periods": periods, "missing": missing }))?;
    } else {
        for (place, (seconds, period)) in periods.iter().enumerate() {
            let minutes = output::counted(i64::try_from(seconds / 60).unwrap_or(0), "minute");
            writeln!(out, "{}Last {minutes}:", if place > 0 { "\n" } else { "" })?;
            output::print_table(out, &table(period, title))?;
        }
    }
    match missing.first() {
        None => Ok(Exit::Ok),
        Some(first) if periods.is_empty() => Err(Failure::new(Exit::Failed, first)),
        Some(_) => Err(Failure::new(
            Exit::Failed,
            format!("the sums lack the calls of {}", missing.join(", and of ")),
        )),
    }
}

fn table(period: &Period, title: &str) -> comfy_table::Table {
    let mut table = output::table(&["CALLS", "IN", "OUT", "TIME", "GRANTS", title]);
    let (rows, others) = period.heaviest(SHOWN_ROWS);
    let name = |name: &Bytes| if name.is_empty() { "(none)".into() } else { Encoding::Text.show(name) };
    let others = (others != Load::default()).then(|| ("(others)".into(), others));
    for (name, [calls, bytes_in, bytes_out, micros, grants]) in
        rows.into_iter().map(|(of, load)| (name(of), load)).chain(others)
    {
        let time = format!("{:.1} s", micros as f64 / 1e6);
        table.add_row([
            calls.to_string(),
            output::size(bytes_in),
            output::size(bytes_out),
            time,
            grants.to_string(),
            name,
        ]);
    }
    output::right_align(&mut table, &[0, 1, 2, 3, 4]);
    table
}

fn document(seconds: u64, period: &Period) -> Value {
    let fields = |[calls, bytes_in, bytes_out, micros, grants]: Load| -> Map<String, Value> {
        let values =
            [calls.into(), bytes_in.into(), bytes_out.into(), (micros as f64 / 1e6).into(), grants.into()];
        ["calls", "bytes_in", "bytes_out", "seconds", "grants"]
            .map(String::from)
            .into_iter()
            .zip(values)
            .collect()
    };
    let row = |(name, load): (&Bytes, Load)| {
        let mut object = fields(load);
        Encoding::Text.put_json(&mut object, "name", name);
        object
    };
    let (rows, others) = period.heaviest(usize::MAX);
    json!({ "seconds": seconds, "rows": rows.into_iter().map(row).collect::<Vec<_>>(), "others": fields(others) })
}
