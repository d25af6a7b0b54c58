//! The recorded counts: the release build on x86-64, with two processors. A count may exceed them by a tenth.
//!
//! After an intended change, copy the values that `cargo run -p lictor-bench -- --only counts` prints on an idle machine.
//! With many callers, copy the highest of the three runs: the sizes of batches vary, and the counts by up to a sixth.

use super::operation::{Kind, Operation};

/// The system calls of all four agents in an idle second.
pub const IDLE_SYSTEM_CALLS: f64 = 533.0;

/// Single callers come first: valgrind translates code at its first use, which would delay a whole round.
pub const OPERATIONS: [Operation; 11] = [
    Operation { kind: Kind::StaleRead, callers: 1, rounds: 600, instructions: 22_900, system_calls: 3.0 },
    Operation { kind: Kind::CachedRead, callers: 1, rounds: 600, instructions: 24_000, system_calls: 3.0 },
    Operation { kind: Kind::Proxied, callers: 1, rounds: 400, instructions: 40_200, system_calls: 6.0 },
    Operation { kind: Kind::CachedDns, callers: 1, rounds: 600, instructions: 6_030, system_calls: 2.0 },
    Operation { kind: Kind::UncachedDns, callers: 1, rounds: 400, instructions: 198_000, system_calls: 3.0 },
    Operation { kind: Kind::DefaultRead, callers: 1, rounds: 100, instructions: 204_000, system_calls: 34.6 },
    Operation { kind: Kind::KeyWrite, callers: 1, rounds: 64, instructions: 523_000, system_calls: 69.5 },
    Operation { kind: Kind::Registration, callers: 1, rounds: 64, instructions: 827_000, system_calls: 95.4 },
    Operation { kind: Kind::DefaultRead, callers: 32, rounds: 24, instructions: 42_000, system_calls: 4.62 },
    Operation { kind: Kind::KeyWrite, callers: 64, rounds: 8, instructions: 106_000, system_calls: 4.82 },
    Operation { kind: Kind::Registration, callers: 64, rounds: 8, instructions: 218_000, system_calls: 5.56 },
];
