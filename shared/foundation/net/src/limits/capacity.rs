//! A resource that clients share, such as connections or bytes of memory.
//!
//! - A claimant gets at most its own limit, and at most three quarters of what the others leave.
//! - Requests that wait for a long time leave an eighth of the share and of the total to short ones.
//! - Each [`Duty`] has a reserve of an eighth on top of the total, which its claimants share by the same rules.
//! - A resource that takes memory also ends where the [`Budget`] does.
//!
//! Nothing waits here: an excess is refused, counted and logged. Only claimants that hold something have an entry.

use std::{collections::BTreeMap, fmt, sync::Arc};

use lictor_telemetry::metrics::{ExceededLimit, Sizes};
use parking_lot::Mutex;

use super::{Budget, Claimant, Duty, budget::fair_share};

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
    backing: Option<Backing>,
    ledger: Mutex<Ledger>,
}

/// The memory behind a pool.
#[derive(Clone, Copy, Debug)]
struct Backing {
    budget: &'static Budget,
    unit_bytes: usize,
}

#[derive(Debug, Default)]
struct Ledger {
    held: BTreeMap<Claimant, usize>,
    /// The sum of all clients, followed by that of each duty.
    accounts: [Account; 1 + Duty::ALL.len()],
}

#[derive(Clone, Copy, Debug, Default)]
struct Account {
    used: usize,
    /// The part of `used` that belongs to requests that wait.
    waiting: usize,
}

/// The most that an account, and one claimant in it, may hold.
struct Bounds {
    total: usize,
    share: usize,
    is_total_of_budget: bool,
    is_share_of_budget: bool,
}

/// A refusal. Its text names the limit and the setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Exhausted {
    limit: ExceededLimit,
    maximum: usize,
    /// Whether the memory budget is the cause, and not the limit's own setting.
    pub is_of_budget: bool,
    /// Whether only the claimant's own share is used up.
    pub is_of_client: bool,
}

impl Exhausted {
    /// What an operator changes to raise the limit.
    pub fn setting(&self) -> &'static str {
        if self.is_of_budget { ExceededLimit::BUDGET } else { self.limit.setting() }
    }
}

impl fmt::Display for Exhausted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let party = if self.is_of_client { "address" } else { "agent" };
        let Self { limit, maximum, .. } = self;
        write!(f, "This {party} has reached its limit of {maximum} {} ({})", limit.unit(), self.setting())
    }
}

impl Capacity {
    /// Creates a resource whose refusals are reported as `limit`.
    pub fn new(limit: ExceededLimit, total: usize, per_client: usize) -> Self {
        Self(Arc::new(Pool { limit, total, per_client, sizes: None, backing: None, ledger: Mutex::default() }))
    }

    /// As [`Capacity::new`], and exports how much each claimant holds.
    pub fn measured(limit: ExceededLimit, total: usize, per_client: usize, sizes: &'static Sizes) -> Self {
        Self::new(limit, total, per_client).with(|pool| pool.sizes = Some(sizes))
    }

    /// Creates the memory for the open requests of an interface.
    pub fn memory(limit: ExceededLimit, bytes_per_client: usize) -> Self {
        Self::new(limit, bytes_per_client.saturating_mul(MEMORY_SHARES), bytes_per_client).weighing(1)
    }

    /// Counts each unit of a new resource as this many bytes of the process's budget.
    #[must_use]
    pub fn weighing(self, unit_bytes: usize) -> Self {
        self.with(|pool| pool.backing = Budget::installed().map(|budget| Backing { budget, unit_bytes }))
    }

    fn with(mut self, change: impl FnOnce(&mut Pool)) -> Self {
        change(Arc::get_mut(&mut self.0).expect("a new resource has no clone and no lease"));
        self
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

    /// As [`Capacity::empty_lease`], for a request that may last for minutes.
    pub fn waiting_lease(&self, claimant: Claimant) -> Lease {
        Lease { pool: self.0.clone(), claimant, amount: 0, waits: true }
    }

    /// The amount of all leases.
    pub fn used(&self) -> usize {
        self.0.ledger.lock().accounts.iter().map(|account| account.used).sum()
    }
}

impl Pool {
    fn add(&self, claimant: Claimant, amount: usize, waits: bool, limit: ExceededLimit) -> Result<(), Exhausted> {
        let mut ledger = self.ledger.lock();
        let (account, held) = ledger.of(claimant);
        let Bounds { total, share, is_total_of_budget, is_share_of_budget } =
            self.bounds(claimant, account.used - held, waits);

        let grown = Account {
            used: account.used.saturating_add(amount),
            waiting: account.waiting.saturating_add(if waits { amount } else { 0 }),
        };
        // A small budget can lower a share below what its client holds. The reserve stays open to that client.
        let fits_reserve = || !waits && self.backing.is_some_and(|backing| backing.fits_reserve(grown));

        if grown.used > total && !(is_total_of_budget && fits_reserve()) {
            return Err(Exhausted { limit, maximum: total, is_of_budget: is_total_of_budget, is_of_client: false });
        }
        if held + amount > share && !(is_share_of_budget && fits_reserve()) {
            let limit = if is_share_of_budget { limit } else { limit.of_client() };
            return Err(Exhausted { limit, maximum: share, is_of_budget: is_share_of_budget, is_of_client: true });
        }

        if let Err(maximum) = self.draw(account, grown) {
            return Err(Exhausted { limit, maximum, is_of_budget: true, is_of_client: false });
        }
        self.record(&mut ledger, claimant, grown, held, held + amount);
        Ok(())
    }

    fn subtract(&self, claimant: Claimant, amount: usize, waits: bool) {
        let mut ledger = self.ledger.lock();
        let (account, held) = ledger.of(claimant);
        let shrunk = Account { used: account.used - amount, waiting: account.waiting - if waits { amount } else { 0 } };
        self.draw(account, shrunk).expect("a lower amount always fits");
        self.record(&mut ledger, claimant, shrunk, held, held - amount);
    }

    fn room(&self, claimant: Claimant, waits: bool) -> usize {
        // The lock keeps the account in step with what the budget has recorded for it.
        let ledger = self.ledger.lock();
        let (account, held) = ledger.of(claimant);
        let bounds = self.bounds(claimant, account.used - held, waits);
        let in_pool = bounds.total.saturating_sub(account.used).min(bounds.share.saturating_sub(held));
        self.backing.map_or(in_pool, |backing| in_pool.min(backing.room(account, waits)))
    }

    fn bounds(&self, claimant: Claimant, used_by_others: usize, waits: bool) -> Bounds {
        let usable = |maximum: usize| if waits { maximum - maximum / 8 } else { maximum };
        let configured = if claimant.duty.is_some() { self.total.div_ceil(8) } else { self.total };
        let affordable = self.backing.map_or(usize::MAX, |backing| backing.budget.per_pool() / backing.unit_bytes);

        let total = configured.min(affordable);
        let share = self.per_client.min(fair_share(total.saturating_sub(used_by_others)));
        Bounds {
            total: usable(total),
            share: usable(share),
            is_total_of_budget: total < configured,
            is_share_of_budget: total < configured && share < self.per_client,
        }
    }

    /// Changes what an account takes from the budget. The error is the number of units that the budget allows.
    fn draw(&self, before: Account, after: Account) -> Result<(), usize> {
        let Some(backing) = self.backing else { return Ok(()) };
        let [before, after] = [before, after].map(|account| backing.shared_bytes(account));
        if before == after {
            return Ok(());
        }
        backing.budget.draw(before, after).map_err(|bytes| bytes / backing.unit_bytes)
    }

    fn record(&self, ledger: &mut Ledger, claimant: Claimant, account: Account, before: usize, after: usize) {
        ledger.accounts[account_index(claimant)] = account;
        match after {
            0 => ledger.held.remove(&claimant),
            _ => ledger.held.insert(claimant, after),
        };
        if let Some(sizes) = self.sizes.filter(|_| before != after) {
            sizes.change(before, after);
        }
    }
}

impl Backing {
    /// The bytes that an account takes from the shared part of the budget.
    fn shared_bytes(self, account: Account) -> usize {
        account.waiting * self.unit_bytes + self.short_bytes(account).saturating_sub(self.budget.reserve)
    }

    fn fits_reserve(self, account: Account) -> bool {
        account.used - account.waiting <= self.budget.reserve / self.unit_bytes
    }

    fn short_bytes(self, account: Account) -> usize {
        (account.used - account.waiting) * self.unit_bytes
    }

    /// The units by which the budget lets an account grow.
    fn room(self, account: Account, waits: bool) -> usize {
        let drawn = self.shared_bytes(account);
        let of_reserve = if waits { 0 } else { self.budget.reserve.saturating_sub(self.short_bytes(account)) };
        (self.budget.allowance(drawn).saturating_sub(drawn) + of_reserve) / self.unit_bytes
    }
}

impl Ledger {
    /// The claimant's account, and its own part of it.
    fn of(&self, claimant: Claimant) -> (Account, usize) {
        (self.accounts[account_index(claimant)], self.held.get(&claimant).copied().unwrap_or(0))
    }
}

fn account_index(claimant: Claimant) -> usize {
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

    /// By how much it can certainly grow now.
    pub fn room(&self) -> usize {
        self.pool.room(self.claimant, self.waits)
    }

    /// Takes more. A refusal is reported as `limit`, and leaves the lease as it is.
    pub fn grow(&mut self, amount: usize, limit: ExceededLimit) -> Result<(), Exhausted> {
        let added = self.pool.add(self.claimant, amount, self.waits, limit);
        added.inspect_err(|exhausted| exhausted.limit.report_with(self.claimant.address, exhausted.setting()))?;
        self.amount += amount;
        Ok(())
    }

    /// Changes the amount. Lowering it never fails.
    pub fn resize(&mut self, amount: usize) -> Result<(), Exhausted> {
        if amount > self.amount {
            return self.grow(amount - self.amount, self.pool.limit);
        }
        self.pool.subtract(self.claimant, self.amount - amount, self.waits);
        self.amount = amount;
        Ok(())
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.pool.subtract(self.claimant, self.amount, self.waits);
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
    fn full_pools_stay_within_the_budget_and_leave_room_for_short_requests() {
        let budget: &Budget = Box::leak(Box::new(Budget::new(150 << 20, false)));
        let backing = Backing { budget, unit_bytes: 32 << 10 };
        let pool = || Capacity::new(ExceededLimit::HttpMemory, 20_000, 5000).with(|pool| pool.backing = Some(backing));
        let pools = [(); 12].map(|()| pool());
        let (lookups, misused) = pools.split_first().unwrap();

        let mut held = Vec::new();
        for (capacity, waits) in [(lookups, true)].into_iter().chain(misused.iter().map(|pool| (pool, false))) {
            for number in 1..=8 {
                let mut lease = capacity.take_for(client(number), 0, waits).unwrap();
                lease.resize(lease.room()).unwrap();
                let refusal = lease.resize(lease.amount() + 1).unwrap_err().to_string();
                assert!(refusal.ends_with("(limits.memory_budget)"), "{refusal}");
                held.push(lease);
            }
        }
        let used: usize = pools.iter().map(Capacity::used).sum();
        assert!((48 << 20..56 << 20).contains(&(used * backing.unit_bytes)), "{used}");

        assert!(lookups.take_for(client(1), 1, true).is_err());
        assert_eq!(fill(lookups, client(1), false).len(), budget.reserve / backing.unit_bytes);
        assert!(misused[0].take(client(1).on(Duty::Tokens), 1).is_ok());

        drop(held);
        assert_eq!(budget.allowance(0), budget.per_pool());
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
