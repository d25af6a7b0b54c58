//! Answers for the types SOA and NS, which only a domain itself has. Resolvers reject them in the answer for any other name.

use std::{net::IpAddr, sync::Arc};

use lictor_registry::{
    model::{SERVER_SERVICE, Status},
    state::Instance,
};
use rand::Rng;

use super::{DnsAnswer, Search};
use crate::records;

/// Limit on the NS records of a response.
const MAX_NAME_SERVERS: usize = 3;

impl<'a, R: Rng> Search<'a, R> {
    pub(super) fn start_of_authority(&mut self) -> DnsAnswer {
        let servers = self.name_servers();
        let answers = vec![records::authority(self.settings, self.domain, self.state.index().0)];
        if servers.answers.is_empty() {
            return self.found(answers, Vec::new());
        }
        DnsAnswer {
            authority: servers.answers,
            shuffled_records: servers.shuffled_records,
            ..self.found(answers, servers.additional)
        }
    }

    pub(super) fn name_servers(&mut self) -> DnsAnswer {
        let context = &*self.context;
        let alive = |instance: &&Arc<Instance>| instance.status() != Status::Critical && context.sees(instance);
        let mut servers: Vec<&'a Arc<Instance>> = self.state.instances(SERVER_SERVICE).filter(alive).collect();
        self.context.shuffle(&mut servers);
        let shuffled_records = servers.len();

        let ttl = self.node_ttl();
        let mut answers = Vec::new();
        let mut glue = Vec::new();
        let named = servers.into_iter().filter_map(|server| {
            let ip = server.address().parse::<IpAddr>().ok()?;
            Some((records::node_name(&server.node, self.settings, self.domain)?.to_lowercase(), ip))
        });
        for (target, ip) in named.take(MAX_NAME_SERVERS) {
            glue.push(records::address(target.clone(), ttl, ip));
            answers.push(records::name_server(self.domain, ttl, target));
        }
        DnsAnswer { shuffled_records, ..self.found(answers, glue) }
    }
}
