//! The only crate with `unsafe` code, behind safe interfaces: system calls that no other crate wraps, and [`thread_safe!`].

pub mod datagrams;
pub mod heap;
pub mod inherited;
pub mod local_time;
mod thread_safe;
