//! System calls that have no safe wrapper in other crates, behind safe interfaces. The only crate with `unsafe` code.

pub mod datagrams;
pub mod heap;
pub mod inherited;
pub mod local_time;
