//! The names that this agent answers without recursors: the hosts file, local zones, `localhost` and `invalid`.

mod record_sets;
#[cfg(test)]
mod tests;
mod zone;
mod zone_file;

use std::{net::IpAddr, sync::Arc};

use hickory_proto::{
    op::{Query, ResponseCode},
    rr::{Name, RData, Record, RecordType},
};
use lictor_net::resolve::{Hosts, LOOPBACK};

pub(crate) use self::zone::Zone;
use crate::{answer::DnsAnswer, records};

pub(crate) struct LocalNames {
    pub hosts: Option<Arc<Hosts>>,
    /// With their origins; `None`: the file cannot be used.
    pub zones: Vec<(Name, Option<Arc<Zone>>)>,
}

impl LocalNames {
    /// Returns `None` if the name is for the recursors. Those whose domain has `recursor_labels` take precedence over a shorter zone.
    pub fn answer(&self, query: &Query, recursor_labels: u8) -> Option<DnsAnswer> {
        if let Some(answer) = self.hosts.as_ref().and_then(|hosts| of_hosts(hosts, query)) {
            return Some(answer);
        }
        let zones = self.zones.iter().filter(|(origin, _)| origin.zone_of(&query.name));
        match zones.max_by_key(|(origin, _)| origin.num_labels()) {
            Some((origin, _)) if origin.num_labels() < recursor_labels => None,
            Some((_, Some(zone))) => zone.answer(query),
            // A recursor must not learn the names of a private zone, and may have other addresses for them.
            Some((_, None)) => Some(DnsAnswer::not_ours(ResponseCode::ServFail)),
            _ if recursor_labels == 0 => of_reserved(query),
            _ => None,
        }
    }
}

/// The recursors answer for other types than addresses, such as MX.
fn of_hosts(hosts: &Hosts, query: &Query) -> Option<DnsAnswer> {
    match query.query_type {
        RecordType::A | RecordType::AAAA | RecordType::ANY => {
            // The file has no escapes.
            let name = query.name.iter().collect::<Vec<_>>().join(&b'.');
            Some(with_addresses(query, hosts.addresses(&String::from_utf8_lossy(&name))?))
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
