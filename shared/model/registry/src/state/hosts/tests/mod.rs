//! A registry with the commands that hosts and operators cause. `rules` and `claims` have single cases, and `model` random sequences.

mod claims;
mod model;
mod rules;

use std::sync::Arc;

use lictor_base::time::Time;
use uuid::Uuid;

use crate::{
    command::{
        AccessCommand, Applicant, Command, Deregistration, HostClaim, HostCommand, Named, Presence, Registration,
        RestoreCommand,
    },
    level::{ClusterLevel, LevelRise},
    model::{
        AccessToken, Check, EXTERNAL_NODE, Index, Invitee, Node, SERF_HEALTH, Secret, SecretDigest, Status,
        TokenPurpose,
        timeline::{Author, Cause},
    },
    state::{AccessRow, HostError, Loader, Record, StateWithKeys, replay::Rule},
};

/// A host's disk.
#[derive(Clone, Debug)]
struct Machine {
    name: &'static str,
    number: u8,
    /// The accessor ID of its agent's token, whose text is also the secret.
    token: Option<Uuid>,
}

impl Machine {
    fn new(name: &'static str, number: u8) -> Self {
        Self { name, number, token: None }
    }

    fn node(&self) -> Node {
        let address = format!("10.0.0.{}", self.number);
        Node {
            name: self.name.into(),
            id: Some(Uuid::from_u128(self.number.into())),
            tagged_addresses: [("lan".into(), address.as_str().into())].into(),
            address: address.into(),
            ..Node::default()
        }
    }
}

/// It records no timeline, so only the records of hosts protect it.
struct Registry {
    state: StateWithKeys,
    now: Time,
    tokens: u128,
}

impl Registry {
    fn at(level: ClusterLevel) -> Self {
        let mut loader = Loader::default();
        loader.push(Record::Access(AccessRow::Bootstrapped(Index(1))));
        let mut registry = Self { state: loader.finish(Index(1)), now: Time(1), tokens: 1000 };
        registry.raise(level);
        registry
    }

    fn apply(&mut self, command: &Command) -> bool {
        self.now.0 += 1;
        self.state.apply(Index(self.state.index().0 + 1), self.now, command).outcome.is_done()
    }

    fn raise(&mut self, level: ClusterLevel) {
        self.apply(&Command::RaiseLevel(LevelRise::without_archive(level).into()));
    }

    fn write(&mut self, command: HostCommand) -> Result<(), HostError> {
        if let HostCommand::Admit(claim) = &command {
            if self.state.predates(Rule::Hosts) {
                self.admit_by_descriptions(claim);
                return Ok(());
            }
            self.state.check_admission(claim, self.now)?;
        }
        let command = Command::Host(command);
        assert!(self.apply(&command), "{command:?}");
        Ok(())
    }

    /// Writes what a leader of 0.3.0 did.
    fn admit_by_descriptions(&mut self, claim: &HostClaim) {
        let former = self.state.with_hosts().current_host(&claim.applicant.name).cloned();
        for (_, token) in claim.tokens() {
            self.put(token.clone(), Presence::Absent);
        }
        let gone = former.iter().flat_map(|host| &host.tokens).map(|token| AccessRow::TokenGone(token.accessor));
        self.apply(&Command::Access(AccessCommand::Remove(gone.collect())));
    }

    fn new_token(&mut self, description: &str) -> AccessToken {
        self.tokens += 1;
        let id = Uuid::from_u128(self.tokens);
        AccessToken {
            description: description.into(),
            is_local: true,
            ..AccessToken::new(id, Secret::new(id.to_string()))
        }
    }

    fn put(&mut self, token: AccessToken, presence: Presence) -> Uuid {
        let accessor = token.accessor;
        let row = AccessRow::Token(Arc::new(token));
        assert!(self.apply(&Command::Access(AccessCommand::Put { row, named: Named::default(), presence })));
        accessor
    }

    fn invite(&mut self, node: Option<&str>) -> Uuid {
        let invitee = node.map_or(Invitee::AnyNewNode, |node| Invitee::Node(node.into()));
        let token = if self.state.predates(Rule::Hosts) {
            self.new_token(&invitee.description())
        } else {
            AccessToken { invitee: Some(invitee), ..self.new_token("a note") }
        };
        let token = AccessToken { expires: Some(Time(u64::MAX)), ..token };
        self.put(token, Presence::Absent)
    }

    fn claim(&mut self, machine: &Machine, invitation: Option<Uuid>) -> Box<HostClaim> {
        let applicant = Applicant {
            name: machine.name.into(),
            node_id: machine.node().id,
            address: Some([10, 0, 0, machine.number].into()),
            token: machine.token.map(|token| SecretDigest::of(&token.to_string())),
        };
        let agent_token = self.new_token(&TokenPurpose::Agent.description(machine.name));
        let dns_token = AccessToken { is_local: false, ..self.new_token(&TokenPurpose::Dns.description(machine.name)) };
        Box::new(HostClaim { applicant, invitation, agent_token, dns_token: Some(dns_token) })
    }

    fn admit(&mut self, machine: &mut Machine, invitation: Option<Uuid>) -> Result<(), HostError> {
        let claim = self.claim(machine, invitation);
        let token = claim.agent_token.accessor;
        self.write(HostCommand::Admit(claim))?;
        machine.token = Some(token);
        Ok(())
    }

    /// The machine's agent registers its node with this token, and is alive or has failed.
    fn run(&mut self, machine: &Machine, token: Option<Uuid>, status: Status) -> bool {
        let checks = vec![Check { id: SERF_HEALTH.into(), status, ..Check::default() }];
        let registration = Registration { node: machine.node(), checks, ..Registration::default() };
        self.apply(&Command::Register(Box::new(registration)).by(Author { token, ..Cause::Agent.into() }))
    }

    fn join(&mut self, name: &'static str, number: u8) -> Machine {
        let mut machine = Machine::new(name, number);
        let invitation = self.invite(None);
        self.admit(&mut machine, Some(invitation)).unwrap();
        assert!(self.run(&machine, machine.token, Status::Passing));
        machine
    }

    fn deregister(&mut self, name: &str) {
        self.apply(&Command::Deregister(Deregistration::Node(name.into())));
    }

    fn register_external(&mut self, name: &str) {
        let meta = [(EXTERNAL_NODE.into(), "true".into())].into();
        let node = Node { name: name.into(), address: "192.0.2.1".into(), meta, ..Node::default() };
        assert!(
            self.apply(
                &Command::Register(Box::new(Registration { node, ..Registration::default() })).by(Cause::Request)
            )
        );
    }

    fn remove(&mut self, name: &str) {
        let id = self.state.current_host(name).unwrap().id.clone();
        self.write(HostCommand::Remove(id)).unwrap();
    }

    fn restore(&mut self, saved: &StateWithKeys) {
        let records = saved.saved_records().collect();
        let id = Uuid::max();
        let commit = RestoreCommand::Commit { id, parts: 1, saved: saved.index(), compared: None };
        for step in [RestoreCommand::Begin(id), RestoreCommand::Records { id, number: 0, records }, commit] {
            assert!(self.apply(&Command::Restore(step)));
        }
    }

    fn accepts(&self, machine: &Machine) -> bool {
        machine.token.is_some_and(|token| self.state.access_token(token).is_some())
    }
}
