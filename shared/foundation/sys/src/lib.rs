//! The operating system behind safe interfaces. Only this crate has `unsafe` code, and only it knows how Linux, macOS and Windows differ.
//!
//! Each module is one subject. Its files `unix` and `windows` have the same public items: the first documents them, and the second says
//! what differs. The same holds for `linux` and `macos`, and the tests run both of these on Linux.

#[cfg(not(any(target_os = "linux", target_os = "macos", windows)))]
compile_error!("Lictor supports only Linux, macOS and Windows: on this system, use a container or a virtual machine");

pub mod arguments;
pub mod blocking;
pub mod children;
pub mod datagrams;
pub mod durable_files;
pub mod file_stamp;
pub mod files;
pub mod heap;
pub mod host;
pub mod interfaces;
pub mod process;
pub mod resolver;
pub mod service;
pub mod signals;
pub mod sockets;
pub mod syslog;
mod thread_safe;
pub mod timed_files;
pub mod unix_sockets;
pub mod user;
#[cfg(windows)]
mod win32;
