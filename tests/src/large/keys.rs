//! The keys, from `large/0000000` on, each with a value of 100 bytes derived from its number.

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use serde_json::{Value, json};

use super::connection::Connection;
use crate::agent::Agent;

/// Length of each value, in bytes.
pub const VALUE_BYTES: usize = 100;
/// Keys per transaction: the maximum number of operations.
const KEYS_AT_ONCE: usize = 64;
/// Transactions in flight.
const WRITERS: usize = 16;
/// Number of keys whose values are checked.
const SAMPLE: usize = 500;

fn name(number: usize) -> String {
    format!("large/{number:07}")
}

fn value(number: usize) -> String {
    // Random letters and digits, which compress about as badly as typical values.
    let mut random = SmallRng::seed_from_u64(number as u64);
    (0..VALUE_BYTES).map(|_| char::from(random.sample(rand::distr::Alphanumeric))).collect()
}

/// Sets this many keys through all of these servers.
///
/// # Errors
/// A transaction failed.
pub fn fill(servers: &[SocketAddr], keys: usize) -> Result<(), String> {
    let next = AtomicUsize::new(0);
    thread::scope(|scope| {
        let write = |writer: usize| {
            let mut connection = Connection::new(servers[writer % servers.len()]);
            loop {
                let first = next.fetch_add(KEYS_AT_ONCE, Ordering::Relaxed);
                if first >= keys {
                    return Ok(());
                }
                set(&mut connection, first..keys.min(first + KEYS_AT_ONCE))?;
            }
        };
        let writers: Vec<_> = (0..WRITERS).map(|writer| scope.spawn(move || write(writer))).collect();
        writers.into_iter().try_for_each(|writer| writer.join().map_err(|_| "a writer panicked".to_owned())?)
    })
}

fn set(connection: &mut Connection, numbers: std::ops::Range<usize>) -> Result<(), String> {
    let first = numbers.start;
    let operations = numbers
        .map(|number| json!({"KV": {"Verb": "set", "Key": name(number), "Value": BASE64_STANDARD.encode(value(number).as_bytes())}}));
    let body = Value::from(operations.collect::<Vec<_>>()).to_string();
    match connection.send("PUT", "/v1/txn", body.as_bytes()) {
        Ok((200, _)) => Ok(()),
        Ok((status, body)) => {
            Err(format!("keys from {first} on: {status} {}", String::from_utf8_lossy(&body[..body.len().min(200)])))
        }
        Err(error) => Err(format!("keys from {first} on: {error}")),
    }
}

/// Checks, with stale reads, that the server has all keys, and compares a sample of the values.
///
/// # Errors
/// Missing keys or wrong values, or the server does not respond.
pub fn check(server: &Agent, keys: usize) -> Result<(), String> {
    let client = server.http().with_time_out(super::steps::STEP_LIMIT);
    let names = client.json("/v1/kv/large/?keys&stale")?;
    let names = names.as_array().ok_or("no list of keys")?;
    if names.len() != keys {
        return Err(format!("{} has {} keys, and {keys} were set", server.name, names.len()));
    }
    for number in (0..keys).step_by((keys / SAMPLE).max(1)) {
        if names[number] != name(number) {
            return Err(format!("{} has {} instead of {}", server.name, names[number], name(number)));
        }
        let answer = client.get(&format!("/v1/kv/{}?raw&stale", name(number)))?;
        if answer.text() != value(number) {
            return Err(format!("{}: {} is {} {}", server.name, name(number), answer.status, answer.text()));
        }
    }
    Ok(())
}
