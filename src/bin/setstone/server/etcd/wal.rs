//! Reads etcd's write-ahead log, to learn how far it reaches (etcd's `server/storage/wal`).
//!
//! A file is a sequence of frames: a length of 8 bytes, a record, and padding. Zeros follow the last frame. Each record has
//! the checksum of the data of all records so far.

use std::fs::File;
use std::io::{BufReader, Read, Seek as _, Take};
use std::path::Path;

use bytes::Bytes;
use prost::Message;
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use setstone_storage::etcd_files::MARKER;
use setstone_types::limits;

/// Maximum size of an entry in etcd's log that adds a founder, in bytes. It has a name and some URLs.
const ETCD_FOUNDER_BYTES: usize = 64 << 10;
/// Maximum size of a record in etcd's log, in bytes. A record holds one request, for which etcd advises at most 10 MiB. The
/// limit keeps a damaged length from taking all memory.
const ETCD_LOG_RECORD_BYTES: u64 = 256 << 20;
const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const STATE: i64 = 3;
/// The first record of a file. It continues the checksum of the file before.
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;

/// Type of an entry that changes the membership.
const MEMBERSHIP: i32 = 1;
/// Type of a change that adds a voter.
const ADD_VOTER: i32 = 0;

/// etcd's `walpb.Record`.
#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

/// Part of etcd's `raftpb.Entry`.
#[derive(Clone, PartialEq, Message)]
struct Entry {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

/// Part of etcd's `raftpb.ConfChange`.
#[derive(Clone, PartialEq, Message)]
struct Change {
    #[prost(int32, tag = "2")]
    kind: i32,
    /// The member, as JSON.
    #[prost(bytes = "bytes", tag = "4")]
    member: Bytes,
}

/// Part of etcd's `walpb.Snapshot`.
#[derive(Clone, PartialEq, Message)]
struct Snapshot {
    #[prost(uint64, tag = "1")]
    index: u64,
}

/// How far a log reaches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Reach {
    /// Highest index of an entry or a snapshot.
    pub last: u64,
    /// The same without the empty entries that new leaders write.
    pub last_change: u64,
    /// The voters that the first entries add, as JSON.
    pub founders: Vec<Bytes>,
}

/// Reads all files of the log in `directory`. Blocks.
///
/// # Errors
/// There is no file, or one is damaged. A torn end counts as damage, because what it held is not known.
pub(super) fn reach(directory: &Path) -> Result<Reach, String> {
    let listed = std::fs::read_dir(directory)
        .and_then(|all| all.map(|entry| Ok(entry?.path())).collect::<Result<_, _>>());
    let mut paths: Vec<std::path::PathBuf> =
        listed.map_err(|error| format!("{}: {error}", directory.display()))?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "wal"));
    // A restore may have been copied into a marked folder.
    paths.retain(|path| path.file_name() != Path::new(MARKER).file_name());
    if paths.is_empty() {
        return Err(format!("{} has no log file", directory.display()));
    }
    paths.sort();
    let mut scan = Scan::default();
    for path in paths {
        let file = open(&path).map_err(|error| error.to_string());
        let read = file.and_then(|(file, data_bytes)| scan.read(BufReader::new(file), data_bytes));
        read.map_err(|why| format!("{}: {why}", path.display()))?;
    }
    Ok(scan.reach)
}

/// Opens a file, and returns it with the start of its last hole. etcd allocates 64 MB, and may write little of them.
fn open(path: &Path) -> std::io::Result<(File, u64)> {
    let (mut file, mut end) = (File::open(path)?, 0);
    loop {
        match seek(&file, SeekFrom::Data(end)) {
            Ok(data) => end = seek(&file, SeekFrom::Hole(data))?,
            Err(Errno::NXIO) => break,
            Err(error) => return Err(error.into()),
        }
    }
    file.rewind()?;
    Ok((file, end))
}

#[derive(Default)]
struct Scan {
    reach: Reach,
    /// `None` before the first record.
    checksum: Option<u32>,
}

impl Scan {
    /// Reads a file in which only zeros follow the first `data_bytes`.
    fn read(&mut self, file: impl Read, data_bytes: u64) -> Result<(), String> {
        let mut file = file.take(u64::MAX);
        while let Some(record) = next_record(&mut file, data_bytes)? {
            let expected = match record.kind {
                // Older files may have been removed.
                CHECKSUM => self.checksum.unwrap_or(record.checksum),
                _ => setstone_types::crc::crc32c_append(self.checksum.unwrap_or(0), &record.data),
            };
            if record.checksum != expected {
                return Err("a record has a wrong checksum".into());
            }
            self.checksum = Some(expected);
            let (index, is_change) = match record.kind {
                ENTRY => {
                    let entry: Entry = decode(record.data)?;
                    self.note_founder(&entry)?;
                    (entry.index, !entry.data.is_empty())
                }
                SNAPSHOT => (decode::<Snapshot>(record.data)?.index, true),
                METADATA | STATE | CHECKSUM => continue,
                other => return Err(format!("a record has the unknown type {other}")),
            };
            self.reach.last = self.reach.last.max(index);
            if is_change {
                self.reach.last_change = self.reach.last_change.max(index);
            }
        }
        Ok(())
    }

    fn note_founder(&mut self, entry: &Entry) -> Result<(), String> {
        let founders = &mut self.reach.founders;
        if entry.kind == MEMBERSHIP
            && entry.index == founders.len() as u64 + 1
            && founders.len() < limits::PEERS
        {
            let change: Change = decode(entry.data.clone())?;
            if change.member.len() > ETCD_FOUNDER_BYTES {
                return Err(format!("a member is described in {} bytes", change.member.len()));
            }
            // Copied, because a slice would keep its whole record.
            founders.extend((change.kind == ADD_VOTER).then(|| Bytes::copy_from_slice(&change.member)));
        }
        Ok(())
    }
}

fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, String> {
    M::decode(bytes).map_err(|error| format!("a record is damaged: {error}"))
}

/// Reads `count` bytes, or all that are left.
fn take(file: &mut impl Read, count: u64) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    file.take(count).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    Ok(bytes)
}

/// Returns the next record; `None` if only zeros are left.
fn next_record(file: &mut Take<impl Read>, data_bytes: u64) -> Result<Option<Record>, String> {
    const TORN: &str = "it ends within a record";
    let head = take(file, 8)?;
    if head.iter().all(|byte| *byte == 0) {
        let position = u64::MAX - file.limit();
        file.set_limit(data_bytes.saturating_sub(position));
        return if is_blank(file)? { Ok(None) } else { Err("records follow a gap".into()) };
    }
    let head = u64::from_le_bytes(head.try_into().map_err(|_| TORN)?);
    // The highest bit announces padding, whose length is in the lowest bits of the same byte.
    let (length, padding) = (head & ((1 << 56) - 1), if head >> 63 == 1 { head >> 56 & 7 } else { 0 });
    if length > ETCD_LOG_RECORD_BYTES {
        return Err(format!("a record claims to have {length} bytes"));
    }
    let mut frame = take(file, length + padding)?;
    if (frame.len() as u64) < length + padding {
        return Err(TORN.into());
    }
    frame.truncate(length as usize);
    decode(frame.into()).map(Some)
}

/// Returns whether the rest of a file consists of zeros.
fn is_blank(file: &mut impl Read) -> Result<bool, String> {
    static ZEROS: [u8; 4096] = [0; 4096];
    loop {
        let piece = take(file, ZEROS.len() as u64)?;
        if piece.is_empty() || !ZEROS.starts_with(&piece) {
            return Ok(piece.is_empty());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a file that continues `checksum`, with entries of these indexes and data.
    fn file(checksum: &mut u32, entries: &[(u64, &'static str)]) -> Vec<u8> {
        let mut records = vec![Record { kind: CHECKSUM, checksum: *checksum, data: Bytes::new() }];
        for (index, data) in entries {
            let data = Entry { kind: 0, index: *index, data: (*data).into() }.encode_to_vec();
            *checksum = setstone_types::crc::crc32c_append(*checksum, &data);
            records.push(Record { kind: ENTRY, checksum: *checksum, data: data.into() });
        }
        let frame = |record: &Record| {
            let bytes = record.encode_to_vec();
            let padding = bytes.len().next_multiple_of(8) - bytes.len();
            let head = bytes.len() as u64 | if padding > 0 { (0x80 | padding as u64) << 56 } else { 0 };
            [&head.to_le_bytes()[..], &bytes, &vec![0; padding]].concat()
        };
        records.iter().flat_map(frame).collect()
    }

    fn reach_of(files: &[&[u8]]) -> Result<Reach, String> {
        let mut scan = Scan::default();
        files.iter().try_for_each(|file| scan.read(*file, u64::MAX)).map(|()| scan.reach)
    }

    #[test]
    fn a_log_reaches_to_its_last_entry_and_an_empty_entry_is_no_change() {
        let mut checksum = 77;
        let first = file(&mut checksum, &[(8, "put"), (9, "delete")]);
        let second = [file(&mut checksum, &[(10, "put"), (11, "")]), vec![0; 5_000]].concat();
        let third = file(&mut checksum, &[(12, "")]);
        assert_eq!(
            reach_of(&[&first, &second, &third]),
            Ok(Reach { last: 12, last_change: 10, founders: Vec::new() })
        );
        assert_eq!(reach_of(&[&first, &third]).unwrap_err(), "a record has a wrong checksum");
    }

    #[test]
    fn holes_are_skipped_only_after_the_last_data() {
        use std::os::unix::fs::FileExt as _;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("0.wal");
        let log = File::create(&path).unwrap();
        log.write_all_at(&file(&mut 0, &[(1, "put")]), 0).unwrap();
        // Reading that much would outlast the test's time.
        log.set_len(1 << 40).unwrap();
        assert_eq!(reach(folder.path()).unwrap().last, 1);
        log.write_all_at(b"x", 1 << 20).unwrap();
        assert!(reach(folder.path()).unwrap_err().ends_with("records follow a gap"));
    }

    #[test]
    fn a_founder_has_a_limit() {
        for (bytes, fits) in [(ETCD_FOUNDER_BYTES, true), (ETCD_FOUNDER_BYTES + 1, false)] {
            let data = Change { kind: ADD_VOTER, member: vec![b' '; bytes].into() }.encode_to_vec().into();
            assert_eq!(
                Scan::default().note_founder(&Entry { kind: MEMBERSHIP, index: 1, data }).is_ok(),
                fits
            );
        }
    }

    #[test]
    fn no_damage_makes_a_log_look_shorter() {
        let whole = file(&mut 0, &[(1, "put"), (2, "delete"), (3, "put")]);
        let sound = reach_of(&[&whole]).unwrap();
        for (at, bit) in (0..whole.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut damaged = whole.clone();
            damaged[at] ^= 1 << bit;
            // No checksum covers the type of a record.
            let is_type = at > 0 && whole[at - 1..=at] == [8, ENTRY as u8];
            assert!(
                is_type || reach_of(&[&damaged]).ok().is_none_or(|reach| reach == sound),
                "bit {bit} of byte {at}"
            );
        }
        assert_eq!(reach_of(&[&whole[..whole.len() - 1]]).unwrap_err(), "it ends within a record");
        assert_eq!(reach_of(&[&[&[0; 9_000], &whole[..]].concat()]).unwrap_err(), "records follow a gap");
    }
}
