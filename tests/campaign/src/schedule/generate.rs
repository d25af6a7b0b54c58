//! Derives a schedule from a seed. Each schedule has only some of the features, clients and actions, so that rare
//! combinations are not hidden by frequent ones (swarm testing).

use std::time::Duration;

use clap::ValueEnum;
use rand::{
    RngExt, SeedableRng,
    rngs::SmallRng,
    seq::{IndexedRandom, SliceRandom},
};

use super::{Action, Feature, Schedule, Size, Step, Target};
use crate::{clients::Kind, oracles::truth};

/// Number of calm periods, and of steps before each.
const ROUNDS: usize = 2;
const STEPS: std::ops::RangeInclusive<usize> = 3..=7;
/// Number of different actions in a schedule.
const ACTIONS: usize = 7;
/// The probability that a kill follows a step.
const STACKING: f64 = 0.25;
/// Time for the clients to revoke some rights, and to try them at every agent.
const REVOKING: Duration = Duration::from_secs(3);
/// Schedules with the files of `lictor init` have some of these in addition.
const LIFECYCLE: [Action; 11] = [
    Action::ShutDown,
    Action::DaysLater,
    Action::AddHost,
    Action::RevokeHost,
    Action::RemoveHost,
    Action::ReplaceCa,
    Action::RotateGossipKey,
    Action::RotateSecret,
    Action::Restore,
    Action::RotateToken,
    Action::DamageFile,
];

impl Schedule {
    pub fn generate(seed: u64) -> Self {
        let random = &mut SmallRng::seed_from_u64(seed);
        let mut datacenters =
            vec![Size { servers: pick(random, &[1, 3, 3, 3, 3, 5]), sidecars: pick(random, &[3, 3, 4]) }];
        for _ in 0..pick(random, &[0, 0, 0, 1, 1, 2]) {
            datacenters.push(Size { servers: pick(random, &[1, 1, 1, 3]), sidecars: 1 });
        }
        let features = Feature::value_variants().iter().copied();
        let features = features.filter(|feature| random.random_bool(probability(*feature))).collect();
        let clients = Kind::value_variants().iter().copied().filter(|_| random.random_bool(0.7)).collect();
        let mut schedule = Self { seed, datacenters, features, clients, steps: Vec::new() };
        schedule.clients.insert(Kind::Hints);
        if seed.is_multiple_of(2) {
            schedule.features.insert(Feature::InitFiles);
            schedule.features.remove(&Feature::LaxSidecar);
            schedule.complete();
        }
        let mut schedule = schedule.without_misfits();

        let possible = Action::value_variants().iter().copied();
        let possible: Vec<_> = possible
            .filter(|action| ![Action::Heal, Action::Calm].contains(action) && action.fits(&schedule))
            .collect();
        let mut actions: Vec<Action> = possible.sample(random, ACTIONS).copied().collect();
        // A power loss has a round of its own.
        let loses_power = actions.contains(&Action::PowerOn);
        actions.retain(|action| *action != Action::PowerOn);
        // These actions belong to features that few schedules have, or matter beside any fault.
        let rare = [
            Action::Upgrade,
            Action::RollBack,
            Action::FinishUpgrade,
            Action::JumpClock,
            Action::RotateMeshRoot,
            Action::Outrun,
            Action::MoveRole,
        ];
        actions.extend(rare.into_iter().filter(|action| action.fits(&schedule)));
        if schedule.has(Feature::InitFiles) {
            actions.extend(LIFECYCLE.sample(random, ACTIONS / 2).filter(|action| action.fits(&schedule)));
        }
        if schedule.has(Feature::PreviousRelease) {
            // Until then, the program under test does not run.
            schedule.steps.push(step(random, Action::Upgrade, 1));
        }
        for _ in 0..ROUNDS {
            for _ in 0..random.random_range(STEPS) {
                let action = pick(random, &actions);
                let step = step(random, action, schedule.datacenters.len());
                schedule.add_step(random, step);
                if action.is_fault() && random.random_bool(0.3) {
                    schedule.steps.push(self::step(random, Action::Heal, 1));
                }
            }
            schedule.steps.push(Step::of(Action::Calm));
        }
        if loses_power {
            schedule.add_power_loss(random);
        }
        if schedule.clients.contains(&Kind::Revocations) && random.random_bool(0.5) {
            schedule.add_return_of_old_data(random);
        }
        schedule
    }

    /// Adds the step, and sometimes a kill on top of it: after its pause, or within milliseconds.
    fn add_step(&mut self, random: &mut SmallRng, step: Step) {
        if !random.random_bool(STACKING) {
            return self.steps.push(step);
        }
        let first_pause = if random.random() { step.pause } else { Duration::from_millis(random.random_range(0..20)) };
        let target = if random.random_bool(0.7) { step.target } else { Target::Servers };
        let kill = Step { action: Action::Kill, target, pause: pause(random, true), ..step };
        self.steps.extend([Step { pause: first_pause, ..step }, kill]);
    }

    /// Adds a round in which a server and a sidecar's disk miss revocations, and only they return. A restore follows.
    fn add_return_of_old_data(&mut self, random: &mut SmallRng) {
        let datacenter = random.random_range(0..self.datacenters.len());
        let old_server = Target::Server(random.random_range(0..self.datacenters[datacenter].servers));
        let sidecar = Target::Sidecar(random.random_range(0..2));
        let mut steps = vec![(Action::FillDisk, sidecar)];
        if self.datacenters[datacenter].servers > 1 {
            steps.push((Action::Kill, old_server));
        }
        steps.push((Action::Kill, Target::Servers));

        let mut returns = [(Action::PowerOn, old_server), (Action::Reboot, sidecar)];
        returns.shuffle(random);
        for (action, target) in steps.into_iter().chain(returns).chain([(Action::Restore, Target::Leader)]) {
            let pause = REVOKING + pause(random, false);
            self.steps.push(Step { action, datacenter, target, pause });
        }
        self.steps.push(Step::of(Action::Calm));
    }

    /// Adds a round in which all agents of a datacenter die or stop in any order, and any subset returns long before the rest.
    fn add_power_loss(&mut self, random: &mut SmallRng) {
        let datacenter = random.random_range(0..self.datacenters.len());
        // Without servers, it takes two hosts to miss a third one.
        self.datacenters[datacenter].sidecars = self.datacenters[datacenter].sidecars.max(3);

        let Size { servers, sidecars } = self.datacenters[datacenter];
        let mut agents: Vec<_> = (0..servers).map(Target::Server).chain((0..sidecars).map(Target::Sidecar)).collect();
        let may_leave = Action::ShutDown.fits(self);
        let mut add = |action, target, pause| self.steps.push(Step { action, datacenter, target, pause });
        add(Action::Heal, Target::Agents, truth::STORING + Duration::from_secs(5));

        agents.shuffle(random);
        for target in &agents {
            let may_leave = may_leave && matches!(target, Target::Sidecar(_)) && random.random();
            add(if may_leave { Action::ShutDown } else { Action::Kill }, *target, pause(random, true));
        }
        // Earlier rounds may have added agents.
        add(Action::Kill, Target::Agents, Duration::ZERO);

        agents.shuffle(random);
        agents.retain(|target| random.random_bool(if matches!(target, Target::Server(_)) { 0.4 } else { 0.75 }));
        let last = agents.pop().unwrap_or(Target::Sidecar(0));
        for target in agents {
            add(Action::PowerOn, target, pause(random, false));
        }
        add(Action::PowerOn, last, truth::LEADER_DETECTION + Duration::from_secs(4));

        add(Action::Heal, Target::Agents, pause(random, true));
        self.steps.push(Step::of(Action::Calm));
    }
}

fn probability(feature: Feature) -> f64 {
    match feature {
        Feature::AccessControl | Feature::TokenReplication | Feature::Invitations | Feature::HeldUpgrade => 0.65,
        Feature::CalmRestarts | Feature::Mesh => 0.85,
        Feature::Mirror | Feature::FakeClocks | Feature::PreviousRelease | Feature::SmallDisks => 0.3,
        // Every second seed has it.
        Feature::InitFiles => 0.0,
        Feature::LaxSidecar => 0.15,
        Feature::BusyClients => 0.1,
        Feature::SlowLines => 0.04,
        _ => 0.5,
    }
}

fn step(random: &mut SmallRng, action: Action, datacenters: usize) -> Step {
    use Target::{Agents, Follower, Leader, Server, Servers, Sidecar};
    let number = random.random_range(0..5);
    let targets = [Leader, Leader, Leader, Follower, Follower, Server(number), Sidecar(0), Sidecar(1), Servers, Agents];
    Step {
        action,
        datacenter: if random.random_bool(0.5) { 0 } else { random.random_range(0..datacenters) },
        target: pick(random, &targets),
        pause: pause(random, action.is_fault()),
    }
}

/// Most pauses are near the time of an election. Long ones let gossip declare a member failed.
fn pause(random: &mut SmallRng, may_be_long: bool) -> Duration {
    let milliseconds = if may_be_long && random.random_bool(0.3) { 6_000..20_000 } else { 100..3_000 };
    Duration::from_millis(random.random_range(milliseconds) / 100 * 100)
}

fn pick<T: Copy>(random: &mut SmallRng, values: &[T]) -> T {
    values[random.random_range(0..values.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_the_seeds_use_the_files_of_init() {
        assert_eq!((0..300).filter(|seed| Schedule::generate(*seed).has(Feature::InitFiles)).count(), 150);
    }

    #[test]
    fn every_feature_client_and_action_occurs() {
        let schedules: Vec<Schedule> = (0..300).map(Schedule::generate).collect();
        for feature in Feature::value_variants() {
            assert!(schedules.iter().any(|schedule| schedule.has(*feature)), "{feature:?}");
        }
        for kind in Kind::value_variants() {
            assert!(schedules.iter().any(|schedule| schedule.clients.contains(kind)), "{kind:?}");
        }
        for action in Action::value_variants() {
            let mut steps = schedules.iter().flat_map(|schedule| &schedule.steps);
            assert!(steps.any(|step| step.action == *action), "{action:?}");
        }
    }
}
