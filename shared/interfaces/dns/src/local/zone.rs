//! A local zone. `hickory-server` holds and checks its records, and finds them with their additional records.
//!
//! An index of the names decides beforehand which name answers. The library would scan the zone for each negative answer, apply wildcards
//! to existing names, and answer NXDOMAIN for a type that a wildcard lacks, after which musl discards the other type, too.

use std::collections::HashMap;

use futures_util::FutureExt;
use hickory_proto::{
    op::{Query, ResponseCode},
    rr::{Name, RData, Record, RecordType},
};
use hickory_server::{
    store::in_memory::InMemoryZoneHandler,
    zone_handler::{AuthLookup, AxfrPolicy, LookupOptions, ZoneHandler, ZoneType},
};
use rand::seq::SliceRandom;

use super::zone_file::{self, InvalidZone, Problem};
use crate::answer::DnsAnswer;

pub(crate) struct Zone {
    store: InMemoryZoneHandler,
    /// The types of each name. A name without any exists because of those below it.
    types: HashMap<Name, Vec<RecordType>>,
    /// With the TTL of negative answers.
    soa: Record,
}

impl Zone {
    /// Reads the text of a zone file.
    pub fn parse(origin: &Name, text: &str) -> Result<Self, InvalidZone> {
        let records = zone_file::parse(origin, text)?;
        let soa = records.iter().find_map(|(_, record)| match &record.data {
            RData::SOA(soa) => {
                Some(Record::from_rdata(origin.clone(), record.ttl.min(soa.minimum), record.data.clone()))
            }
            _ => None,
        });
        let mut zone = Self {
            store: InMemoryZoneHandler::empty(origin.clone(), ZoneType::Primary, AxfrPolicy::Deny),
            types: HashMap::new(),
            soa: soa.ok_or(InvalidZone { line: 1, problem: Problem::NoSoa })?,
        };
        for (line, record) in records {
            zone.add(record).map_err(|problem| InvalidZone { line, problem })?;
        }
        Ok(zone)
    }

    pub fn origin(&self) -> &Name {
        &self.soa.name
    }

    fn add(&mut self, record: Record) -> Result<(), Problem> {
        let name = record.name.clone();
        let record_type = record.record_type();
        if !self.origin().zone_of(&name) {
            return Err(Problem::Outside(name.to_string()));
        }
        for ancestor in self.up_to_origin(&name) {
            self.types.entry(ancestor).or_default();
        }

        let is_new = !self.has(&name, record_type);
        let is_accepted = match record_type {
            // The library would replace the former record.
            RecordType::CNAME if !is_new => false,
            // It also refuses the repetition of a record, which does no harm.
            _ => self.store.upsert_mut(record, 0) || !is_new,
        };
        if !is_accepted {
            return Err(Problem::BesideAlias(name.to_string()));
        }
        self.types.entry(name).or_default().extend(is_new.then_some(record_type));
        Ok(())
    }

    fn has(&self, name: &Name, record_type: RecordType) -> bool {
        self.types.get(name).is_some_and(|types| types.contains(&record_type))
    }

    /// A name and its ancestors in this zone.
    fn up_to_origin(&self, name: &Name) -> Vec<Name> {
        (self.origin().iter().len()..=name.iter().len()).rev().map(|labels| name.trim_to(labels)).collect()
    }

    /// Answers for a name in this zone. Returns `None` if it is delegated to other servers.
    pub fn answer(&self, query: &Query) -> Option<DnsAnswer> {
        let ancestors = self.up_to_origin(&query.name);
        if ancestors.iter().any(|name| name != self.origin() && self.has(name, RecordType::NS)) {
            return None;
        }
        let negative = |code| Some(DnsAnswer { authority: vec![self.soa.clone()], ..DnsAnswer::with(code) });

        // Only the wildcard of the closest existing ancestor applies (RFC 4592, section 3.3.1).
        let closest = ancestors.into_iter().find(|name| self.types.contains_key(name))?;
        let owner = if closest == query.name { closest } else { closest.prepend_label("*").ok()? };
        let Some(types) = self.types.get(&owner) else { return negative(ResponseCode::NXDomain) };
        let fits = |record_type: &&RecordType| {
            query.query_type == RecordType::ANY || [query.query_type, RecordType::CNAME].contains(record_type)
        };
        let Some(record_type) = types.iter().find(fits) else { return negative(ResponseCode::NoError) };

        let found = self.look_up(&owner, *record_type)?;
        let renamed = |record: &Record| Record::from_rdata(query.name.clone(), record.ttl, record.data.clone());
        let mut answer = DnsAnswer::of(found.iter().map(renamed).collect());
        answer.answers.shuffle(&mut rand::rng());
        let is_in_file = |record: &&Record| self.has(&record.name, record.record_type());
        answer.additional = found.additionals().into_iter().flatten().filter(is_in_file).cloned().collect();
        if query.query_type != RecordType::CNAME
            && let RData::CNAME(target) = &answer.answers.first()?.data
        {
            answer.unresolved.push(target.0.clone());
        }
        Some(answer)
    }

    fn look_up(&self, owner: &Name, record_type: RecordType) -> Option<AuthLookup> {
        // The store has no writer, so its lock is always free.
        let owner = owner.into();
        let lookup = self.store.lookup(&owner, record_type, None, LookupOptions::default());
        tokio::task::unconstrained(lookup).now_or_never()?.map_result()?.ok()
    }
}
