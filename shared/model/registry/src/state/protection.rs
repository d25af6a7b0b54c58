//! Protection against mass failures: if many nodes vanish at the same time, the cause is
//! more likely the network than the nodes.
//!
//! An instance has *vanished* if the only critical check on it is the gossip pool's check of its node. If more
//! than a share of a service's instances vanish within a time window, they continue to be served. Instances
//! whose own checks fail are never protected. Protection ends when enough other instances have come, or when
//! the vanished ones are deregistered.
//!
//! A pure function of the state: the time at which a node vanished is in its check
//! ([`Check::since`](crate::model::Check)), so no clock is needed. For a service without vanished
//! instances, protection adds no cost.

use std::time::Duration;

use lictor_base::time::Time;

use super::{Instance, State};
use crate::model::Status;

/// The conditions for serving the instances of vanished nodes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Protection {
    /// The share of instances, 0 to 1, that must be exceeded.
    pub threshold: f64,
    /// The time window.
    pub window: Duration,
}

/// The threshold is never NaN.
impl Eq for Protection {}

impl Instance {
    /// When its node vanished, if that is the only reason not to serve the instance.
    fn vanished(&self, worst: Status) -> Option<Time> {
        let mut since = None;
        for check in self.checks.iter() {
            if check.is_liveness() && check.status == Status::Critical {
                since = Some(check.since);
            } else if check.status > worst {
                return None;
            }
        }
        since
    }
}

/// The protected instances of a service.
#[derive(Debug, Default)]
pub struct Protected {
    worst: Status,
    /// When their nodes vanished.
    spans: Vec<(Time, Time)>,
}

impl Protected {
    pub fn contains(&self, instance: &Instance) -> bool {
        let is_within = |since: Time| self.spans.iter().any(|(first, last)| (*first..=*last).contains(&since));
        !self.spans.is_empty() && instance.vanished(self.worst).is_some_and(is_within)
    }
}

impl State {
    /// The protected instances of a service, for a lookup to which `worst` is the worst healthy status.
    pub fn protected(&self, name: &str, worst: Status, protection: Option<Protection>) -> Protected {
        let Some(protection) = protection.filter(|_| worst != Status::Critical) else { return Protected::default() };
        let mut vanished = Vec::new();
        let mut healthy = 0;
        for instance in self.instances(name) {
            if instance.status() <= worst {
                healthy += 1;
            } else {
                vanished.extend(instance.vanished(worst));
            }
        }
        Protected { worst, spans: protection.spans(vanished, healthy) }
    }
}

impl Protection {
    /// The time spans in which enough instances vanished together.
    fn spans(&self, mut vanished: Vec<Time>, healthy: usize) -> Vec<(Time, Time)> {
        vanished.sort_unstable();
        let window_ms = u64::try_from(self.window.as_millis()).unwrap_or(u64::MAX);
        let mut spans: Vec<(Time, Time)> = Vec::new();
        let mut end = 0;
        for (begin, first) in vanished.iter().enumerate() {
            while vanished.get(end).is_some_and(|time| time.0 - first.0 <= window_ms) {
                end += 1;
            }
            let together = end - begin;
            if as_float(together) > self.threshold * as_float(healthy + together) {
                let last = vanished[end - 1];
                match spans.last_mut() {
                    Some(span) if span.1 >= *first => span.1 = last,
                    _ => spans.push((*first, last)),
                }
            }
        }
        spans
    }
}

#[allow(clippy::cast_precision_loss, reason = "a service has far fewer than 2^52 instances")]
fn as_float(count: usize) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::state::StateWithKeys;
    use crate::{
        command::{Command, Registration},
        model::{Check, Index, Node, SERF_HEALTH, Service},
    };

    const HALF: Protection = Protection { threshold: 0.5, window: Duration::from_mins(1) };

    /// An instance on its own node: its status, and when its node vanished, in seconds.
    type Placed = (Status, Option<u64>);

    fn state(instances: &[Placed]) -> StateWithKeys {
        let mut state = StateWithKeys::default();
        let mut put = |time_s: u64, node: usize, service: Option<Service>, check: Check| {
            let node = Node { name: format!("n{node:03}").as_str().into(), ..Node::default() };
            let registration = Registration { node, skip_node_update: true, service, checks: vec![check] };
            let index = Index(state.index().0 + 1);
            state.apply(index, Time(time_s * 1000), &Command::Register(Box::new(registration)));
        };
        for (node, (status, vanished)) in instances.iter().enumerate() {
            let service = Service { id: "web".into(), name: "web".into(), ..Service::default() };
            let own = Check { id: "own".into(), service_id: "web".into(), status: *status, ..Check::default() };
            put(1, node, Some(service), own);
            let alive = Check { id: SERF_HEALTH.into(), status: Status::Passing, ..Check::default() };
            put(1, node, None, alive.clone());
            if let Some(time_s) = vanished {
                put(*time_s, node, None, Check { status: Status::Critical, ..alive });
            }
        }
        state
    }

    fn served(state: &StateWithKeys, worst: Status, protection: Option<Protection>) -> String {
        let protected = state.protected("web", worst, protection);
        let served =
            state.instances("web").filter(|instance| instance.status() <= worst || protected.contains(instance));
        let nodes = served.map(|instance| instance.node.name[3..].to_string());
        nodes.collect::<Vec<_>>().join("")
    }

    #[test]
    fn many_that_vanish_at_once_are_served_and_others_are_not() {
        use Status::{Critical, Passing, Warning};
        let gone = |time_s| (Passing, Some(time_s));
        let table: &[(&str, &[Placed], &str)] = &[
            ("nothing is wrong", &[(Passing, None), (Passing, None)], "01"),
            ("one of three", &[(Passing, None), gone(100), (Passing, None)], "02"),
            ("half is not more than half", &[(Passing, None), gone(100)], "0"),
            ("two of three", &[(Passing, None), gone(100), gone(130)], "012"),
            ("all", &[gone(100), gone(160)], "01"),
            ("one after the other", &[(Passing, None), gone(100), gone(200), (Passing, None)], "03"),
            ("their own checks failed", &[(Critical, None), (Critical, None), (Passing, None)], "2"),
            ("both failed", &[(Critical, Some(100)), gone(100), (Passing, None)], "2"),
            ("those that vanished long ago stay out", &[gone(10), gone(1000), gone(1010), (Passing, None)], "123"),
            ("a warning is not passing", &[(Warning, Some(100)), gone(100), gone(100)], "12"),
        ];
        for (what, instances, expected) in table {
            assert_eq!(served(&state(instances), Passing, Some(HALF)), *expected, "{what}");
        }
        let warned = state(&[(Warning, Some(100)), gone(100), (Critical, Some(100))]);
        assert_eq!(served(&warned, Warning, Some(HALF)), "01");
        assert_eq!(served(&warned, Warning, None), "");
    }

    #[test]
    fn it_ends_when_enough_others_have_come() {
        let mut instances = vec![(Status::Passing, Some(100)); 4];
        for _ in 0..4 {
            assert_eq!(served(&state(&instances), Status::Passing, Some(HALF)).len(), instances.len());
            instances.push((Status::Passing, None));
        }
        assert_eq!(served(&state(&instances), Status::Passing, Some(HALF)), "4567");
    }

    proptest! {
        #[test]
        fn protection_only_adds_what_vanished(
            instances in prop::collection::vec((prop::sample::select(&Status::ALL[..]), prop::option::of(1..500_u64)), 0..12),
            threshold in 0.0..1.0_f64,
            window_s in 0..200_u64,
        ) {
            let state = state(&instances);
            let protection = Protection { threshold, window: Duration::from_secs(window_s) };
            let protected = state.protected("web", Status::Warning, Some(protection));
            for (instance, (status, vanished)) in state.instances("web").zip(&instances) {
                prop_assert!(!protected.contains(instance) || (vanished.is_some() && *status != Status::Critical));
            }
        }
    }
}
