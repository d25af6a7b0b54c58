//! Compares random joins, leaves, removals, external nodes and restores with a simple model.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::state::stored::tests::Database;

/// The machine with the number `n` has the name with the number `n % 2`.
const MACHINES: [&str; 8] = ["a", "ü", "A", "Ü", "a", "ü", "a", "ü"];

#[derive(Clone, Copy, Debug)]
enum Step {
    /// A machine starts. Without a valid token, it uses a new general invitation, or the one that all have from the beginning.
    Start {
        machine: usize,
        is_invited_anew: bool,
    },
    Fail(usize),
    /// The node with a name leaves, or is deregistered.
    Leave(usize),
    Remove(usize),
    External(usize),
    Save,
    Restore,
    RestartServers,
}

fn step() -> impl Strategy<Value = Step> {
    let name = 0..2_usize;
    prop_oneof![
        6 => (0..MACHINES.len(), prop::bool::weighted(0.3)).prop_map(|(machine, is_invited_anew)| Step::Start { machine, is_invited_anew }),
        1 => name.clone().prop_map(Step::Fail),
        3 => name.clone().prop_map(Step::Leave),
        1 => name.clone().prop_map(Step::Remove),
        1 => name.prop_map(Step::External),
        1 => Just(Step::Save),
        2 => Just(Step::Restore),
        1 => Just(Step::RestartServers),
    ]
}

/// What the catalog has under a name.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Entry {
    #[default]
    Nothing,
    Agent(usize, Status),
    External,
}

#[derive(Default)]
struct Model {
    catalog: [Entry; 2],
    /// For each name, the only machine with valid credentials.
    holders: [Option<usize>; 2],
    /// The machines that were removed or replaced, and not invited since.
    ended: BTreeSet<usize>,
}

impl Model {
    fn end_holder(&mut self, name: usize) {
        self.ended.extend(self.holders[name].take());
    }

    fn admit(&mut self, machine: usize, is_invited_anew: bool) -> bool {
        let name = machine % 2;
        let is_free = matches!(self.catalog[name], Entry::Nothing | Entry::Agent(_, Status::Critical));
        if !is_free || (self.ended.contains(&machine) && !is_invited_anew) {
            return false;
        }
        self.end_holder(name);
        self.ended.remove(&machine);
        self.holders[name] = Some(machine);
        true
    }

    fn restore(&mut self, saved: [Entry; 2]) {
        for (name, entry) in saved.into_iter().enumerate() {
            if entry == Entry::External && !matches!(self.catalog[name], Entry::Agent(_, Status::Passing)) {
                self.end_holder(name);
            }
            let has_ended = matches!(entry, Entry::Agent(machine, _) if self.ended.contains(&machine));
            self.catalog[name] = if has_ended { Entry::Nothing } else { entry };
        }
    }
}

struct Run {
    registry: Registry,
    model: Model,
    machines: Vec<Machine>,
    first_invitation: Uuid,
    saved: (StateWithKeys, [Entry; 2]),
    database: Database,
}

impl Run {
    fn new() -> Self {
        let mut registry = Registry::at(ClusterLevel::SUPPORTED);
        Self {
            first_invitation: registry.invite(None),
            saved: (registry.state.clone(), Default::default()),
            registry,
            model: Model::default(),
            machines: (1..).zip(MACHINES).map(|(number, name)| Machine::new(name, number)).collect(),
            database: Database::default(),
        }
    }

    fn perform(&mut self, step: Step) {
        let Self { registry, model, .. } = self;
        match step {
            Step::Start { machine, is_invited_anew } => self.start(machine, is_invited_anew),
            Step::Fail(name) => {
                if let Entry::Agent(machine, _) = model.catalog[name] {
                    self.register(machine, Status::Critical);
                }
            }
            Step::Leave(name) => {
                registry.deregister(MACHINES[name]);
                model.catalog[name] = Entry::Nothing;
            }
            Step::Remove(name) if model.holders[name].is_some() => {
                registry.remove(MACHINES[name]);
                model.end_holder(name);
                model.catalog[name] = Entry::Nothing;
            }
            Step::External(name) if model.catalog[name] == Entry::Nothing => {
                registry.register_external(MACHINES[name]);
                model.end_holder(name);
                model.catalog[name] = Entry::External;
            }
            Step::Remove(_) | Step::External(_) => {}
            Step::Save => self.saved = (registry.state.clone(), model.catalog),
            Step::Restore => self.restore(),
            Step::RestartServers => {
                self.database.follow(&registry.state);
                let loaded = self.database.load();
                assert!(loaded.records().eq(registry.state.records()));
                registry.state.hosts = loaded.hosts.clone();
            }
        }
    }

    fn start(&mut self, machine: usize, is_invited_anew: bool) {
        if self.model.holders[machine % 2] != Some(machine) {
            let invitation = if is_invited_anew { self.registry.invite(None) } else { self.first_invitation };
            let result = self.registry.admit(&mut self.machines[machine], Some(invitation));
            assert_eq!(result.is_ok(), self.model.admit(machine, is_invited_anew), "{result:?}");
        }
        if self.model.holders[machine % 2] == Some(machine) {
            self.register(machine, Status::Passing);
        } else if self.model.ended.contains(&machine) {
            let management = Some(Uuid::max());
            assert!(!self.registry.run(&self.machines[machine], management, Status::Passing));
        }
    }

    fn register(&mut self, machine: usize, status: Status) {
        assert!(self.registry.run(&self.machines[machine], self.machines[machine].token, status));
        self.model.catalog[machine % 2] = Entry::Agent(machine, status);
    }

    fn restore(&mut self) {
        let before = self.model.catalog;
        self.registry.restore(&self.saved.0);
        self.model.restore(self.saved.1);
        self.compare();

        // Members register themselves again.
        for entry in before {
            if let Entry::Agent(machine, status) = entry
                && !self.model.ended.contains(&machine)
            {
                self.register(machine, status);
            }
        }
    }

    fn compare(&self) {
        let state = &self.registry.state;
        for (number, machine) in self.machines.iter().enumerate() {
            assert_eq!(self.registry.accepts(machine), self.model.holders[number % 2] == Some(number), "{machine:?}");
        }
        let issued = state.access_tokens().filter(|token| token.invitee.is_none()).count();
        assert_eq!(issued, 2 * self.model.holders.iter().flatten().count(), "a former token is valid");

        for (name, entry) in MACHINES.iter().zip(self.model.catalog) {
            let expected = match entry {
                Entry::Nothing => None,
                Entry::Agent(machine, _) => Some(self.machines[machine].node().id),
                Entry::External => Some(None),
            };
            assert_eq!(state.node(name).map(|node| node.id), expected, "the node {name}");
        }
    }
}

proptest! {
    #[test]
    fn a_name_has_one_host_and_a_removed_host_never_returns(steps in prop::collection::vec(step(), 1..80)) {
        let mut run = Run::new();
        for step in steps {
            run.perform(step);
            run.compare();
        }
    }
}
