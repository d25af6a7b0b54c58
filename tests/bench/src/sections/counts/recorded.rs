//! The recorded counts: the release build on x86-64, with two processors. A count may exceed them by a tenth.
//!
//! After an intended change, copy the values that `cargo run -p lictor-bench -- --only counts` prints on an idle machine.

use super::operation::{Kind, Operation};

/// The system calls of all four agents in an idle second.
pub const IDLE_SYSTEM_CALLS: f64 = 780.0;

/// Single callers come first: valgrind translates code at its first use, which would delay a whole round.
pub const OPERATIONS: [Operation; 9] = [
    Operation { kind: Kind::StaleRead, callers: 1, rounds: 600, instructions: 24_000, system_calls: 3.0 },
    Operation { kind: Kind::CachedRead, callers: 1, rounds: 600, instructions: 25_000, system_calls: 3.0 },
    Operation { kind: Kind::Proxied, callers: 1, rounds: 400, instructions: 42_000, system_calls: 6.0 },
    Operation { kind: Kind::DefaultRead, callers: 1, rounds: 100, instructions: 430_000, system_calls: 45.0 },
    Operation { kind: Kind::KeyWrite, callers: 1, rounds: 64, instructions: 880_000, system_calls: 96.0 },
    Operation { kind: Kind::Registration, callers: 1, rounds: 64, instructions: 1_045_000, system_calls: 96.0 },
    Operation { kind: Kind::DefaultRead, callers: 32, rounds: 24, instructions: 71_000, system_calls: 5.2 },
    Operation { kind: Kind::KeyWrite, callers: 64, rounds: 8, instructions: 141_000, system_calls: 5.5 },
    Operation { kind: Kind::Registration, callers: 64, rounds: 8, instructions: 267_000, system_calls: 5.8 },
];
