//! Asks all servers about themselves, and decides which of them are better than others.
//!
//! Slowness counts only in comparison. Otherwise the quickest of some overloaded servers would get all streams and requests.

use std::{collections::HashMap, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use lictor_base::backoff::slowdown;
use lictor_registry::view::Age;
use tokio::time::{Instant, timeout_at};

use super::Servers;

/// At this age of a server's state or of its own view, a node looks for a better server. It has then moved before its view lags.
pub const BETTER_SERVER_AGE: Duration = Duration::from_secs(3);

/// A server that does not answer a probe within this time is silent.
const PROBE_LIMIT: Duration = Duration::from_millis(400);
/// In a large pool, it must also be this many times as slow as the quickest server.
const SLOWNESS_FACTOR: u32 = 4;
/// A server that responds within this time has room on its link and its processors.
const PROMPT_RESPONSE: Duration = Duration::from_millis(50);

/// What a server says about itself.
#[derive(Clone, Debug)]
pub struct ServerCondition {
    /// The RPC address of the leader that it knows.
    pub leader: Option<String>,
    /// The age of its state.
    pub age: Age,
}

/// The servers by their condition. Each is in at most one list.
#[derive(Clone, Debug, Default)]
pub struct ProbeResult {
    /// The servers that follow a leader.
    pub working: Vec<String>,
    /// Those that know a leader but have an old state, unless that is true of most servers.
    pub lagging: Vec<String>,
    /// Those that know no leader.
    pub(super) leaderless: Vec<String>,
    /// Those that did not answer, while others did.
    pub(super) silent: Vec<String>,
    /// The leader, if it can be asked directly.
    pub(super) leader: Option<String>,
    /// For a silent server, how long the probe has waited. Empty if most servers lag.
    response_times: HashMap<String, Duration>,
}

impl ProbeResult {
    /// Whether the server is silent or knows no leader.
    pub(super) fn is_unusable(&self, server: &String) -> bool {
        self.silent.contains(server) || self.leaderless.contains(server)
    }

    /// Whether other servers work, and this one does not.
    pub fn has_better_than(&self, server: &String) -> bool {
        !self.working.is_empty() && (self.is_unusable(server) || self.lagging.contains(server))
    }

    /// Whether all other working servers have answered promptly, or far sooner than this one. A link with fair queues lets a probe pass
    /// even when it is full, so a prompt answer of this server proves nothing.
    pub fn has_room_beside(&self, server: &String) -> bool {
        let others = self.working.iter().filter(|other| *other != server);
        let slowest_other = others.filter_map(|other| self.response_times.get(other)).max();
        match (self.response_times.get(server), slowest_other) {
            (Some(own), Some(other)) => *other <= PROMPT_RESPONSE.max(*own / SLOWNESS_FACTOR),
            _ => false,
        }
    }
}

/// Asks all candidates, and waits for those that are not silent.
pub(super) async fn probe(servers: &impl Servers) -> ProbeResult {
    let asked = servers.candidates();
    let start = Instant::now();
    let mut limit = PROBE_LIMIT * slowdown(servers.pool_size());
    let mut pending = FuturesUnordered::new();
    for server in &asked {
        pending.push(async move { (server, servers.condition_of(server).await) });
    }

    let mut answers = HashMap::new();
    while let Ok(Some((server, answer))) = timeout_at(start + limit, pending.next()).await {
        if let Ok(condition) = answer {
            answers.insert(server.clone(), (condition, start.elapsed()));
            limit = (start.elapsed() * SLOWNESS_FACTOR).clamp(PROBE_LIMIT, limit);
        }
    }
    classify(&asked, answers, limit, servers.is_relayed())
}

fn classify(
    asked: &[String],
    mut answers: HashMap<String, (ServerCondition, Duration)>,
    limit: Duration,
    is_relayed: bool,
) -> ProbeResult {
    let mut result = ProbeResult::default();
    if answers.is_empty() {
        // This node may be the slow one.
        return result;
    }

    for server in asked {
        let answer = answers.remove(server);
        result.response_times.insert(server.clone(), answer.as_ref().map_or(limit, |(_, time)| *time));
        let list = match answer {
            None => &mut result.silent,
            Some((ServerCondition { leader: None, .. }, _)) => &mut result.leaderless,
            Some((ServerCondition { leader: Some(named), age }, _)) => {
                if named == *server || !is_relayed {
                    result.leader = Some(named);
                }
                if age.assumed() < BETTER_SERVER_AGE { &mut result.working } else { &mut result.lagging }
            }
        };
        list.push(server.clone());
    }

    // A leader never lags, so it alone is no proof that a server could do better.
    if result.working.is_empty() || result.lagging.len() > asked.len() / 2 {
        result.working.append(&mut result.lagging);
        result.response_times.clear();
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each server has the age of its state in seconds and its response time in milliseconds, or is silent.
    fn result(servers: &[Option<(u64, u64)>]) -> ProbeResult {
        let asked: Vec<String> = (0..servers.len()).map(|number| number.to_string()).collect();
        let answer = |(age_s, time_ms)| {
            let condition = ServerCondition { leader: Some("1".into()), age: Age::Known(Duration::from_secs(age_s)) };
            (condition, Duration::from_millis(time_ms))
        };
        let answers = asked.iter().zip(servers).filter_map(|(name, server)| Some((name.clone(), answer((*server)?))));
        classify(&asked, answers.collect(), PROBE_LIMIT, true)
    }

    #[test]
    fn a_server_is_left_only_if_others_are_better() {
        let sound = Some((0, 1));
        let old = Some((9, 1));
        let far = Some((0, 300));
        for (case, servers, has_better, has_room) in [
            ("all are sound", &[sound, sound, sound][..], false, true),
            ("it lags", &[old, sound, sound], true, true),
            ("both followers lag", &[old, sound, old], false, false),
            ("two of five lag", &[old, sound, old, sound, sound], true, true),
            ("it lags, and the leader is out of reach", &[old, None, sound], true, true),
            ("it lags, and the others are out of reach", &[old, None, None], false, false),
            ("its link is full", &[far, sound, sound], false, true),
            ("its link loses the answer", &[None, sound, sound], true, true),
            ("this node's link is full", &[far, far, Some((0, 60))], false, false),
            ("this node's link loses the answer", &[None, far, far], true, false),
            ("all are busy", &[far, Some((0, 200)), Some((0, 20))], false, false),
            ("nobody answers", &[None, None, None], false, false),
        ] {
            let result = result(servers);
            let first = "0".to_owned();
            assert_eq!(
                (result.has_better_than(&first), result.has_room_beside(&first)),
                (has_better, has_room),
                "{case}"
            );
        }
    }
}
