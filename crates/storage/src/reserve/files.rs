//! A file system that repeats each change which finds the volume full. A sync is never repeated: after a failed one, Linux
//! may have dropped the data, and reports the next one as a success.

use std::io;
use std::path::Path;

use super::{Reserve, WhenEmpty};
use crate::env::files::{About, File, Files, Lock, Open, Space};
use crate::env::workers;

#[derive(Clone, Debug)]
pub(super) struct RepeatingFiles {
    pub(super) reserve: Reserve,
    pub(super) when_empty: WhenEmpty,
}

#[derive(Debug)]
struct RepeatingFile {
    file: Box<dyn File>,
    files: RepeatingFiles,
}

impl RepeatingFiles {
    fn plain(&self) -> &dyn Files {
        &*self.reserve.0.files
    }

    fn repeat<T>(&self, bytes: u64, mut change: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        self.reserve.repeat(bytes, self.when_empty, || {
            let _shared = workers::read(&self.reserve.0.changes);
            change()
        })
    }
}

impl RepeatingFile {
    fn plain(&self) -> &dyn File {
        &*self.file
    }

    fn repeat<T>(&self, bytes: u64, change: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        self.files.repeat(bytes, change)
    }
}

/// Passes calls on. A row that ends with a size is a change of about that many bytes, and is repeated.
macro_rules! forward {
    ($($call:ident($($name:ident: $type:ty),*) $(-> $result:ty)? $(, repeated $bytes:expr)?;)*) => {$(
        fn $call(&self, $($name: $type),*) $(-> $result)? {
            let call = || self.plain().$call($($name),*);
            $(let call = || self.repeat($bytes, call);)?
            call()
        }
    )*};
}

impl File for RepeatingFile {
    forward! {
        write_at(bytes: &[u8], offset: u64) -> io::Result<()>, repeated bytes.len() as u64;
        allocate(length: u64) -> io::Result<()>, repeated length;
        set_length(length: u64) -> io::Result<()>, repeated 0;
        sync_data() -> io::Result<()>;
        discard(length: u64);
        write_back(offset: u64, length: u64);
        length() -> io::Result<u64>;
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }
}

impl Files for RepeatingFiles {
    forward! {
        create_dir_all(directory: &Path) -> io::Result<()>, repeated 0;
        rename(from: &Path, to: &Path) -> io::Result<()>, repeated 0;
        hard_link(file: &Path, link: &Path) -> io::Result<()>, repeated 0;
        remove_file(path: &Path) -> io::Result<()>, repeated 0;
        remove_dir_all(directory: &Path) -> io::Result<()>, repeated 0;
        lock(path: &Path) -> io::Result<Box<dyn Lock>>, repeated 0;
        about(path: &Path) -> io::Result<About>;
        list(directory: &Path) -> io::Result<Vec<String>>;
        exists(path: &Path) -> io::Result<bool>;
        is_linked(file: &Path) -> io::Result<bool>;
        sync_dir(directory: &Path) -> io::Result<()>;
        space(path: &Path) -> io::Result<Space>;
        machine_start() -> Option<String>;
    }

    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let file = self.repeat(0, || self.plain().open(path, how))?;
        Ok(if how == Open::Read { file } else { Box::new(RepeatingFile { file, files: self.clone() }) })
    }
}
