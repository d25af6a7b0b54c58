//! Returns free memory to the system.
//!
//! The C library keeps freed memory for later allocations, permanently if it lies between blocks that are still in use. After a
//! single flood of requests, an agent would keep that memory for good. jemalloc, which the program `lictor` uses, keeps it for ten seconds.

use std::sync::OnceLock;

static PURGE: OnceLock<fn()> = OnceLock::new();

/// Sets the function that returns the free memory of the program's own allocator. Only the first call counts.
pub fn set_purge(purge: fn()) {
    PURGE.get_or_init(|| purge);
}

/// The argument of [`heap::set_purge`](crate::heap::set_purge) in a program that depends on `tikv-jemalloc-sys`. As a macro, it lets
/// other programs do without that crate.
#[macro_export]
macro_rules! jemalloc_purge {
    () => {
        || {
            use ::std::ptr::null_mut;
            // SAFETY: the name is a C string, and this control neither reads nor writes a value. 4096 stands for all arenas.
            unsafe { ::tikv_jemalloc_sys::mallctl(c"arena.4096.purge".as_ptr(), null_mut(), null_mut(), null_mut(), 0) };
        }
    };
}

/// Returns all free whole pages to the system. Call it after large amounts of memory were
/// freed; it takes about a millisecond per few MiB of heap.
pub fn release_free_memory() {
    if let Some(purge) = PURGE.get() {
        purge();
    }
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: malloc_trim(3) takes no pointer, is thread-safe, and touches free memory only.
    unsafe {
        libc::malloc_trim(0);
    }
}
