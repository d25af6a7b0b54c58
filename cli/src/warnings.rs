//! Prints the warnings in the headers of a successful response.

use hyper::HeaderMap;
use lictor_terminal::warning::warn;

/// Prints on standard error, because scripts read the standard output.
pub fn print(headers: &HeaderMap) {
    for warning in headers.get_all("x-lictor-warning") {
        warn(&format!("Warning: {}", String::from_utf8_lossy(warning.as_bytes())));
    }
}
