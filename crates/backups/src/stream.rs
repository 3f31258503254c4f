//! Reading of a content on a thread for blocking work, while a connection or the log takes its items.

use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _};
use prost::Message as _;

use super::{BackupError, Content};
use crate::env::{Tasks, run_blocking};
use crate::proto::content::Item;

/// Size of the items that are read at a time, in bytes; the last one may exceed it.
const PORTION_BYTES: usize = 128 << 10;

/// Returns the items of a content, some at a time. An error is the last one.
pub fn stream(
    content: Box<dyn Content>,
    tasks: Arc<dyn Tasks>,
) -> BoxStream<'static, Result<Vec<Item>, BackupError>> {
    portions(content, tasks).boxed()
}

fn portions(
    content: Box<dyn Content>,
    tasks: Arc<dyn Tasks>,
) -> impl Stream<Item = Result<Vec<Item>, BackupError>> + Send {
    futures::stream::try_unfold((content, tasks), |(mut content, tasks)| async move {
        let read = run_blocking(&*tasks, move || {
            let portion = portion(&mut *content);
            (content, portion)
        });
        let (content, portion) = read.await?;
        let portion = portion?;
        Ok((!portion.is_empty()).then_some((portion, (content, tasks))))
    })
}

fn portion(content: &mut dyn Content) -> Result<Vec<Item>, BackupError> {
    let (mut items, mut bytes) = (Vec::new(), 0);
    while bytes < PORTION_BYTES
        && let Some(item) = content.next()?
    {
        bytes += item.encoded_len();
        items.push(item);
    }
    Ok(items)
}
