//! What `check perf` and `check datascale` do after they have deleted their keys.

use clap::Args;
use setstone::client::{Client, Compact, Connection, Consistency, Endpoint, Range};

use crate::Global;
use crate::exit::Failure;

/// Maintenance after a check.
#[derive(Args, Clone, Copy, Debug)]
pub(super) struct Tidying {
    /// Compact the history at the end
    #[arg(long)]
    auto_compact: bool,
    /// Defragment the stores at the end
    #[arg(long)]
    auto_defrag: bool,
}

impl Tidying {
    /// Compacts and defragments if the caller wants it.
    pub(super) async fn run(self, endpoints: &[Endpoint], global: &Global) -> Result<(), Failure> {
        if self.auto_compact {
            let client = global.client()?;
            let range = Range { key: "health".into(), count_only: true, ..Range::default() };
            let revision = client.get(range, Consistency::Linearizable).await?.header.revision;
            client.compact(Compact { revision, physical: true }).await?;
        }
        if self.auto_defrag {
            let options = global.options()?;
            for endpoint in endpoints {
                Connection::new(endpoint.clone(), &options).defragment().await?;
            }
        }
        Ok(())
    }
}
