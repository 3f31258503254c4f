//! Volumes of a given size. They need the right to mount.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::Process;
use crate::blocking::block_on;

/// A small file system in a mount namespace that a process keeps open.
pub struct Volume {
    holder: Process,
    mount: tempfile::TempDir,
}

impl Volume {
    /// Mounts the file system.
    pub fn new(mebibytes: usize) -> Self {
        Self::of_kind("tmpfs", mebibytes)
    }

    /// Mounts a file system of this type.
    pub fn of_kind(kind: &str, mebibytes: usize) -> Self {
        Self::with_options(kind, &format!("size={mebibytes}m"))
    }

    /// Mounts a file system of this type with these options.
    pub fn with_options(kind: &str, options: &str) -> Self {
        let mount = tempfile::tempdir().unwrap();
        let script = r#"mount -t "$3" -o "$2" none "$1" && echo mounted && exec cat"#;
        let mut unshare = Command::new("unshare");
        unshare.args(["-m", "sh", "-c", script, "sh"]).arg(mount.path()).args([options, kind]);
        let mut holder = Process::start_with(&mut unshare, |unshare| unshare.stdin(Stdio::piped()));
        block_on(holder.until("the mount, which needs root", |holder| holder.stdout() == "mounted\n"));
        Self { holder, mount }
    }

    /// Returns the command prefix under which a process sees the file system.
    pub fn under(&self) -> [String; 2] {
        ["nsenter".into(), format!("--mount=/proc/{}/ns/mnt", self.holder.id())]
    }

    /// Returns the data directory as processes in the namespace see it.
    pub fn inside(&self) -> PathBuf {
        self.mount.path().join("data")
    }

    /// Returns the path by which this process reaches the same directory.
    pub fn outside(&self) -> PathBuf {
        self.root().join("data")
    }

    /// Returns the path by which this process reaches the file system.
    pub fn root(&self) -> PathBuf {
        let below = self.mount.path().strip_prefix("/").unwrap();
        Path::new("/proc").join(self.holder.id().to_string()).join("root").join(below)
    }

    /// Fills the remaining space, or at most `most` bytes of it.
    pub fn fill(&self, most: usize) {
        let mut file =
            std::fs::File::options().create(true).append(true).open(self.root().join("filler")).unwrap();
        let mut written = 0;
        for size in [1 << 20, 4 << 10, 1] {
            let block = vec![1; size];
            while written < most && file.write_all(&block).is_ok() {
                written += size;
            }
        }
    }

    /// Undoes [`Self::fill`].
    pub fn free(&self) {
        std::fs::remove_file(self.root().join("filler")).unwrap();
    }
}
