//! What the reconciler remembers about one container between its inspections.

use std::collections::BTreeSet;

use lictor_agent::containers::ContainerService;
use lictor_base::text::beginning;
use lictor_registry::model::Status;
use tokio::time::Instant;

use crate::{container::Container, services::DeclarationError, stop::StopSignal};

/// Maximum length of a reason in the log, in bytes. It may quote a label.
const REASON_MAX: usize = 512;
/// The number of further inspections after an event. Podman 4 announces a health check before it stores the result.
const FOLLOW_UPS: u8 = 2;

#[derive(Default)]
pub struct TrackedContainer {
    /// Empty before the first inspection.
    pub name: String,
    /// The result of the last inspection; `None` before the first one.
    pub services: Option<Vec<ContainerService>>,
    /// The ID of the container whose addresses it has.
    pub network_of: Option<String>,
    /// Whether the last inspection has failed.
    pub is_unreadable: bool,
    /// Why the last inspection has not given all services, with the container's name or ID.
    pub problem: Option<String>,
    /// The logged reasons for not registering it.
    warned: BTreeSet<String>,
    follow_ups: u8,
    stop: Option<StopSignal>,
    /// Its services are critical until then.
    stopping_until: Option<Instant>,
}

impl TrackedContainer {
    /// Records an inspection and its problems. Returns the services to register.
    pub fn record_inspection(
        &mut self,
        container: &Container,
        declared: Vec<Result<ContainerService, DeclarationError>>,
    ) -> Vec<ContainerService> {
        self.name = container.name().into();
        self.network_of.clone_from(&container.network_of);
        self.stop = StopSignal::of(&container.config);

        for problem in declared.iter().filter_map(|service| service.as_ref().err()) {
            self.warn_once(&problem.to_string());
            if problem.is_mistake() {
                self.problem.get_or_insert_with(|| format!("{}: {problem}", self.name));
            }
        }

        let mut services: Vec<_> = declared.into_iter().flatten().collect();
        if self.stopping_until.is_some() {
            services.iter_mut().for_each(mark_stopping);
        }
        services
    }

    pub fn on_start(&mut self) {
        self.stopping_until = None;
    }

    pub fn on_change(&mut self) {
        self.follow_ups = FOLLOW_UPS;
    }

    /// Makes the services critical and returns true if this signal stops the container.
    pub fn on_signal(&mut self, signal: i32, now: Instant) -> bool {
        let Some(stop) = self.stop.filter(|stop| stop.signal == signal) else { return false };
        self.stopping_until = Some(now + stop.duration);
        self.services.iter_mut().flatten().for_each(mark_stopping);
        true
    }

    /// Call it at regular intervals. Returns whether the container needs an inspection.
    pub fn tick(&mut self, now: Instant) -> bool {
        let has_survived = self.stopping_until.take_if(|until| *until <= now).is_some();
        let is_due = self.is_unreadable || self.follow_ups > 0 || has_survived;
        self.follow_ups = self.follow_ups.saturating_sub(1);
        is_due
    }

    pub fn warn_once(&mut self, reason: &str) {
        let reason = beginning(reason, REASON_MAX);
        if self.warned.insert(reason.to_owned()) {
            tracing::warn!(container = %self.name, reason, "container not registered");
        }
    }
}

fn mark_stopping(service: &mut ContainerService) {
    service.status = Status::Critical;
    service.output = "The container is stopping".into();
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use lictor_agent::definition::ServiceDefinition;
    use serde_json::json;

    use super::*;

    fn inspect(tracked: &mut TrackedContainer) -> Status {
        let definition = ServiceDefinition::from_file(&json!({"name": "web"})).unwrap();
        let service =
            ContainerService { container: "c1".into(), definition, status: Status::Passing, output: String::new() };
        let found = tracked.record_inspection(&Container::default(), vec![Ok(service)]);
        tracked.services.insert(found)[0].status
    }

    #[test]
    fn the_stop_signal_takes_a_container_out_of_traffic_for_a_time() {
        let mut tracked = TrackedContainer::default();
        let now = Instant::now();
        inspect(&mut tracked);
        assert!(!tracked.on_signal(1, now));
        assert_eq!(inspect(&mut tracked), Status::Passing);

        assert!(tracked.on_signal(15, now));
        assert_eq!(tracked.services.as_ref().unwrap()[0].status, Status::Critical);
        for (seconds, is_due, status) in [(59, false, Status::Critical), (60, true, Status::Passing)] {
            assert_eq!(tracked.tick(now + Duration::from_secs(seconds)), is_due);
            assert_eq!(inspect(&mut tracked), status);
        }

        tracked.on_signal(15, now);
        tracked.on_start();
        assert_eq!(inspect(&mut tracked), Status::Passing);
    }

    #[test]
    fn an_event_causes_further_inspections() {
        let mut tracked = TrackedContainer::default();
        tracked.on_change();
        assert_eq!([Instant::now(); 3].map(|now| tracked.tick(now)), [true, true, false]);
    }

    #[test]
    fn only_mistakes_reach_the_doctor() {
        let no_port = DeclarationError::NoPort { variable: "a".into(), remedy: "b" };
        for (problem, expected) in [(no_port, false), (DeclarationError::NoAddress, true)] {
            let mut tracked = TrackedContainer::default();
            tracked.record_inspection(&Container::default(), vec![Err(problem)]);
            assert_eq!(tracked.problem.is_some(), expected);
        }
    }
}
