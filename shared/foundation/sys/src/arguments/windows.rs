//! The command line on Windows.

use std::ffi::OsString;

/// Changes nothing: only its own user and the administrators can read the command line of a process.
pub fn conceal(_arguments: &[OsString], _public_bytes: &[usize]) {}
