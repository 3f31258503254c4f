//! `check datascale`: measures how much memory a member needs for the loads of etcdctl.

use std::io::Write;
use std::sync::Arc;

use clap::{Args, ValueEnum};
use setstone::client::{Client, Connection, Consistency, Endpoint, Options, Range, prefix_end};
use setstone_client::internal;

use super::tidying::Tidying;
use crate::bench::{Operation, Plan, measure_and};
use crate::exit::{Exit, Failure};
use crate::{Global, wait};

/// Size of a key without the prefix, and of a value.
const SIZE: usize = 512;

/// Write many keys, and show how much memory a member needs for them
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Example:
  setstone check datascale --load m

Reads the memory from the metrics of the first endpoint, before the load and after it.")]
pub(crate) struct Arguments {
    /// Size of the load
    #[arg(long, value_enum, ignore_case = true, default_value_t = Load::Small)]
    load: Load,
    /// Prefix of the keys that the test writes, and deletes at the end
    #[arg(long, value_name = "PREFIX", default_value = "/etcdctl-check-datascale/")]
    prefix: String,
    #[command(flatten)]
    tidying: Tidying,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Load {
    /// 10,000 keys
    #[value(alias = "s")]
    Small,
    /// 100,000 keys
    #[value(alias = "m")]
    Medium,
    /// 1,000,000 keys
    #[value(alias = "l")]
    Large,
    /// 3,000,000 keys
    #[value(name = "xlarge", alias = "xl")]
    XLarge,
}

impl Load {
    /// Returns the number of keys, and that of clients.
    fn size(self) -> (u64, u32) {
        match self {
            Self::Small => (10_000, 50),
            Self::Medium => (100_000, 200),
            Self::Large => (1_000_000, 500),
            Self::XLarge => (3_000_000, 1_000),
        }
    }
}

/// Runs the command.
pub(crate) fn run(arguments: &Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let (keys, clients) = arguments.load.size();
    let plan = Plan {
        clients,
        duration: None,
        total: Some(keys),
        key_space: keys,
        sequential: true,
        key_prefix: arguments.prefix.clone(),
        key_size: arguments.prefix.len() + SIZE,
        value_size: SIZE,
        ..Plan::of(Operation::Put)
    };
    let endpoints = global.endpoint_list()?;
    let options = global.options()?;
    let before = wait(async {
        refuse_keys(&arguments.prefix, global).await?;
        memory(&endpoints, &options).await
    })?;
    writeln!(
        out,
        "Start data scale check for work load [{keys} key-value pairs, {} bytes per key-value, {clients} concurrent clients].",
        2 * SIZE
    )?;
    out.flush()?;
    let (measured, after) = measure_and(&Arc::new(plan), &endpoints, &options, memory(&endpoints, &options))?;
    wait(arguments.tidying.run(&endpoints, global))?;
    if measured.errors.total() > 0 || measured.done < keys {
        writeln!(out, "FAIL: too many errors")?;
        for (text, count) in measured.errors.iter() {
            writeln!(out, "FAIL: ERROR({text}) -> {count}")?;
        }
        return Ok(Exit::Failed);
    }
    let used = (after? - before) / f64::from(1 << 20);
    writeln!(out, "PASS: Approximate system memory used : {used:.2} MB.")?;
    Ok(Exit::Ok)
}

/// Fails if there are keys with the prefix, as etcdctl does. The check could overwrite them, and then deletes them.
async fn refuse_keys(prefix: &str, global: &Global) -> Result<(), Failure> {
    let (key, range_end) = (prefix.to_owned().into(), prefix_end(prefix.as_bytes()));
    let range = Range { key, range_end, limit: 1, keys_only: true, ..Range::default() };
    if global.client()?.get(range, Consistency::Linearizable).await?.value.kvs.is_empty() {
        return Ok(());
    }
    let text =
        format!("prefix {prefix:?} has keys; delete them with `del --prefix`, or use another --prefix");
    Err(Failure::new(Exit::Failed, text))
}

/// Returns the resident memory of the first member, in bytes.
async fn memory(endpoints: &[Endpoint], options: &Options) -> Result<f64, Failure> {
    let first = endpoints.first().ok_or_else(|| Failure::usage("--endpoints is empty"))?;
    let metrics = internal::metrics(&Connection::new(first.clone(), options), options.timeout).await?;
    resident(&metrics).ok_or_else(|| {
        let text = format!("the metrics of {first} lack process_resident_memory_bytes");
        Failure::new(Exit::Failed, text)
    })
}

/// Reads the resident memory from metrics in Prometheus' text format.
fn resident(metrics: &str) -> Option<f64> {
    metrics.lines().find_map(|line| line.strip_prefix("process_resident_memory_bytes ")?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use super::resident;

    #[test]
    fn the_memory_is_read_from_the_metrics_of_etcd_too() {
        let metrics =
            "# TYPE process_resident_memory_bytes gauge\nprocess_resident_memory_bytes 2.6271744e+07\nx 1\n";
        assert_eq!(resident(metrics), Some(26_271_744.0));
        assert_eq!(resident("x 1\n"), None);
    }
}
