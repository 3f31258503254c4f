//! The keys of a key file, and all calls to the crate `age`.
//!
//! No message quotes the file. Nor does one show an error of `age`: an unoptimized build reads their texts from the
//! crate's sources, and panics without them.

use std::io::{self, BufReader, Read, Write};
use std::sync::Arc;

use age::stream::StreamWriter;
use age::{DecryptError, Decryptor, Encryptor, Identity, Recipient, pq, x25519};
use parking_lot::Mutex;
use setstone_env::text;

use crate::limits;

/// Length of a classic public key. A post-quantum one has 2,000 characters, and is cut to this length.
const NAME_CHARACTERS: usize = 62;

struct Key {
    identity: Box<dyn Identity + Send + Sync>,
    recipient: Box<dyn Recipient + Send + Sync>,
    name: String,
    is_post_quantum: bool,
}

impl Key {
    fn parse(line: &str) -> Option<Self> {
        if let Ok(identity) = line.parse::<x25519::Identity>() {
            return Some(Self::new(identity.to_public(), identity));
        }
        let identity = line.parse::<pq::Identity>().ok()?;
        Some(Self { is_post_quantum: true, ..Self::new(identity.to_public(), identity) })
    }

    fn new(
        recipient: impl Recipient + ToString + Send + Sync + 'static,
        identity: impl Identity + Send + Sync + 'static,
    ) -> Self {
        let name = recipient.to_string().chars().take(NAME_CHARACTERS).collect();
        Self { identity: Box::new(identity), recipient: Box::new(recipient), name, is_post_quantum: false }
    }
}

/// Maximum number of keys that only decrypt: those of four full files.
const RETIRED_KEYS: usize = 4 * limits::BACKUP_KEYS;

/// One or more private keys.
pub struct Keys {
    used: Vec<Arc<Key>>,
    /// Keys that only decrypt, because they did not fit beside their successors. A leader needs them to continue a chain.
    retired: Vec<Arc<Key>>,
}

impl Keys {
    /// Parses what `age-keygen` writes, or several such files in a row.
    pub fn parse(file: &[u8]) -> Result<Self, String> {
        let text = text::decode(file).map_err(|error| error.to_string())?;
        let mut keys = Vec::<Key>::new();
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.split('#').next().unwrap_or_default();
            // Files that were joined have a byte order mark each.
            let line = line.trim_matches(|c: char| c.is_whitespace() || c == text::MARK);
            if line.is_empty() || line.starts_with("Public key:") {
                continue;
            }
            let key = Key::parse(line).ok_or_else(|| {
                let what =
                    if line.starts_with("age1") { "only a public key" } else { "no private key of age" };
                format!("line {number} is {what}; use the file that `age-keygen` writes")
            })?;
            if keys.iter().all(|known| known.name != key.name) {
                keys.push(key);
            }
            if keys.len() > limits::BACKUP_KEYS {
                return Err(format!("it has more than the limit of {} keys", limits::BACKUP_KEYS));
            }
        }
        if keys.is_empty() && text.contains("AGE-SECRET-KEY-") {
            Err("its key stands in a comment, probably because its line breaks are missing; put the key on a line of its own".into())
        } else if keys.is_empty() {
            Err("it has no key; create one with `age-keygen`".into())
        } else {
            Ok(Self { used: keys.into_iter().map(Arc::new).collect(), retired: Vec::new() })
        }
    }

    /// Returns these keys together with `newer` ones. If age or the limit does not allow that, these only decrypt.
    pub(super) fn with(&self, newer: &Self) -> Arc<Self> {
        let both = [&newer.used[..], &self.used].concat();
        let is_one_kind = both.array_windows().all(|[one, next]| one.is_post_quantum == next.is_post_quantum);
        if is_one_kind && both.len() <= limits::BACKUP_KEYS {
            Arc::new(Self { used: both, retired: self.retired.clone() })
        } else {
            let retired = self.used.iter().chain(&self.retired).take(RETIRED_KEYS).cloned().collect();
            Arc::new(Self { used: newer.used.clone(), retired })
        }
    }

    /// Returns the public keys to which files are encrypted.
    pub fn names(&self) -> Vec<String> {
        self.used.iter().map(|key| key.name.clone()).collect()
    }

    /// Begins a file that each of the keys decrypts.
    pub fn encrypt(&self) -> io::Result<Encrypting> {
        let recipients = self.used.iter().map(|key| &*key.recipient as &dyn Recipient);
        let encryptor = Encryptor::with_recipients(recipients).map_err(|_| {
            io::Error::other("age cannot encrypt to post-quantum and classic keys at once; use one kind")
        })?;
        let output = Output::default();
        Ok(Encrypting { writer: encryptor.wrap_output(output.clone())?, output })
    }

    /// Reads the header of a file, and returns its content; `None` if it is encrypted to none of the keys.
    pub fn decrypt(&self, file: impl Read + Send + 'static) -> io::Result<Option<Box<dyn Read + Send>>> {
        let keys = [&self.used[..], &self.retired].concat();
        Ok(open(file, &keys)?.map(|content| Box::new(content) as _))
    }

    /// Returns whether each of the named keys alone decrypts a file with this start.
    pub fn each_decrypts(&self, names: &[String], start: &[u8]) -> bool {
        let mut named = self.used.iter().filter(|key| names.contains(&key.name));
        named.all(|key| matches!(open(start, std::slice::from_ref(key)), Ok(Some(_))))
    }
}

fn open<R: Read>(file: R, keys: &[Arc<Key>]) -> io::Result<Option<impl Read + use<R>>> {
    let identities = keys.iter().map(|key| &*key.identity as &dyn Identity);
    match Decryptor::new_buffered(BufReader::new(file)).and_then(|header| header.decrypt(identities)) {
        Ok(content) => Ok(Some(content)),
        Err(DecryptError::NoMatchingKeys) => Ok(None),
        Err(_) => Err(io::Error::other("its age header was cut or changed")),
    }
}

/// A buffer that can be emptied while a [`StreamWriter`] owns it.
#[derive(Clone, Default)]
struct Output(Arc<Mutex<Vec<u8>>>);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A file that is being encrypted.
pub struct Encrypting {
    writer: StreamWriter<Output>,
    output: Output,
}

impl Encrypting {
    /// Adds content, and returns the next bytes of the file.
    pub(super) fn add(&mut self, content: &[u8]) -> io::Result<Vec<u8>> {
        self.writer.write_all(content)?;
        Ok(std::mem::take(&mut self.output.0.lock()))
    }

    /// Adds the last content, and returns the rest of the file.
    pub fn finish(mut self, content: &[u8]) -> io::Result<Vec<u8>> {
        self.writer.write_all(content)?;
        Ok(std::mem::take(&mut self.writer.finish()?.0.lock()))
    }
}
