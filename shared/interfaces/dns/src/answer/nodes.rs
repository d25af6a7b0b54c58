//! Answers for `NAME.node` and `HEX.addr`.

use std::net::IpAddr;

use hickory_proto::{op::ResponseCode, rr::RecordType};
use lictor_reads::LookupSubject;
use lictor_registry::{
    model::{Index, Key},
    state::Topic,
};
use rand::Rng;

use super::{AnswerSource, DnsAnswer, Search};
use crate::{address, records};

impl<R: Rng> Search<'_, R> {
    pub(super) fn node(&mut self, name: &str) -> DnsAnswer {
        let awaited = self.context.awaited_nodes.iter().find(|node| node.name.eq_ignore_ascii_case(name)).cloned();
        let Some(node) = awaited.as_ref().or(self.state.node(name)).filter(|node| self.context.sees_node(node)) else {
            // The view is still empty, so it is unknown whether the name exists.
            if self.state.index() == Index(0) {
                return DnsAnswer::with(ResponseCode::ServFail);
            }
            if self.state.is_uncertain(&Topic::Node(Key::new(name))) && self.context.may_read_node(name) {
                return DnsAnswer::with(ResponseCode::ServFail);
            }
            if !self.context.is_stub && !self.state.covers(&Topic::Nodes) && !name.contains('`') {
                return self.wait_for(None, LookupSubject::NodesBelow(name.into()));
            }
            return self.without_records(self.is_above_node(name));
        };

        let ttl = self.node_ttl();
        let address = address::of_node(node, self.record_type);
        let mut answer = match address.parse::<IpAddr>() {
            _ if self.record_type == RecordType::TXT => DnsAnswer::with(ResponseCode::NoError),
            Ok(ip) if records::fits(self.record_type, ip) => {
                let answers = vec![records::address(self.name.clone(), ttl, ip)];
                DnsAnswer::of(answers)
            }
            Ok(_) => DnsAnswer::with(ResponseCode::NoError),
            Err(_) => match records::host_name(address) {
                Some(target) => self.alias(target, ttl),
                None => DnsAnswer::with(ResponseCode::NoError),
            },
        };

        let meta = records::meta(self.name, ttl, node);
        match self.record_type {
            RecordType::TXT | RecordType::ANY => answer.answers.extend(meta),
            RecordType::A | RecordType::AAAA if self.settings.node_meta_txt => answer.additional.extend(meta),
            _ => {}
        }
        let found = self.found(answer.answers, answer.additional);
        let source = self.source_of(&found, AnswerSource::Node(node.name.as_str().into()));
        DnsAnswer { unresolved: answer.unresolved, shuffled_records: answer.shuffled_records, source, ..found }
    }

    pub(super) fn address(&self, ip: IpAddr) -> DnsAnswer {
        let fits = records::fits(self.record_type, ip);
        let answers = fits.then(|| records::address(self.name.clone(), self.node_ttl(), ip));
        self.found(answers.into_iter().collect(), Vec::new())
    }
}
