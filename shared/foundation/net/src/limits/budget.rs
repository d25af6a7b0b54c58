//! Divides the memory of the process. `docs/src/operations/sizing.md` has the results for operators.
//!
//! After a fixed amount for the program, the budget has the four parts below. Every [`Capacity`](super::Capacity) that stands for memory
//! draws on the same shared part, and gets at most three quarters of what the others leave. Its short requests first use a reserve of its own.
//!
//! A process that installs no budget, such as a command or a test, has only the limits of each pool.

use std::sync::OnceLock;

use parking_lot::Mutex;

/// The bytes of the program and its buffers of a fixed size. A server also has the caches of its log and its database.
const FIXED_OF_SIDECAR: usize = 40 << 20;
const FIXED_OF_SERVER: usize = 104 << 20;
/// The parts divide at least this many bytes, so that an agent with too little memory still serves its clients.
const LEAST_DIVIDED: usize = 24 << 20;

// The parts, in sixteenths.
/// The catalog, responses that are being encoded, and what the allocator keeps. Nothing is counted here.
const OWN: usize = 5;
const CACHES: usize = 2;
const RESERVES: usize = 2;
const SHARED: usize = 16 - OWN - CACHES - RESERVES;

/// The bytes of all callers of [`cache_bytes`] at their full sizes.
const FULL_CACHES: usize = 104 << 20;
/// The number of pools and duties with short requests, in an agent with all interfaces.
const RESERVE_COUNT: usize = 24;

static BUDGET: OnceLock<Budget> = OnceLock::new();

/// The memory of a process.
#[derive(Debug)]
pub struct Budget {
    /// The size of each cache, in 1024ths of its full size.
    cache_scale: usize,
    /// The bytes that each pool has for its short requests alone.
    pub(super) reserve: usize,
    shared: usize,
    /// The bytes of `shared` that are in use.
    drawn: Mutex<usize>,
}

impl Budget {
    /// The smallest budget that an agent can keep, in bytes.
    pub const fn least(is_server: bool) -> usize {
        fixed(is_server) + LEAST_DIVIDED
    }

    pub(super) fn new(bytes: usize, is_server: bool) -> Self {
        let sixteenth = (bytes.max(Self::least(is_server)) - fixed(is_server)) / 16;
        Self {
            cache_scale: (CACHES * sixteenth).min(FULL_CACHES) / (FULL_CACHES / 1024),
            reserve: RESERVES * sixteenth / RESERVE_COUNT,
            shared: SHARED * sixteenth,
            drawn: Mutex::new(0),
        }
    }

    /// Sets the budget for the pools and caches that are created from now on. Only the first call counts.
    pub fn install(bytes: usize, is_server: bool) -> &'static Self {
        BUDGET.get_or_init(|| Self::new(bytes, is_server))
    }

    pub(super) fn installed() -> Option<&'static Self> {
        BUDGET.get()
    }

    /// The most bytes of one client in one pool.
    pub fn per_client(&self) -> usize {
        fair_share(self.per_pool())
    }

    /// The most bytes of one pool.
    pub(super) fn per_pool(&self) -> usize {
        fair_share(self.shared)
    }

    /// The most bytes that a pool may draw now. It has drawn `own`.
    pub(super) fn allowance(&self, own: usize) -> usize {
        fair_share(self.shared - (*self.drawn.lock() - own))
    }

    /// Changes the bytes that a pool draws. Lowering them never fails.
    ///
    /// # Errors
    /// The pool's [`allowance`](Self::allowance), which is lower than `after`.
    pub(super) fn draw(&self, before: usize, after: usize) -> Result<(), usize> {
        let mut drawn = self.drawn.lock();
        let of_others = *drawn - before;
        let allowance = fair_share(self.shared - of_others);
        if after > before.max(allowance) {
            return Err(allowance);
        }
        *drawn = of_others + after;
        Ok(())
    }
}

const fn fixed(is_server: bool) -> usize {
    if is_server { FIXED_OF_SERVER } else { FIXED_OF_SIDECAR }
}

/// The part of a free amount that one party may take.
pub(super) fn fair_share(free: usize) -> usize {
    free - free / 4
}

/// The size in bytes of a cache that has `full` bytes in a large budget.
pub fn cache_bytes(full: usize) -> usize {
    Budget::installed().map_or(full, |budget| full / 1024 * budget.cache_scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn the_parts_leave_a_quarter_to_the_agent() {
        for is_server in [false, true] {
            for bytes in [Budget::least(is_server), 150 * MIB, 1024 * MIB, usize::MAX] {
                let budget = Budget::new(bytes, is_server);
                let counted = FULL_CACHES / 1024 * budget.cache_scale + RESERVE_COUNT * budget.reserve + budget.shared;
                assert!(counted <= (bytes - fixed(is_server)) / 4 * 3, "{bytes} {budget:?}");
            }
        }
    }

    /// The table in `sizing.md`.
    #[test]
    fn the_share_of_a_client() {
        for (mebibytes, is_server, expected) in
            [(0, false, 5), (64, false, 5), (150, false, 27), (768, false, 179), (768, true, 163), (3072, false, 746)]
        {
            assert_eq!(Budget::new(mebibytes * MIB, is_server).per_client() / MIB, expected, "{mebibytes}");
        }
    }
}
