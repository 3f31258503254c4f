#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)]

use std::io;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::*;
use crate::env::clock::SystemClock;
use crate::mvcc::command::{Command, DeleteRange, Put};

/// A file that is full at a length.
#[derive(Clone, Default)]
struct Disk(Arc<Mutex<(Vec<u8>, usize)>>);

impl Write for Disk {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (written, room) = &mut *self.0.lock();
        let last = bytes.iter().take(*room - written.len()).rposition(|byte| *byte == b'\n');
        let count = last.map_or(0, |last| last + 1);
        written.extend_from_slice(&bytes[..count]);
        if count == 0 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(count) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A log whose writer runs only when the test says so.
struct Rig {
    audit: Audit,
    writer: Box<dyn Work>,
    disk: Disk,
    metrics: Metrics,
}

impl Rig {
    fn new(room: usize, prefixes: &[String]) -> Self {
        let (disk, metrics) = (Disk(Arc::new(Mutex::new((Vec::new(), room)))), Metrics::new());
        let (audit, writer) = Audit::new(Box::new(disk.clone()), prefixes, Arc::new(SystemClock), &metrics);
        Self { audit, writer, disk, metrics }
    }

    fn log(&self, command: &Command) {
        let action = Action { user: "ann", address: "here", method: "Put", result: Ok(Some(7)) };
        self.audit.log(action, &Subject::of(command));
    }

    fn lines(&mut self) -> Vec<Value> {
        self.writer.step();
        let text = String::from_utf8(self.disk.0.lock().0.clone()).unwrap();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

fn put(key: impl Into<Bytes>) -> Command {
    Command::Put(Put { key: key.into(), value: "secret".into(), ..Put::default() })
}

#[tokio::test]
async fn an_odd_key_stays_one_valid_line() {
    let mut rig = Rig::new(usize::MAX, &[]);
    rig.log(&put("a\n\"b\u{2028}\x1b"));
    rig.log(&put(&b"\xff\n"[..]));
    let lines = rig.lines();
    assert_eq!(lines[0]["keys"], json!([{ "op": "put", "key": "a\n\"b\u{2028}\x1b" }]));
    assert_eq!(lines[1]["keys"], json!([{ "op": "put", "key_hex": "ff0a" }]));
    assert!(lines.len() == 2 && !json!(lines).to_string().contains("secret"));
}

#[tokio::test]
async fn a_failed_call_has_a_short_line() {
    let mut rig = Rig::new(usize::MAX, &[]);
    let action = Action { user: "", address: "here", method: "Put", result: Err("denied") };
    rig.audit.log(action, &Subject::of(&put("k".repeat(1 << 20))));
    let line = rig.lines().remove(0);
    assert!(line["cut"] == true && line.to_string().len() < 9 << 10, "{line}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_blocked_sink_loses_lines_and_is_told_how_many() {
    let mut rig = Rig::new(usize::MAX, &[]);
    let large = put("k".repeat(limits::AUDIT_QUEUE_BYTES / 10));
    (0..12).for_each(|_| rig.log(&large));
    let lines = rig.lines();
    assert_eq!((lines.len(), &lines[9]["method"], &lines[9]["lines"]), (10, &json!("LinesLost"), &json!(3)));
    assert_eq!(rig.metrics.sharing.audit_lost_lines.get(), 3);
}

#[tokio::test]
async fn every_line_is_written_to_a_full_sink_or_counted() {
    for room in 0..400 {
        let mut rig = Rig::new(room, &[]);
        for _ in 0..2 {
            (0..3).for_each(|_| rig.log(&put("k")));
            rig.writer.step();
        }
        rig.disk.0.lock().1 = usize::MAX;
        rig.log(&put("last"));
        let mut lines = rig.lines();
        let lost = lines.pop().unwrap()["lines"].as_u64().unwrap();
        assert_eq!(
            (lines.len() as u64 + lost, rig.metrics.sharing.audit_lost_lines.get()),
            (7, lost),
            "{room}"
        );
    }
}

#[tokio::test]
async fn a_narrowed_log_has_ranges_that_reach_its_prefix() {
    let mut rig = Rig::new(usize::MAX, &["m/".into()]);
    let delete = |key: &'static str, end: &'static str| {
        Command::DeleteRange(DeleteRange { key: key.into(), range_end: end.into(), prev_kv: false })
    };
    for command in [
        put("m"),
        put("m/1"),
        put("n"),
        delete("a", "m/"),
        delete("b", "n"),
        delete("c", "\0"),
        delete("n", "\0"),
    ] {
        rig.log(&command);
    }
    let keys: Vec<_> = rig.lines().iter().map(|line| line["keys"][0]["key"].clone()).collect();
    assert_eq!(keys, ["m/1", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_loss_is_reported_until_the_sink_works_although_no_line_follows() {
    let mut rig = Rig::new(0, &[]);
    let is_reported_after = async |rig: &mut Rig, seconds| {
        let writes = async {
            while rig.writer.wait().await {
                rig.writer.step();
            }
        };
        let both = futures::future::join(writes, rig.audit.clone().review_losses());
        assert!(tokio::time::timeout(std::time::Duration::from_secs(seconds), both).await.is_err());
        rig.metrics.sharing.audit_loss.lock().is_some()
    };
    rig.log(&put("k"));
    assert!(is_reported_after(&mut rig, 605).await);
    rig.disk.0.lock().1 = usize::MAX;
    assert!(!is_reported_after(&mut rig, 21).await);
    assert_eq!(rig.lines()[0]["lines"], 1);

    rig.audit.queue.push(&vec![0; limits::AUDIT_QUEUE_BYTES + 1]);
    assert!(is_reported_after(&mut rig, 29).await, "a short loss is seen too");
    assert!(!is_reported_after(&mut rig, 11).await);
}
