//! Ends the threads of a scope, also when the test fails.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Sets the flag when dropped. Without it, a panic in the main part of a scope would wait for the other threads forever.
#[derive(Debug)]
pub struct Stop<'a>(pub &'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}
