//! The log of `setstone etcd`, as configured by `--log-level`, `--log-format` and `--log-outputs`.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd as _;
use std::path::Path;

use file_rotate::compression::Compression;
use file_rotate::suffix::{AppendTimestamp, FileLimit};
use file_rotate::{ContentLimit, FileRotate};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::super::serve;
use super::options::Options;
use crate::exit::{Exit, Failure};

/// Destinations of the log.
#[derive(Default)]
struct Outputs {
    stderr: bool,
    /// A descriptor of its own, so that a blocked write does not hold the lock of `io::stdout`, which the exit needs.
    stdout: Option<File>,
    files: Vec<Box<dyn Write + Send>>,
}

/// `--log-rotation-config-json`, with the names and defaults of etcd.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Rotation {
    /// Size at which a file is replaced, in MiB. 0 means 100.
    maxsize: u32,
    /// Number of old files that are kept. 0 means all.
    maxbackups: u32,
    /// Days for which old files are kept. 0 means for ever.
    maxage: u16,
}

impl Rotation {
    fn of(&self, path: &Path) -> impl Write + Send + use<> {
        let kept = match (self.maxbackups, self.maxage) {
            (0, 0) => FileLimit::Unlimited,
            (0, days) => FileLimit::Age(chrono::Duration::days(days.into())),
            (count, _) => FileLimit::MaxFiles(count as usize),
        };
        let size = (if self.maxsize == 0 { 100 } else { self.maxsize as usize }).saturating_mul(1 << 20);
        // Compression would hold up the next lines for seconds.
        FileRotate::new(
            path,
            AppendTimestamp::default(kept),
            ContentLimit::BytesSurpassed(size),
            Compression::None,
            None,
        )
    }
}

impl Outputs {
    fn open(outputs: &[String], rotation: Option<&Rotation>) -> io::Result<Self> {
        let mut opened = Self::default();
        for output in outputs {
            match output.as_str() {
                "default" | "stderr" | "" => opened.stderr = true,
                "stdout" => opened.stdout = Some(io::stdout().as_fd().try_clone_to_owned()?.into()),
                path => {
                    let file = File::options().append(true).create(true).open(path);
                    let file =
                        file.map_err(|error| io::Error::new(error.kind(), format!("{path}: {error}")))?;
                    opened.files.push(match rotation {
                        // The file was opened all the same, because the rotation would not report an error.
                        Some(rotation) => Box::new(rotation.of(&std::path::absolute(path)?)),
                        None => Box::new(file),
                    });
                }
            }
        }
        Ok(opened)
    }
}

/// Adds etcd's `ts` and `msg` to a line of JSON. Returns `None` for a line of text.
fn with_fields_of_etcd(line: &[u8]) -> Option<Vec<u8>> {
    let mut extended = line.strip_suffix(b"}\n")?.to_vec();
    let mut fields: Map<String, Value> = serde_json::from_slice(line).ok()?;
    for (ours, theirs) in [("timestamp", "ts"), ("message", "msg")] {
        if !fields.contains_key(theirs) {
            write!(extended, ",\"{theirs}\":{}", fields.remove(ours).unwrap_or_else(|| "".into())).ok()?;
        }
    }
    extended.extend(b"}\n");
    Some(extended)
}

impl Write for Outputs {
    /// The log writes each line with one call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let extended = with_fields_of_etcd(line);
        let bytes = extended.as_deref().unwrap_or(line);
        if self.stderr {
            io::stderr().write_all(bytes)?;
        }
        if let Some(stdout) = &mut self.stdout {
            stdout.write_all(bytes)?;
        }
        for file in &mut self.files {
            file.write_all(bytes)?;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts the log.
pub(super) fn start(options: &Options) -> Result<(), Failure> {
    let wrong = |error: String| Failure::new(Exit::Failed, format!("cannot start the log: {error}"));
    let filter = serve::log_filter(&options.log_level).map_err(wrong)?;
    let read =
        |text: &String| if text.is_empty() { Ok(Rotation::default()) } else { serde_json::from_str(text) };
    let rotation = options.log_rotation.as_ref().map(read).transpose();
    let rotation = rotation.map_err(|error| wrong(format!("--log-rotation-config-json: {error}")))?;
    let outputs =
        Outputs::open(&options.log_outputs, rotation.as_ref()).map_err(|error| wrong(error.to_string()))?;
    serve::log_to((&options.log_level, filter), options.log_json, false, outputs)
        .map_err(|error| wrong(error.to_string()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_rotated_log_keeps_its_newest_files() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("etcd.log").display().to_string();
        let rotation = serde_json::from_str(r#"{"maxsize": 1, "maxbackups": 2, "compress": true}"#).unwrap();
        let mut outputs = Outputs::open(std::slice::from_ref(&path), Some(&rotation)).unwrap();
        for _ in 0..5 {
            outputs.write_all(&vec![b'\n'; (1 << 20) + 1]).unwrap();
        }
        outputs.write_all(b"last").unwrap();
        assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 3);
        assert_eq!(std::fs::read(path).unwrap(), b"last");
    }
}
