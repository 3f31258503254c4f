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
