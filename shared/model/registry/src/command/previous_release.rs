//! The fields of commands that the previous release does not store.
//!
//! A server of that release drops them when it applies a command, and would differ from the other servers from then on.
//! So the leader removes them until all servers are upgraded, which is when the cluster gets its ID.

use std::mem::take;

use super::{CatalogRow, Command, KeyCommand, Operation, TimelineCommand};
use crate::model::{Check, CheckDefinition, Node, Service, timeline::Scope};

impl Command {
    /// Removes the fields that the previous release does not store. Returns whether any was set.
    pub fn remove_newer_fields(&mut self) -> bool {
        match self {
            Self::Register(registration) => {
                let checks = registration.checks.iter_mut().map(Check::remove_newer_fields);
                let service = registration.service.iter_mut().map(Service::remove_newer_fields);
                checks.chain(service).fold(registration.node.remove_newer_fields(), |any, was_set| any | was_set)
            }
            Self::Transaction(operations) => operations.iter_mut().fold(false, |any, operation| {
                any | match operation {
                    Operation::Put(CatalogRow::Node(node), _) => node.remove_newer_fields(),
                    Operation::Put(CatalogRow::Service(service), _) => service.remove_newer_fields(),
                    Operation::Put(CatalogRow::Check(check), _) => check.remove_newer_fields(),
                    _ => false,
                }
            }),
            Self::Once(_, command) | Self::By(_, command) => command.remove_newer_fields(),
            // There are no versions yet.
            Self::Timeline(TimelineCommand::Purge(Scope { is_prefix, key })) => {
                let key = take(key);
                *self = Self::Key(if *is_prefix { KeyCommand::DeleteTree(key) } else { KeyCommand::Delete(key) });
                false
            }
            _ => false,
        }
    }
}

impl Node {
    fn remove_newer_fields(&mut self) -> bool {
        self.locality.take().is_some()
    }
}

impl Service {
    /// `port` remains, so the instance keeps its default port.
    fn remove_newer_fields(&mut self) -> bool {
        self.locality.take().is_some() | !take(&mut self.ports).is_empty()
    }
}

impl Check {
    fn remove_newer_fields(&mut self) -> bool {
        let is_set = !self.definition.session_name.is_empty();
        if is_set {
            self.definition = CheckDefinition { session_name: "".into(), ..(*self.definition).clone() }.into();
        }
        is_set
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        command::Registration,
        model::{Locality, NamedPort},
    };

    #[test]
    fn only_the_newer_fields_are_removed() {
        let plain = Service { name: "web".into(), port: 80, ..Service::default() };
        let ports = vec![NamedPort { name: "http".into(), port: 80, is_default: true }];
        let service = Service { ports, locality: Locality::new("r", ""), ..plain.clone() };
        let node = Node { locality: Locality::new("", "z"), ..Node::default() };
        let definition = CheckDefinition { session_name: "s".into(), ..CheckDefinition::default() }.into();
        let check = Check { definition, ..Check::default() };
        let register = |node, service, check| {
            let registration =
                Registration { node, service: Some(service), checks: vec![check], skip_node_update: false };
            Command::Register(Box::new(registration))
        };
        let put = |service| Command::Transaction(vec![Operation::Put(CatalogRow::Service(Box::new(service)), None)]);
        for (mut command, expected) in [
            (register(node, service.clone(), check), register(Node::default(), plain.clone(), Check::default())),
            (put(service), put(plain)),
        ] {
            assert!(command.remove_newer_fields());
            assert_eq!(command, expected);
            assert!(!command.remove_newer_fields());
        }
    }
}
