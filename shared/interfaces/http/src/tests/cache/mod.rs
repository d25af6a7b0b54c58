//! Responses that are kept, or shared between callers.

mod key_copies;
mod remote_copies;
mod response_cache;
mod shared_reads;

use super::*;
