//! The names that this agent answers without recursors: the hosts file, local zones, `localhost` and `invalid`.

#[cfg(test)]
mod tests;
mod zone;
mod zone_file;

use std::{net::IpAddr, sync::Arc};

use hickory_proto::{
    op::{Query, ResponseCode},
    rr::{RData, Record, RecordType},
};
use lictor_net::resolve::{Hosts, LOOPBACK};

pub(crate) use self::{zone::Zone, zone_file::InvalidZone};
use crate::{answer::DnsAnswer, records};

/// Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct LocalNames {
    pub hosts: Option<Arc<Hosts>>,
    pub zones: Arc<[Zone]>,
}

impl LocalNames {
    /// Returns `None` if the name is for the recursors. Those whose domain has `recursor_labels` take precedence over a shorter zone.
    pub fn answer(&self, query: &Query, recursor_labels: u8) -> Option<DnsAnswer> {
        if let Some(answer) = self.hosts.as_ref().and_then(|hosts| of_hosts(hosts, query)) {
            return Some(answer);
        }
        let labels = |zone: &&Zone| zone.origin().num_labels();
        match self.zones.iter().filter(|zone| zone.origin().zone_of(&query.name)).max_by_key(labels) {
            Some(zone) if labels(&zone) >= recursor_labels => zone.answer(query),
            _ if recursor_labels == 0 => of_reserved(query),
            _ => None,
        }
    }
}

/// The recursors answer for other types than addresses, such as MX.
fn of_hosts(hosts: &Hosts, query: &Query) -> Option<DnsAnswer> {
    match query.query_type {
        RecordType::A | RecordType::AAAA | RecordType::ANY => {
            Some(with_addresses(query, hosts.addresses(&query.name.to_ascii())?))
        }
        RecordType::PTR => {
            let network =
                query.name.parse_arpa_name().ok().filter(|network| network.prefix_len() == network.max_prefix_len())?;
            let name = records::host_name(hosts.name(network.addr())?)?;
            Some(DnsAnswer::of(vec![records::pointer(query.name.clone(), name)]))
        }
        _ => None,
    }
}

/// RFC 6761, sections 6.3 and 6.4.
fn of_reserved(query: &Query) -> Option<DnsAnswer> {
    let last = query.name.iter().next_back()?;
    if last.eq_ignore_ascii_case(b"localhost") {
        return Some(with_addresses(query, &LOOPBACK));
    }
    last.eq_ignore_ascii_case(b"invalid").then(|| DnsAnswer::with(ResponseCode::NXDomain))
}

fn with_addresses(query: &Query, addresses: &[IpAddr]) -> DnsAnswer {
    let all = addresses.iter().map(|ip| Record::from_rdata(query.name.clone(), 0, RData::from(*ip)));
    DnsAnswer::of(all.filter(|record| [RecordType::ANY, record.record_type()].contains(&query.query_type)).collect())
}
