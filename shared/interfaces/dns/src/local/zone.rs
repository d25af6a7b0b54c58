//! A local zone. `hickory-server` holds its records, and finds them with their additional records.
//!
//! An index of the names decides beforehand which name answers. The library would scan the zone for each negative answer, apply wildcards
//! to existing names, and answer NXDOMAIN for a type that a wildcard lacks, after which musl discards the other type, too.

use std::{
    collections::{HashMap, hash_map::Entry},
    path::Path,
    sync::Arc,
};

use futures_util::FutureExt;
use hickory_proto::{
    op::{Query, ResponseCode},
    rr::{Name, RData, Record, RecordSet, RecordType, RrKey, rdata::CNAME},
    serialize::binary::{BinDecodable, BinEncodable},
};
use hickory_server::{
    store::in_memory::InMemoryZoneHandler,
    zone_handler::{AuthLookup, AxfrPolicy, LookupOptions, ZoneHandler, ZoneType},
};
use lictor_sys::file_stamp::FileStamps;
use rand::seq::SliceRandom;

use super::{
    record_sets::{RecordSets, Set},
    zone_file::{self, Place, Problem},
};
use crate::{answer::DnsAnswer, files::FileError};

pub(crate) struct Zone {
    store: InMemoryZoneHandler,
    /// The types of each name. A name without any exists because of those below it.
    types: HashMap<Name, Vec<RecordType>>,
    /// With the TTL of negative answers.
    soa: Record,
}

impl Zone {
    /// Reads the text of the file at `path`. Also returns the first record that it has skipped. Adds the included files to `stamps`.
    pub fn parse(
        origin: &Name,
        path: &Path,
        text: &[u8],
        stamps: &mut FileStamps,
    ) -> Result<(Self, Option<FileError>), FileError> {
        let records = zone_file::parse(origin, path, text, stamps)?;
        let soa = records.iter().find_map(|record| match &record.data {
            Some(data @ RData::SOA(soa)) if origin.zone_of(&record.name) => {
                Some(Record::from_rdata(origin.clone(), record.ttl.min(soa.minimum), data.clone()))
            }
            _ => None,
        });
        let RecordSets { by_name, skipped } = RecordSets::new(origin, records)?;
        let mut zone = Self {
            store: InMemoryZoneHandler::empty(origin.clone(), ZoneType::Primary, AxfrPolicy::Deny),
            types: HashMap::new(),
            soa: soa.ok_or_else(|| Place { path: path.into(), line: 1 }.error(Problem::NoSoa))?,
        };
        by_name.into_iter().for_each(|(name, sets)| zone.add(name, sets));
        Ok((zone, skipped))
    }

    fn origin(&self) -> &Name {
        &self.soa.name
    }

    fn add(&mut self, name: Name, mut sets: Vec<Set>) {
        // A query for any type gets the first set.
        sets.sort_by_key(|set| set.data.is_empty());
        // A known name has its ancestors already.
        for labels in (self.origin().iter().len()..name.iter().len()).rev() {
            let Entry::Vacant(ancestor) = self.types.entry(name.trim_to(labels)) else { break };
            ancestor.insert(Vec::new());
        }
        self.types.insert(name.clone(), sets.iter().map(|set| set.record_type).collect());

        for Set { record_type, ttl, data, .. } in sets {
            let mut stored = RecordSet::with_ttl(name.clone(), record_type, ttl);
            stored.set_records(data.into_iter().map(|data| Record::from_rdata(name.clone(), ttl, data)).collect());
            self.store.records_get_mut().insert(RrKey::new((&name).into(), record_type), Arc::new(stored));
        }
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
        let failure = || DnsAnswer::not_ours(ResponseCode::ServFail);
        for name in ancestors.iter().rev() {
            // The DS record of a delegation belongs to the parent (RFC 4035, section 2.4).
            let is_of_parent = query.query_type == RecordType::DS && *name == query.name;
            if name != self.origin() && !is_of_parent && self.has(name, RecordType::NS) {
                return None;
            }
            if *name != query.name && self.has(name, RecordType::DNAME) {
                return Some(self.redirect(query, name).unwrap_or_else(failure));
            }
        }
        Some(self.answer_own(query, ancestors).unwrap_or_else(failure))
    }

    /// Returns `None` if the name has records that cannot be served.
    fn answer_own(&self, query: &Query, ancestors: Vec<Name>) -> Option<DnsAnswer> {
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
        self.with_target(query, answer)
    }

    /// Answers for a name below a DNAME record, with an alias (RFC 6672, section 3.2).
    fn redirect(&self, query: &Query, owner: &Name) -> Option<DnsAnswer> {
        let record = self.look_up(owner, RecordType::DNAME)?.iter().next()?.clone();
        let suffix = Name::from_bytes(&record.data.to_bytes().ok()?).ok()?;
        let prefix = query.name.iter().take(query.name.iter().len() - owner.iter().len());
        let Ok(target) = Name::from_labels(prefix.chain(&suffix)) else {
            return Some(DnsAnswer { answers: vec![record], ..DnsAnswer::with(ResponseCode::YXDomain) });
        };

        let alias = Record::from_rdata(query.name.clone(), record.ttl, RData::CNAME(CNAME(target)));
        self.with_target(query, DnsAnswer::of(vec![record, alias]))
    }

    /// Lets an answer that ends with an alias continue at its target. Returns `None` if it is empty.
    fn with_target(&self, query: &Query, mut answer: DnsAnswer) -> Option<DnsAnswer> {
        if let RData::CNAME(CNAME(target)) = &answer.answers.last()?.data
            && query.query_type != RecordType::CNAME
        {
            answer.inherits_denial = self.origin().zone_of(target) && query.query_type != RecordType::ANY;
            answer.unresolved.push(target.clone());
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
