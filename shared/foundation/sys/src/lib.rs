//! The operating system behind safe interfaces. Only this crate has `unsafe` code, and only it knows how Linux and macOS differ.

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!(
    "Lictor supports only Linux and macOS: on this system, use a Linux container, a virtual machine or WSL 2"
);

#[cfg(any(target_os = "linux", target_os = "macos"))]
pub mod datagrams;
#[cfg(any(target_os = "linux", target_os = "macos"))]
pub mod host;
#[cfg(any(target_os = "linux", target_os = "macos"))]
pub mod inherited;
#[cfg(any(target_os = "linux", target_os = "macos"))]
pub mod interfaces;
#[cfg(any(target_os = "linux", target_os = "macos"))]
pub mod local_time;
#[cfg(any(target_os = "linux", target_os = "macos"))]
pub mod platform;
#[cfg(any(target_os = "linux", target_os = "macos"))]
pub mod user;

pub mod heap;
mod thread_safe;
