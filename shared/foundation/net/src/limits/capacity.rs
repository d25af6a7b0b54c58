//! A resource that clients share, such as connections or bytes of memory.
//!
//! - A claimant gets at most its own limit, and at most three quarters of what the others leave.
//! - Requests that wait for a long time leave an eighth of the share and of the total to short ones.
//! - Each [`Duty`] has a reserve of an eighth on top of the total, which its claimants share by the same rules.
//!
//! Nothing waits here: an excess is refused, counted and logged. Only claimants that hold something have an entry.

use std::{collections::BTreeMap, fmt, sync::Arc};

use lictor_telemetry::metrics::{ExceededLimit, Sizes};
use parking_lot::Mutex;

use super::{Claimant, Duty};

/// The memory of all clients is this many times that of one.
const MEMORY_SHARES: usize = 4;

/// A shared resource. Clones refer to the same one.
#[derive(Clone, Debug)]
pub struct Capacity(Arc<Pool>);

#[derive(Debug)]
struct Pool {
    limit: ExceededLimit,
    total: usize,
    per_client: usize,
    sizes: Option<&'static Sizes>,
    ledger: Mutex<Ledger>,
}

#[derive(Debug, Default)]
struct Ledger {
    held: BTreeMap<Claimant, usize>,
    /// The sum of all clients, followed by that of each duty.
    used: [usize; 1 + Duty::ALL.len()],
}

/// A refusal. Its text names the limit and the setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Exhausted {
    limit: ExceededLimit,
    maximum: usize,
    /// Whether only the claimant's own share is used up.
    pub is_of_client: bool,
}

impl fmt::Display for Exhausted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let party = if self.is_of_client { "address" } else { "agent" };
        let Self { limit, maximum, .. } = self;
        write!(f, "This {party} has reached its limit of {maximum} {} ({})", limit.unit(), limit.setting())
    }
}

impl Capacity {
    /// Creates a resource whose refusals are reported as `limit`.
    pub fn new(limit: ExceededLimit, total: usize, per_client: usize) -> Self {
        Self(Arc::new(Pool { limit, total, per_client, sizes: None, ledger: Mutex::default() }))
    }

    /// As [`Capacity::new`], and exports how much each claimant holds.
    pub fn measured(limit: ExceededLimit, total: usize, per_client: usize, sizes: &'static Sizes) -> Self {
        Self(Arc::new(Pool { limit, total, per_client, sizes: Some(sizes), ledger: Mutex::default() }))
    }

    /// Creates the memory for the open requests of an interface.
    pub fn memory(limit: ExceededLimit, bytes_per_client: usize) -> Self {
        Self::new(limit, bytes_per_client.saturating_mul(MEMORY_SHARES), bytes_per_client)
    }

    /// Takes an amount until the lease is dropped.
    ///
    /// # Errors
    /// The claimant's share or the total is used up.
    pub fn take(&self, claimant: Claimant, amount: usize) -> Result<Lease, Exhausted> {
        self.take_for(claimant, amount, false)
    }

    /// As [`Capacity::take`]. `waits`: the request may last for minutes.
    pub fn take_for(&self, claimant: Claimant, amount: usize, waits: bool) -> Result<Lease, Exhausted> {
        let mut lease = Lease { pool: self.0.clone(), claimant, amount: 0, waits };
        lease.grow(amount, self.0.limit)?;
        Ok(lease)
    }

    /// As [`Capacity::take`], for a caller that can do without. Nothing is reported.
    pub fn take_if_free(&self, claimant: Claimant, amount: usize) -> Option<Lease> {
        self.0.add(claimant, amount, false, self.0.limit).ok()?;
        Some(Lease { pool: self.0.clone(), claimant, amount, waits: false })
    }

    /// A lease that can grow later.
    pub fn empty_lease(&self, claimant: Claimant) -> Lease {
        Lease { pool: self.0.clone(), claimant, amount: 0, waits: false }
    }

    /// The amount of all leases.
    pub fn used(&self) -> usize {
        self.0.ledger.lock().used.iter().sum()
    }
}

impl Pool {
    fn add(&self, claimant: Claimant, amount: usize, waits: bool, limit: ExceededLimit) -> Result<(), Exhausted> {
        let usable = |maximum: usize| if waits { maximum - maximum / 8 } else { maximum };
        let total = if claimant.duty.is_some() { self.total.div_ceil(8) } else { self.total };

        let mut ledger = self.ledger.lock();
        let used = ledger.used[account(claimant)];
        let held = ledger.held.get(&claimant).copied().unwrap_or(0);
        if used.saturating_add(amount) > usable(total) {
            return Err(Exhausted { limit, maximum: usable(total), is_of_client: false });
        }

        let left = total - (used - held);
        let share = usable(self.per_client.min(left - left / 4));
        if held + amount > share {
            return Err(Exhausted { limit: limit.of_client(), maximum: share, is_of_client: true });
        }

        self.record(&mut ledger, claimant, held, held + amount);
        Ok(())
    }

    fn subtract(&self, claimant: Claimant, amount: usize) {
        let mut ledger = self.ledger.lock();
        let held = ledger.held.get(&claimant).copied().unwrap_or(0);
        self.record(&mut ledger, claimant, held, held - amount);
    }

    fn record(&self, ledger: &mut Ledger, claimant: Claimant, before: usize, after: usize) {
        let used = &mut ledger.used[account(claimant)];
        *used = *used - before + after;
        match after {
            0 => ledger.held.remove(&claimant),
            _ => ledger.held.insert(claimant, after),
        };
        if let Some(sizes) = self.sizes.filter(|_| before != after) {
            sizes.change(before, after);
        }
    }
}

/// The claimant's index in [`Ledger::used`].
fn account(claimant: Claimant) -> usize {
    claimant.duty.map_or(0, |duty| duty as usize)
}

/// A part of a [`Capacity`].
#[derive(Debug)]
#[must_use = "it is given back when it is dropped"]
pub struct Lease {
    pool: Arc<Pool>,
    claimant: Claimant,
    amount: usize,
    waits: bool,
}

impl Lease {
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Takes more. A refusal is reported as `limit`, and leaves the lease as it is.
    pub fn grow(&mut self, amount: usize, limit: ExceededLimit) -> Result<(), Exhausted> {
        let added = self.pool.add(self.claimant, amount, self.waits, limit);
        added.inspect_err(|exhausted| exhausted.limit.report(self.claimant.address))?;
        self.amount += amount;
        Ok(())
    }

    /// Changes the amount. Lowering it never fails.
    pub fn resize(&mut self, amount: usize) -> Result<(), Exhausted> {
        if amount > self.amount {
            return self.grow(amount - self.amount, self.pool.limit);
        }
        self.pool.subtract(self.claimant, self.amount - amount);
        self.amount = amount;
        Ok(())
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.pool.subtract(self.claimant, self.amount);
    }
}

#[cfg(test)]
mod tests {
    use std::{iter::from_fn, net::IpAddr};

    use super::*;

    fn client(number: u8) -> Claimant {
        Claimant::client(IpAddr::from([10, 0, 0, number]))
    }

    fn fill(capacity: &Capacity, claimant: Claimant, waits: bool) -> Vec<Lease> {
        from_fn(|| capacity.take_for(claimant, 1, waits).ok()).collect()
    }

    #[test]
    fn each_client_leaves_room_for_the_next() {
        for (per_client, waits, expected) in [
            (usize::MAX, false, [48, 12, 3, 1, 0]),
            (16, false, [16, 16, 16, 12, 3]),
            (16, true, [14, 14, 14, 14, 0]),
            (0, false, [0; 5]),
        ] {
            let capacity = Capacity::new(ExceededLimit::HttpMemory, 64, per_client);
            let held = [1, 2, 3, 4, 5].map(|number| fill(&capacity, client(number), waits));
            assert_eq!(held.each_ref().map(Vec::len), expected, "{per_client} {waits}");
            assert_eq!(capacity.take(client(1), 1).is_ok(), waits, "waiting requests leave room for short ones");

            drop(held);
            assert_eq!((capacity.used(), capacity.0.ledger.lock().held.len()), (0, 0));
        }
    }

    #[test]
    fn each_duty_has_a_reserve_that_no_single_node_can_fill() {
        let capacity = Capacity::new(ExceededLimit::HttpMemory, 64, 64);
        let _clients = [1, 2, 3, 4].map(|number| fill(&capacity, client(number), false));
        assert!(!capacity.take(client(5), 1).unwrap_err().is_of_client);

        let duties = Duty::ALL.map(|duty| fill(&capacity, client(1).on(duty), false));
        assert_eq!(duties.each_ref().map(Vec::len), [6; 4]);
        assert!(capacity.take(client(2).on(Duty::Tokens), 1).is_ok());
    }

    #[test]
    fn a_refused_change_keeps_the_lease_and_names_the_setting() {
        let capacity = Capacity::memory(ExceededLimit::HttpMemory, 100);
        let mut lease = capacity.take(client(1), 60).unwrap();
        assert_eq!(
            lease.resize(101).unwrap_err().to_string(),
            "This address has reached its limit of 100 bytes for open requests (limits.request_memory_per_client)"
        );
        assert_eq!(capacity.used(), 60);
        for amount in [100, 10] {
            lease.resize(amount).unwrap();
            assert_eq!(capacity.used(), amount);
        }
    }
}
