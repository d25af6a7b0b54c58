//! Reduces commands to level 1, so that a registration with a newer field is stored without it instead of being
//! refused.

use std::mem::take;

use super::{CatalogRow, Command, KeyCommand, Operation, TimelineCommand};
use crate::model::{Check, CheckDefinition, Service, timeline::Scope};

impl Command {
    /// Removes the optional fields that release 0.1.0 does not store.
    pub fn reduce_to_level_one(&mut self) {
        match self {
            Self::Register(registration) => {
                registration.node.locality = None;
                registration.service.iter_mut().for_each(reduce_service);
                registration.checks.iter_mut().for_each(reduce_check);
            }
            Self::Transaction(operations) => operations.iter_mut().for_each(|operation| match operation {
                Operation::Put(CatalogRow::Node(node), _) => node.locality = None,
                Operation::Put(CatalogRow::Service(service), _) => reduce_service(service),
                Operation::Put(CatalogRow::Check(check), _) => reduce_check(check),
                _ => {}
            }),
            Self::By(_, command) => {
                *self = Self::clone(command);
                self.reduce_to_level_one();
            }
            // There are no versions yet.
            Self::Timeline(TimelineCommand::Purge(Scope { is_prefix, key })) => {
                let key = take(key);
                *self = Self::Key(if *is_prefix { KeyCommand::DeleteTree(key) } else { KeyCommand::Delete(key) });
            }
            _ => {}
        }
    }
}

/// `port` remains, so the instance keeps its default port.
fn reduce_service(service: &mut Service) {
    service.locality = None;
    service.ports.clear();
}

fn reduce_check(check: &mut Check) {
    if !check.definition.session_name.is_empty() {
        check.definition = CheckDefinition { session_name: "".into(), ..(*check.definition).clone() }.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        command::Registration,
        model::{Locality, NamedPort, Node, timeline::Cause},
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
            (put(service).by(Cause::Request), put(plain)),
        ] {
            command.reduce_to_level_one();
            assert_eq!(command, expected);
        }
    }
}
