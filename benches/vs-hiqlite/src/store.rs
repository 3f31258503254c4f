//! The two systems, and redb, behind one interface.

use std::net::SocketAddr;
use std::path::Path;

use hiqlite::{LogSync, NodeConfig, Param, Row};
use redb::{Durability, ReadableDatabase as _, ReadableTable as _, TableDefinition};
use setstone::client::{Client, Consistency, Embedded, Range, View};

use crate::protocol::{Alone, Start, System, Variant};
use crate::{MEMBERS, Result};

/// Without a rowid, a write changes one B-tree instead of two.
const CREATE: &str = "CREATE TABLE kv (key TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID";
// hiqlite prepares each statement once for each connection.
const PUT: &str = "INSERT OR REPLACE INTO kv (key, value) VALUES ($1, $2)";
const GET: &str = "SELECT value FROM kv WHERE key = $1";

const TABLE: TableDefinition<&str, &[u8]> = TableDefinition::new("kv");
const NO_MEMBERS: &str = "redb has no members";

pub enum Store {
    Hiqlite(hiqlite::Client),
    Setstone { client: Embedded, node: setstone::Node, reads: Consistency },
    Redb(redb::Database),
}

struct Value(Vec<u8>);

impl From<&mut Row<'_>> for Value {
    fn from(row: &mut Row<'_>) -> Self {
        Self(row.get("value"))
    }
}

impl Store {
    pub async fn start(start: &Start) -> Result<Self> {
        match start.system {
            System::Hiqlite => Ok(Self::Hiqlite(hiqlite::start_node(hiqlite_config(start)).await?)),
            System::Setstone => {
                let builder =
                    setstone::Node::builder().peers(start.ordinal, &start.peers).data_dir(&start.directory);
                Self::setstone(builder, start.variant, Consistency::Serializable).await
            }
        }
    }

    pub async fn alone(alone: Alone, directory: &Path, variant: Variant) -> Result<Self> {
        match alone {
            Alone::Redb => Ok(Self::Redb(redb::Database::create(directory.join("kv.redb"))?)),
            Alone::Setstone => {
                let builder = setstone::Node::builder().data_dir(directory);
                Self::setstone(builder, variant, Consistency::Linearizable).await
            }
        }
    }

    async fn setstone(builder: setstone::Builder, variant: Variant, reads: Consistency) -> Result<Self> {
        let builder = if variant.caller_runtime { builder.on_caller_runtime() } else { builder };
        let node = builder.start().await?;
        Ok(Self::Setstone { client: node.client(), node, reads })
    }

    /// Ends the background work of a store without peers, before its directory is removed.
    pub async fn close(&self) {
        if let Self::Setstone { node, .. } = self {
            node.shutdown().await;
        }
    }

    /// Succeeds if this member serves and all members vote.
    pub async fn check_formed(&self) -> Result<()> {
        let voters = match self {
            Self::Hiqlite(client) => {
                client.is_healthy_db().await?;
                client.metrics_db().await?.membership_config.voter_ids().count()
            }
            Self::Setstone { client, node, .. } => {
                node.ready(tokio::time::Instant::now() + crate::POLL_INTERVAL).await?;
                client.members().await?.value.iter().filter(|member| !member.is_learner).count()
            }
            Self::Redb(_) => return Err(NO_MEMBERS.into()),
        };
        if voters == usize::from(MEMBERS) { Ok(()) } else { Err(format!("{voters} members vote").into()) }
    }

    pub async fn is_leader(&self) -> Result<bool> {
        Ok(match self {
            Self::Hiqlite(client) => client.metrics_db().await?.state.is_leader(),
            Self::Setstone { client, .. } => {
                let status = client.status().await?;
                status.value.leader == Some(status.header.member)
            }
            Self::Redb(_) => return Err(NO_MEMBERS.into()),
        })
    }

    pub async fn create_schema(&self) -> Result<()> {
        if let Self::Hiqlite(client) = self {
            client.execute(CREATE, Vec::new()).await?;
        }
        Ok(())
    }

    pub async fn put(&self, key: &str, value: &[u8]) -> Result<()> {
        match self {
            Self::Hiqlite(client) => {
                client.execute(PUT, vec![Param::from(key), Param::from(value)]).await?;
            }
            Self::Setstone { client, .. } => {
                setstone::client::Kv::put(client, key, value).await?;
            }
            Self::Redb(database) => {
                // Only its reads are measured.
                let mut transaction = database.begin_write()?;
                transaction.set_durability(Durability::None)?;
                transaction.open_table(TABLE)?.insert(key, value)?;
                transaction.commit()?;
            }
        }
        Ok(())
    }

    /// Reads a key from this member's state, and returns the length of its value.
    pub async fn get_local(&self, key: &str) -> Result<Option<usize>> {
        Ok(match self {
            Self::Hiqlite(client) => {
                let found: Option<Value> = client.query_map_optional(GET, vec![Param::from(key)]).await?;
                found.map(|value| value.0.len())
            }
            Self::Setstone { client, reads, .. } => {
                let range = Range { key: key.to_owned().into(), ..Range::default() };
                let found = client.get(range, *reads).await?;
                found.value.kvs.first().map(|pair| pair.value.len())
            }
            Self::Redb(database) => {
                let table = database.begin_read()?.open_table(TABLE)?;
                table.get(key)?.map(|value| value.value().len())
            }
        })
    }

    pub async fn view(&self, prefix: &str) -> Result<View<String>> {
        let Self::Setstone { client, .. } = self else { return Err("only Setstone has views".into()) };
        let view = setstone::client::Kv::typed::<String>(client).view(prefix);
        view.ready().await?;
        Ok(view)
    }
}

/// Returns hiqlite's defaults, except for addresses and syncs.
fn hiqlite_config(start: &Start) -> NodeConfig {
    let node = |(id, (raft, api)): (u64, (&SocketAddr, &SocketAddr))| hiqlite::Node {
        id,
        addr_raft: raft.to_string(),
        addr_api: api.to_string(),
    };
    let defaults = NodeConfig::default();
    NodeConfig {
        node_id: u64::from(start.ordinal) + 1,
        nodes: (1..).zip(start.peers.iter().zip(&start.apis)).map(node).collect(),
        listen_addr_api: "127.0.0.1".into(),
        listen_addr_raft: "127.0.0.1".into(),
        data_dir: start.directory.to_string_lossy().into_owned().into(),
        secret_raft: "only for the benchmark".into(),
        secret_api: "only for the benchmark".into(),
        // With `Immediate`, the writer in hiqlite-wal calls `msync(MS_SYNC)` before it reports an append to
        // openraft. The other modes report first.
        wal_sync: if start.variant.hiqlite_default_sync {
            defaults.wal_sync.clone()
        } else {
            LogSync::Immediate
        },
        ..defaults
    }
}
