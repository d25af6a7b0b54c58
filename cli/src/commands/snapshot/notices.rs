//! Prints what the servers tell the operator in the headers of a saved or restored snapshot.

use hyper::{HeaderMap, header::HeaderValue};
use lictor_terminal::warning::warn;

use crate::warnings;

const PREVIOUS_SERVER: &str = "x-lictor-previous-server";
const PREVIOUS_PATH: &str = "x-lictor-previous-path";

/// Prints on standard error, because scripts read the standard output. The command has succeeded, so a failure to print
/// must not change its exit code.
pub fn print(headers: &HeaderMap) {
    let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    warnings::print(headers);
    if let Some((path, server)) = headers.get(PREVIOUS_PATH).zip(headers.get(PREVIOUS_SERVER)) {
        warn(&format!("The previous state is saved in {} on the server {}", text(path), text(server)));
    }
}
