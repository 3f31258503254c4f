//! A snapshot of the store in this process.

use bytes::Bytes;
use setstone_client::internal::{SnapshotPieces, embedded_snapshot};

use crate::client::{Short, Snapshot};
use crate::raft::backup::Backup;

/// Returns a backup as the snapshot that clients read.
pub(super) fn open(backup: Backup) -> Snapshot {
    let length = backup.padded();
    embedded_snapshot(Pieces(backup), length)
}

struct Pieces(Backup);

impl SnapshotPieces for Pieces {
    fn next_piece(&mut self) -> Short<'_, Option<(Bytes, u64)>> {
        Box::pin(async { Ok(self.0.next().await?.map(|piece| (piece.blob, piece.remaining))) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn all_bytes_come_and_the_digest_is_looked_at() {
        let content = Bytes::from(vec![7; 100_000]);
        let mut snapshot = open(Backup::of_bytes(content.clone(), 3));
        let total = snapshot.remaining();
        let mut bytes = Vec::new();
        while let Some(piece) = snapshot.next().await.unwrap() {
            bytes.extend_from_slice(&piece);
            assert_eq!(snapshot.received(), bytes.len() as u64);
        }
        assert_eq!(bytes.len() as u64, total + 32);
        assert_eq!(bytes[..content.len()], content[..]);
        assert_eq!(snapshot.next().await.unwrap(), None);
    }
}
