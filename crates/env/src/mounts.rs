//! The mounts of this process. Known on Linux only.

use std::path::{Path, PathBuf};

/// Returns whether a directory is on the mount of `/`, or will be once it is created. `None` if that is unknown.
#[allow(clippy::disallowed_methods)] // /proc exists nowhere else.
pub fn is_on_root_mount(directory: &Path) -> Option<bool> {
    let table = std::fs::read("/proc/self/mountinfo").ok()?;
    Some(is_on_root_in(&String::from_utf8_lossy(&table), &existing_part(directory)?))
}

/// Returns the longest part of a path that exists, without links. What does not exist has no mount of its own.
#[allow(clippy::disallowed_methods)] // Only real files have mounts.
fn existing_part(path: &Path) -> Option<PathBuf> {
    std::path::absolute(path).ok()?.ancestors().find_map(|part| part.canonicalize().ok())
}

/// Decides by the lines of `/proc/self/mountinfo`, whose fifth field is the mount point. Device numbers cannot decide: a
/// volume may be a bind mount from the device of `/`, and a subvolume of `/` has a number of its own.
fn is_on_root_in(table: &str, path: &Path) -> bool {
    let mut points = table.lines().filter_map(|line| line.split(' ').nth(4)).map(unescaped);
    !points.any(|point| point != "/" && path.starts_with(point))
}

fn unescaped(field: &str) -> String {
    field.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n").replace(r"\134", r"\")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::disallowed_methods)]
    use super::*;

    const TABLE: &str = r"700 600 0:52 / / ro,relatime - overlay overlay rw,lowerdir=/a
701 700 8:16 / /data rw,relatime - ext4 /dev/sdb rw
702 700 8:1 /var/lib/claims/7 /my\040volume rw shared:1 - ext4 /dev/sda1 rw
703 700 8:1 /var/lib/hosts /etc/hosts rw - ext4 /dev/sda1 rw";

    #[test]
    fn a_path_is_on_the_root_mount_unless_another_one_holds_it() {
        for (path, expected) in [
            ("/", true),
            ("/data", false),
            ("/data/setstone", false),
            ("/database", true),
            ("/etc", true),
            ("/my volume/setstone", false),
            ("/var/lib/claims/7", true),
        ] {
            assert_eq!(is_on_root_in(TABLE, Path::new(path)), expected, "{path}");
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_new_directory_is_on_the_mount_that_its_links_lead_to() {
        let folder = tempfile::tempdir().unwrap();
        for (name, target, expected) in [("root", "/", true), ("other", "/proc", false)] {
            let link = folder.path().join(name);
            std::os::unix::fs::symlink(target, &link).unwrap();
            assert_eq!(is_on_root_mount(&link.join("not-created/setstone")), Some(expected), "{target}");
        }
    }
}
