//! What the other replicated stores have in common: three durable servers, and the same writes as Lictor gets.

use std::time::Instant;

use super::wrk::Answers;
use crate::{figure::quantile, processor::Processes};

pub const SERVERS: usize = 3;
pub const VALUE: [u8; 100] = [b'v'; 100];
/// The keys that measured writes change.
const WRITTEN_KEYS: usize = 1000;

/// Running servers, killed when dropped. A failed request causes a panic.
pub trait Store {
    /// Creates this many keys.
    fn fill(&self, count: usize);

    /// Writes to the first thousand keys through the leader, from this many connections with one request in flight each.
    fn write(&self, callers: usize, seconds: u64) -> Answers;

    fn processes(&self) -> Processes;
}

pub fn key(number: usize) -> String {
    format!("/{number:07}")
}

/// Lets one of `callers` write until `end`. Returns the latencies in milliseconds.
pub async fn write_until<E>(
    end: Instant,
    caller: usize,
    callers: usize,
    mut write: impl AsyncFnMut(String) -> Result<(), E>,
) -> Result<Vec<f64>, E> {
    let mut latencies = Vec::new();
    let mut number = caller;
    while Instant::now() < end {
        let began = Instant::now();
        write(key(number % WRITTEN_KEYS)).await?;
        latencies.push(began.elapsed().as_secs_f64() * 1000.0);
        number += callers;
    }
    Ok(latencies)
}

/// Sums up the latencies of all callers.
pub fn answers(latencies: &[Vec<f64>]) -> Answers {
    let all = latencies.concat();
    Answers { count: all.len() as f64, p50_ms: quantile(&all, 0.5), p99_ms: quantile(&all, 0.99) }
}
