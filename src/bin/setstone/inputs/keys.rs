//! Arguments that select keys.

use bytes::Bytes;
use setstone::client::prefix_end;

use crate::exit::Failure;
use crate::printing::text::Encoding;

// Not a doc comment, because clap would use it as the description of the command that contains these
// arguments.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Keys {
    /// Key, first key of a range, or prefix. May be empty with --prefix or --from-key
    pub key: String,
    /// End of the range: the first key after it
    #[arg(conflicts_with_all = ["prefix", "from_key"])]
    pub range_end: Option<String>,
    /// Select all keys that start with KEY
    #[arg(long, conflicts_with = "from_key")]
    pub prefix: bool,
    /// Select all keys from KEY on
    #[arg(long)]
    pub from_key: bool,
}

impl Keys {
    /// Returns whether the arguments select one key, not a range.
    pub(crate) fn is_single(&self) -> bool {
        self.range_end.is_none() && !self.prefix && !self.from_key
    }

    /// Returns the first key and the end of the range, as etcd's API encodes them. In a range, an empty key
    /// stands for the lowest key.
    pub(crate) fn span(&self, encoding: Encoding) -> Result<(Bytes, Bytes), Failure> {
        let zero = Bytes::from_static(b"\0");
        let key = encoding.decode(&self.key)?;
        if key.is_empty() && !self.prefix && !self.from_key {
            return Err(Failure::usage("the key is empty; an empty key needs --prefix or --from-key"));
        }
        let end = match &self.range_end {
            Some(end) => encoding.decode(end)?,
            None if self.prefix => prefix_end(&key),
            None if self.from_key => zero.clone(),
            None => Bytes::new(),
        };
        Ok((if key.is_empty() { zero } else { key }, end))
    }
}
