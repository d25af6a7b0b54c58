//! Child processes: their command lines, their output, and ending them together with their descendants.

#[cfg(windows)]
mod jobs;
#[cfg(unix)]
mod process_table;
#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod system;
#[cfg(test)]
mod tests;
#[cfg(target_os = "linux")]
mod tether;

pub use self::system::*;
