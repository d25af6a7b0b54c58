//! Prepared queries.

use std::{collections::BTreeMap, sync::Arc};

use lictor_registry::{
    model::{Failover, FailoverTarget, Index, PreparedQuery, SentEmpty, ServiceQuery, Template, Token},
    state::Record,
};

use super::{
    super::{
        fields::{Text, decode, index, is_local, pairs, sent_empty, texts},
        kinds,
        rows::queries::{QueryRow, TargetRow},
    },
    ConvertedRecords,
};

/// Returns the row of a query, or `None` for queries about other clusters and templates of an unknown type, whose
/// results would differ.
pub fn query(value: &[u8], archive: Index) -> ConvertedRecords {
    let row: QueryRow = decode(value)?;
    let service = row.service;
    let template = match row.template.kind.0.as_str() {
        "" => None,
        kinds::PREFIX_TEMPLATE => {
            Some(Template { regexp: row.template.regexp.0, remove_empty_tags: row.template.remove_empty_tags })
        }
        _ => return Ok(None),
    };
    let is_elsewhere = [&service.peer, &service.sameness_group].iter().any(|name| !name.0.is_empty())
        || !is_local(&service.namespace, &service.partition, &Text::default());
    let Some(id) = row.id.id().filter(|_| !is_elsewhere) else { return Ok(None) };

    let target = |target: TargetRow| FailoverTarget { datacenter: target.datacenter.0, peer: target.peer.0 };
    let query = PreparedQuery {
        id,
        name: row.name.0,
        session: row.session.id(),
        template,
        token: Token(row.token.0),
        service: ServiceQuery {
            service: service.service.0,
            only_passing: service.only_passing,
            near: service.near.0,
            connect: service.connect,
            sent_empty: sent_empty([
                (service.ignored_checks.as_ref().map(Vec::is_empty), SentEmpty::IGNORED_CHECKS),
                (service.tags.as_ref().map(Vec::is_empty), SentEmpty::TAGS),
                (service.node_meta.as_ref().map(BTreeMap::is_empty), SentEmpty::META),
                (service.service_meta.as_ref().map(BTreeMap::is_empty), SentEmpty::SERVICE_META),
                (service.failover.datacenters.as_ref().map(Vec::is_empty), SentEmpty::DATACENTERS),
            ]),
            ignored_checks: texts(service.ignored_checks),
            tags: texts(service.tags),
            node_meta: pairs(service.node_meta),
            service_meta: pairs(service.service_meta),
            failover: Failover {
                nearest: service.failover.nearest_n.try_into().unwrap_or_default(),
                datacenters: texts(service.failover.datacenters),
                targets: service.failover.targets.into_iter().flatten().map(target).collect(),
            },
        },
        dns_ttl: row.dns.ttl.0,
        create_index: index(row.create_index, archive),
        modify_index: index(row.modify_index, archive),
    };
    Ok(Some(vec![Record::Query(Arc::new(query))]))
}
