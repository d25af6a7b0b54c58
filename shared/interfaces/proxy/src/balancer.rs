//! Chooses the instance for an attempt, and limits how many requests of a route are repeated.

use std::sync::{
    Arc,
    atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
};

use lictor_reads::{Balance, destination::Destination};

use crate::endpoint::{Endpoint, Endpoints};

/// 2^64 divided by the golden ratio. Its multiples spread evenly, so turns follow the weights without bursts.
const GOLDEN_STEP: u64 = 0x9E37_79B9_7F4A_7C15;
/// This many requests earn one repetition.
const REQUESTS_PER_RETRY: u32 = 5;
/// The repetitions that a route can save up, for the requests that are open at an instance when it ends.
const RETRY_BURST: u32 = 200;

/// The position of a route in its round. It outlasts plans, and starts at random so that hosts differ.
pub(crate) struct Turns(AtomicU64);

impl Default for Turns {
    fn default() -> Self {
        Self(AtomicU64::new(rand::random()))
    }
}

#[derive(Clone)]
struct Candidate {
    endpoint: Arc<Endpoint>,
    weight: u64,
    rank: u32,
}

/// Candidates that differ only in their weights.
struct Group {
    candidates: Vec<Candidate>,
    /// The sum of the weights up to and including each candidate.
    sums: Vec<u64>,
    has_equal_weights: bool,
}

impl Group {
    /// The candidates with the lowest cost.
    fn best<C: Ord + Copy>(all: &[Candidate], cost: impl Fn(&Candidate) -> C) -> Self {
        let costs: Vec<C> = all.iter().map(cost).collect();
        let lowest = costs.iter().min().copied();
        let best = all.iter().zip(costs).filter(|(_, cost)| Some(*cost) == lowest);
        let candidates: Vec<_> = best.map(|(candidate, _)| candidate.clone()).collect();

        let sums = candidates.iter().scan(0, |sum, candidate| {
            *sum += candidate.weight;
            Some(*sum)
        });
        let has_equal_weights = candidates.windows(2).all(|pair| pair[0].weight == pair[1].weight);
        Self { sums: sums.collect(), has_equal_weights, candidates }
    }

    fn at_turn(&self, turn: u64) -> Option<&Candidate> {
        let total = *self.sums.last()?;
        if self.has_equal_weights {
            return self.candidates.get((turn % self.candidates.len() as u64) as usize);
        }
        let point = ((u128::from(turn.wrapping_mul(GOLDEN_STEP)) * u128::from(total)) >> 64) as u64;
        self.candidates.get(self.sums.partition_point(|sum| *sum <= point))
    }

    fn choose(&self, balance: Balance, turn: u64) -> Option<&Arc<Endpoint>> {
        let chosen = match balance {
            Balance::RoundRobin => self.at_turn(turn)?,
            Balance::Random => self.at_turn(rand::random())?,
            // The less busy of two, relative to their weights.
            Balance::LeastRequest => {
                let turn: u64 = rand::random();
                let one = self.at_turn(turn)?;
                let other = self.at_turn(turn.wrapping_add(1))?;
                if one.endpoint.load() * other.weight <= other.endpoint.load() * one.weight { one } else { other }
            }
        };
        Some(&chosen.endpoint)
    }
}

pub(crate) struct Balancer {
    all: Vec<Candidate>,
    /// Those of the lowest rank.
    preferred: Group,
    balance: Balance,
}

impl Balancer {
    pub fn new(destination: &Destination, endpoints: &Endpoints) -> Self {
        let all = destination.targets.iter().map(|target| Candidate {
            endpoint: endpoints.get(&target.host, target.port),
            weight: target.weight.into(),
            rank: target.rank,
        });
        let all: Vec<_> = all.collect();
        Self { preferred: Group::best(&all, |candidate| candidate.rank), all, balance: destination.settings.balance }
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub fn has(&self, endpoint: &Arc<Endpoint>) -> bool {
        self.all.iter().any(|candidate| Arc::ptr_eq(&candidate.endpoint, endpoint))
    }

    /// Prefers instances that accept connections, then those that the request has not `tried`, then the lowest rank.
    pub fn choose(&self, turns: &Turns, tried: &[Arc<Endpoint>]) -> Option<Arc<Endpoint>> {
        if tried.is_empty() {
            let next = self.preferred.choose(self.balance, turns.0.fetch_add(1, Relaxed))?;
            if !next.is_avoided() {
                return Some(next.clone());
            }
        }

        let cost = |Candidate { endpoint, rank, .. }: &Candidate| {
            (endpoint.is_avoided(), tried.iter().any(|other| Arc::ptr_eq(other, endpoint)), *rank)
        };
        Group::best(&self.all, cost).choose(self.balance, rand::random()).cloned()
    }
}

/// Keeps repetitions from multiplying the load of a failing service.
#[derive(Default)]
pub(crate) struct RetryBudget {
    /// The number of requests until the budget is full again.
    debt: AtomicU32,
}

impl RetryBudget {
    pub fn earn(&self) {
        _ = self.debt.try_update(Relaxed, Relaxed, |debt| debt.checked_sub(1));
    }

    /// Returns whether a request may be repeated.
    pub fn spend(&self) -> bool {
        let add = |debt| Some(debt + REQUESTS_PER_RETRY).filter(|debt| *debt <= RETRY_BURST * REQUESTS_PER_RETRY);
        self.debt.try_update(Relaxed, Relaxed, add).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use lictor_reads::{ServiceSettings, destination::Target};

    use super::*;

    /// Has a target for each weight and rank.
    fn balancer(balance: Balance, targets: [(u32, u32); 3]) -> Balancer {
        let targets =
            (1..).zip(targets).map(|(port, (weight, rank))| Target { host: "host".into(), port, weight, rank });
        let settings = ServiceSettings { balance, ..ServiceSettings::default() };
        Balancer::new(
            &Destination { targets: targets.collect(), settings, ..Destination::default() },
            &Endpoints::default(),
        )
    }

    /// The percentage of each target.
    fn shares(balancer: &Balancer, tried: &[Arc<Endpoint>]) -> Vec<usize> {
        let turns = Turns::default();
        let chosen: Vec<_> = (0..10_000).filter_map(|_| balancer.choose(&turns, tried)).collect();
        let count = |own: &Candidate| chosen.iter().filter(|endpoint| Arc::ptr_eq(endpoint, &own.endpoint)).count();
        balancer.all.iter().map(|own| (count(own) + 50) / 100).collect()
    }

    #[test]
    fn turns_follow_weights_and_ranks() {
        for (targets, expected) in [
            ([(5, 0), (5, 0), (5, 0)], [33, 33, 33]),
            ([(1, 0), (9, 0), (90, 0)], [1, 9, 90]),
            ([(9, 2), (1, 1), (3, 1)], [0, 25, 75]),
        ] {
            assert_eq!(shares(&balancer(Balance::RoundRobin, targets), &[]), expected, "{targets:?}");
        }
    }

    #[test]
    fn a_further_attempt_takes_the_next_rank() {
        let balancer = balancer(Balance::Random, [(1, 0), (1, 1), (1, 2)]);
        assert_eq!(shares(&balancer, &[balancer.all[0].endpoint.clone()]), [0, 100, 0]);
    }

    #[test]
    fn least_request_spares_a_busy_instance() {
        let balancer = balancer(Balance::LeastRequest, [(1, 0), (1, 0), (1, 1)]);
        let route = crate::routes::Route::new(String::new(), crate::headers::Pseudonym::new(0));
        let _open = balancer.all[0].endpoint.clone().begin_use(route.into());
        assert_eq!(shares(&balancer, &[]), [0, 100, 0]);
    }

    #[test]
    fn after_a_burst_one_request_in_five_is_repeated() {
        let budget = RetryBudget::default();
        assert_eq!((0..1000).filter(|_| budget.spend()).count(), 200);
        assert_eq!((0..1000).inspect(|_| budget.earn()).filter(|_| budget.spend()).count(), 200);
    }
}
