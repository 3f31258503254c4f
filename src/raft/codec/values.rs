//! Compression of the values in a request (`docs/design/compression.md`).

use bytes::Bytes;

use super::error::CodecError;
use crate::compression::{self, Codec};
use crate::env::workers::may_block_if;
use crate::limits::{self, Threshold};
use crate::mvcc::Frames;
use crate::proto::content::item::Item;
use crate::proto::{content, log};

/// Size of the values from which on a worker passes its other tasks on while it compresses or decompresses them, in
/// bytes. Compressing them takes about 5 ms.
const LONG_COMPRESSION_BYTES: usize = 1 << 20;
const UNSOUND: CodecError = CodecError::Missing("a sound compressed value");

/// Replaces the values of a request of `bytes` bytes by frames, where that is worthwhile.
pub(super) fn compress(request: &mut log::Request, bytes: usize, codec: Codec) {
    if !compression::is_worthwhile(bytes) {
        return;
    }
    may_block_if(bytes >= LONG_COMPRESSION_BYTES, || {
        for (position, value) in (0..).zip(values(&mut request.command)) {
            if let Some(frame) = compression::compress(codec, value) {
                *value = frame;
                request.compressed.push(position);
                request.level = request.level.max(codec.level().0);
            }
        }
    });
}

/// Replaces the frames of a request by their values, and notes both in `frames`. The values of one entry may not exceed
/// the largest entry.
pub(super) fn decompress(request: &mut log::Request, frames: &mut Frames) -> Result<(), CodecError> {
    if request.compressed.is_empty() {
        return Ok(());
    }
    let mut positions = request.compressed.iter().peekable();
    let all = (0..).zip(values(&mut request.command));
    let compressed = all.filter(|(position, _)| positions.next_if_eq(&position).is_some());
    let compressed: Vec<&mut Bytes> = compressed.map(|(_, value)| value).collect();
    let stated = |frame: &Bytes| compression::raw_length(frame).filter(|length| *length > frame.len());
    let bytes = compressed.iter().try_fold(frames.raw_bytes(), |sum, frame| sum.checked_add(stated(frame)?));
    let bytes = bytes.filter(|bytes| *bytes <= limits::LARGEST_ENTRY_BYTES).ok_or(UNSOUND)?;
    if positions.next().is_some() || compressed.iter().any(|frame| request.level < Codec::of(frame).level().0)
    {
        return Err(UNSOUND);
    }
    may_block_if(bytes >= Threshold::LongApplyBytes.get(), || {
        for value in compressed {
            let raw = compression::decompress(value, bytes).ok_or(UNSOUND)?;
            frames.add(raw.clone(), std::mem::replace(value, raw));
        }
        Ok(())
    })
}

/// Returns the values that a command may store. Their order is part of the format.
fn values(command: &mut Option<log::request::Command>) -> Vec<&mut Bytes> {
    use log::request::Command;
    use log::restore_command::Command as Restore;
    let mut values = Vec::new();
    match command {
        Some(Command::Put(put)) => values.push(&mut put.value),
        Some(Command::Txn(txn)) => add_puts(txn, &mut values),
        Some(Command::Restore(log::RestoreCommand {
            command:
                Some(
                    Restore::Piece(log::RestorePiece { items, .. })
                    | Restore::Repeat(content::Repeat { items, .. }),
                ),
        })) => {
            for item in items {
                if let Some(Item::Change(change)) = &mut item.item {
                    values.push(&mut change.value);
                }
            }
        }
        Some(Command::Restore(log::RestoreCommand { command: Some(Restore::Portion(portion)) })) => {
            let changes = portion.piece.iter_mut().flat_map(|piece| &mut piece.changes);
            values.extend(changes.map(|change| &mut change.value));
        }
        _ => {}
    }
    values
}

fn add_puts<'a>(txn: &'a mut log::Txn, values: &mut Vec<&'a mut Bytes>) {
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match &mut op.op {
            Some(log::op::Op::Put(put)) => values.push(&mut put.value),
            Some(log::op::Op::Txn(txn)) => add_puts(txn, values),
            Some(log::op::Op::Range(_) | log::op::Op::DeleteRange(_)) | None => {}
        }
    }
}
