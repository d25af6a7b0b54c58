//! Prepared queries.

use std::io::{self, Write};

use lictor_registry::{
    model::{PreparedQuery, SentEmpty, ServiceQuery},
    state::State,
};

use super::{
    super::{
        fields::{Text, list, map},
        kinds,
        rows::queries::{DnsRow, FailoverRow, QueryRow, ServiceRow, TargetRow, TemplateRow},
    },
    Output,
};

pub fn write(output: &mut Output<impl Write>, state: &State) -> io::Result<()> {
    state.queries().try_for_each(|query| output.record(kinds::QUERY, &query_row(query)))
}

fn query_row(query: &PreparedQuery) -> QueryRow {
    let template = query.template.as_ref().map(|template| TemplateRow {
        kind: kinds::PREFIX_TEMPLATE.into(),
        regexp: Text(template.regexp.clone()),
        remove_empty_tags: template.remove_empty_tags,
    });
    QueryRow {
        id: query.id.into(),
        name: Text(query.name.clone()),
        session: query.session.map_or_default(Text::from),
        token: Text(query.token.0.clone()),
        template: template.unwrap_or_default(),
        service: service_row(&query.service),
        dns: DnsRow { ttl: Text(query.dns_ttl.clone()) },
        create_index: query.create_index.0,
        modify_index: query.modify_index.0,
    }
}

fn service_row(service: &ServiceQuery) -> ServiceRow {
    let sent = |field| service.sent_empty.has(field);
    let targets = service
        .failover
        .targets
        .iter()
        .map(|target| TargetRow { peer: Text(target.peer.clone()), datacenter: Text(target.datacenter.clone()) });
    ServiceRow {
        service: Text(service.service.clone()),
        failover: FailoverRow {
            nearest_n: service.failover.nearest.into(),
            datacenters: list(&service.failover.datacenters, sent(SentEmpty::DATACENTERS)),
            targets: (!service.failover.targets.is_empty()).then(|| targets.collect()),
        },
        only_passing: service.only_passing,
        ignored_checks: list(&service.ignored_checks, sent(SentEmpty::IGNORED_CHECKS)),
        near: Text(service.near.clone()),
        tags: list(&service.tags, sent(SentEmpty::TAGS)),
        node_meta: map(&service.node_meta, sent(SentEmpty::META)),
        service_meta: map(&service.service_meta, sent(SentEmpty::SERVICE_META)),
        connect: service.connect,
        ..ServiceRow::default()
    }
}
