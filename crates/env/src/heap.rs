//! Returns freed memory to the system. glibc's allocator keeps small allocations that lie below one in use, however
//! many of them are free. The other allocators return memory by themselves.

/// Returns the free pages of the heap to the system. Blocks.
pub fn release_free() {
    // SAFETY: the function has no preconditions, and takes the allocator's locks itself.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[allow(unsafe_code)] // No kept crate wraps it.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Least amount of freed memory that is worth a [`release_free`], in bytes.
const WORTHWHILE_BYTES: u64 = 8 << 20;

/// Follows the size of something that consists of many small allocations.
#[derive(Debug, Default)]
pub struct Shrinking {
    /// Its largest size since the last release, in bytes.
    peak: u64,
}

impl Shrinking {
    /// Notes the present size. Returns whether to call [`release_free`] now. That takes longer in a larger heap, so a
    /// sixteenth must be gone too.
    pub fn has_freed_much(&mut self, bytes: u64) -> bool {
        let is_much = self.peak.saturating_sub(bytes) >= WORTHWHILE_BYTES.max(self.peak / 16);
        self.peak = if is_much { bytes } else { self.peak.max(bytes) };
        is_much
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_released_once_for_each_large_fall() {
        let mut shrinking = Shrinking::default();
        let sizes = [60, 55, 51, 51, 70, 30, 1_000, 950, 930];
        let releases: Vec<_> =
            sizes.into_iter().filter(|size| shrinking.has_freed_much(size << 20)).collect();
        assert_eq!(releases, [51, 30, 930]);
    }
}
