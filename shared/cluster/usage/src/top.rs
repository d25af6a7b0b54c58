//! The hosts, tokens and key prefixes that cost the servers most.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{Cost, Coverage, Reports, report::Spender};

/// A host, a token or a key prefix, with its requests per second over the last 15 to 30 seconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "TopEntry", rename_all = "PascalCase")]
pub struct Entry {
    /// The node, the accessor ID or the prefix.
    pub name: String,
    /// Of a token; empty without `acl:read`.
    pub description: String,
    /// The host from which most of it comes.
    pub node: String,
    #[serde(flatten)]
    pub cost: Cost,
    /// Its part of the whole load, from 0 to 1.
    pub share: f32,
}

/// The costliest clients, the costliest first.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Top {
    pub coverage: Coverage,
    pub total: Cost,
    pub hosts: Vec<Entry>,
    pub tokens: Vec<Entry>,
    pub prefixes: Vec<Entry>,
}

/// Costs by name and host.
type Sums<'a, K> = BTreeMap<K, BTreeMap<&'a str, Cost>>;

impl Reports<'_> {
    /// Each list has at most `limit` entries. `shows_tokens` says whether the caller may see the descriptions of tokens.
    pub fn top(&self, limit: usize, shows_tokens: bool) -> Top {
        let mut hosts = Sums::<&str>::new();
        let mut tokens = Sums::<Uuid>::new();
        let mut prefixes = Sums::<&str>::new();
        let mut total = Cost::default();
        for host in self.hosts().filter(|host| self.is_current(host)) {
            for (Spender(token, prefix), cost) in &host.costs {
                total += *cost;
                let token = token.map(|token| tokens.entry(token).or_default());
                let prefix = (!prefix.is_empty()).then(|| prefixes.entry(prefix).or_default());
                for sums in [Some(hosts.entry(&host.name).or_default()), token, prefix].into_iter().flatten() {
                    *sums.entry(&host.name).or_default() += *cost;
                }
            }
        }

        let of_token = |token: &Uuid| self.description(Some(*token), shows_tokens);
        Top {
            coverage: self.coverage(),
            total,
            hosts: ranked(hosts, total, limit, |_| String::new()),
            tokens: ranked(tokens, total, limit, of_token),
            prefixes: ranked(prefixes, total, limit, |_| String::new()),
        }
    }
}

fn ranked<K: ToString>(sums: Sums<'_, K>, total: Cost, limit: usize, describe: impl Fn(&K) -> String) -> Vec<Entry> {
    let entry = |(name, by_host): (K, BTreeMap<&str, Cost>)| {
        let mut cost = Cost::default();
        by_host.values().for_each(|part| cost += *part);
        let node = by_host.iter().max_by(|one, other| one.1.load().total_cmp(&other.1.load()));
        let node = node.map_or_default(|(node, _)| (*node).to_owned());
        let share = cost.load() / total.load().max(f32::MIN_POSITIVE);
        Entry { name: name.to_string(), description: describe(&name), node, cost, share }
    };
    let mut entries: Vec<Entry> = sums.into_iter().map(entry).collect();
    entries.sort_by(|one, other| other.share.total_cmp(&one.share));
    entries.truncate(limit);
    entries
}
