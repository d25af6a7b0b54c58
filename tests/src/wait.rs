//! Waits for a condition with a deadline. Tests let time pass in no other way.

use std::{
    fmt::Display,
    thread,
    time::{Duration, Instant},
};

/// Time between two checks of the condition.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// A long wait checks less often, up to this pause: the requests of waiting tests would take the processors from the others.
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

/// Calls `condition` until it returns `Ok`. Returns the value and the time this took.
///
/// # Panics
/// It still fails after `within`. The message contains `what` and the last error.
pub fn timed<T, E: Display>(what: &str, within: Duration, condition: impl FnMut() -> Result<T, E>) -> (T, Duration) {
    let start = Instant::now();
    let value =
        poll(within, LOOK_EVERY, condition).unwrap_or_else(|error| panic!("{what}: not within {within:?}: {error}"));
    (value, start.elapsed())
}

/// Calls `condition` until it returns `Ok`, for callers that handle a failure themselves.
///
/// # Errors
/// The last error, if `condition` still fails after `within`.
pub fn attempt<T, E>(within: Duration, condition: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    poll(within, LONGEST_PAUSE, condition)
}

fn poll<T, E>(within: Duration, longest_pause: Duration, mut condition: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    let start = Instant::now();
    loop {
        let result = condition();
        let elapsed = start.elapsed();
        if result.is_ok() || elapsed >= within {
            return result;
        }
        thread::sleep((elapsed / 8).clamp(LOOK_EVERY, longest_pause).min(within - elapsed));
    }
}

/// Like [`timed`], without the time. It may notice the condition an eighth later, so it is not for measurements.
///
/// # Panics
/// As [`timed`].
pub fn until<T, E: Display>(what: &str, within: Duration, condition: impl FnMut() -> Result<T, E>) -> T {
    attempt(within, condition).unwrap_or_else(|error| panic!("{what}: not within {within:?}: {error}"))
}

/// Checks `condition` repeatedly for the duration `during`.
///
/// # Panics
/// It fails once. The message contains `what` and the error.
pub fn hold<E: Display>(what: &str, during: Duration, mut condition: impl FnMut() -> Result<(), E>) {
    let start = Instant::now();
    while start.elapsed() < during {
        condition().unwrap_or_else(|error| panic!("{what}: no longer after {:?}: {error}", start.elapsed()));
        thread::sleep(LOOK_EVERY);
    }
}

/// Returns `Ok` if `holds`, else the description as an error. For conditions written as a comparison.
///
/// # Errors
/// The description, if `holds` is false.
pub fn ensure(holds: bool, description: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(description()) }
}
