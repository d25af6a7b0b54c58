//! Returns free memory to the system.
//!
//! The C library keeps freed memory for later allocations, permanently if it lies between blocks that
//! are still in use. After a single flood of requests, an agent would keep that memory for good. The program `lictor` has
//! another allocator, which returns free memory by itself after some seconds.

/// Returns all free whole pages to the system. Call it after large amounts of memory were
/// freed; it takes about a millisecond per few MiB of heap. Does nothing without glibc.
pub fn give_back() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: malloc_trim(3) takes no pointer, is thread-safe, and touches free memory only.
    unsafe {
        libc::malloc_trim(0);
    }
}
