//! Turns the selected instances into address records or SRV records.

use std::{collections::HashSet, net::IpAddr};

use hickory_proto::rr::{Name, RecordType};
use lictor_reads::Candidate;
use lictor_registry::state::Instance;
use rand::Rng;

use super::{DnsAnswer, Search};
use crate::{
    address::{self, Location},
    records,
};

/// Limit on the SRV targets whose host names are looked up for one response.
const MAX_HOSTS: usize = 8;

impl<R: Rng> Search<'_, R> {
    pub(super) fn instances(&mut self, instances: &mut dyn Iterator<Item = Candidate>, ttl: u32) -> DnsAnswer {
        if self.record_type == RecordType::SRV {
            self.srv_records(instances, ttl)
        } else {
            self.address_records(instances, ttl)
        }
    }

    fn address_records(&mut self, instances: &mut dyn Iterator<Item = Candidate>, ttl: u32) -> DnsAnswer {
        let mut seen = HashSet::new();
        let mut answers = Vec::new();
        let mut alias = None;
        for Candidate { instance, .. } in instances {
            match address::of_instance(&instance, self.record_type, self.name) {
                Some(Location::Node(ip) | Location::Address(ip))
                    if records::fits(self.record_type, ip) && seen.insert(ip) =>
                {
                    answers.push(records::address(self.name.clone(), ttl, ip));
                    if answers.len() == self.settings.a_record_limit || answers.len() >= self.context.max_records {
                        break;
                    }
                }
                Some(Location::Host(name)) => alias = alias.or(Some(name)),
                _ => {}
            }
        }

        // A CNAME excludes other records (RFC 1034, section 3.6.2), so it is returned only if there is no address.
        match alias {
            Some(target) if answers.is_empty() => self.alias(target, ttl),
            _ => self.found(answers, Vec::new()),
        }
    }

    fn srv_records(&mut self, instances: &mut dyn Iterator<Item = Candidate>, ttl: u32) -> DnsAnswer {
        let mut answers = Vec::new();
        let mut additional = Vec::new();
        let mut seen = HashSet::new();
        let mut targets = HashSet::new();
        let mut nodes = HashSet::new();
        let mut hosts = 0;
        let mut unresolved = Vec::new();
        for candidate in instances {
            let instance = &candidate.instance;
            if answers.len() >= self.context.max_records {
                break;
            }
            let Some(((target, ip), port)) = self.target(instance).zip(self.port_of(instance)) else { continue };
            if !seen.insert((target.clone(), port)) {
                continue;
            }

            if targets.insert(target.clone()) {
                match ip {
                    Some(ip) => additional.push(records::address(target.clone(), ttl, ip)),
                    None if hosts >= MAX_HOSTS => {}
                    None => {
                        hosts += 1;
                        let host = self.find_target(target.clone(), RecordType::ANY);
                        additional
                            .extend(host.answers.into_iter().filter(|record| record.record_type() != RecordType::TXT));
                        unresolved.extend(host.unresolved);
                    }
                }
            }
            answers.push(records::server(self.name.clone(), ttl, candidate.weight(), port, target));

            let adds_meta = self.settings.node_meta_txt && nodes.insert(instance.node.name.clone());
            let named = || records::node_name(&instance.node, self.settings, self.domain);
            if let Some(name) = adds_meta.then(named).flatten() {
                additional.extend(records::meta(&name, ttl, &instance.node));
            }
        }
        DnsAnswer { unresolved, ..self.found(answers, additional) }
    }

    /// The target of an SRV record and its address. The target is the node's name if the instance
    /// uses the node's address, a name derived from the address otherwise, or the instance's host
    /// name, whose address is not known here.
    fn target(&self, instance: &Instance) -> Option<(Name, Option<IpAddr>)> {
        let (of_node, ip) = match address::of_instance(instance, RecordType::SRV, self.name)? {
            Location::Host(host) => return Some((host, None)),
            Location::Node(ip) => (records::node_name(&instance.node, self.settings, self.domain), ip),
            Location::Address(ip) => (None, ip),
        };
        let name = of_node.or_else(|| records::address_name(ip, self.settings, self.domain))?;
        Some((name, Some(ip)))
    }

    fn port_of(&self, instance: &Instance) -> Option<u16> {
        instance.service.port_named(self.port.as_deref())
    }
}
