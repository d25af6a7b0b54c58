//! Completes an answer with the addresses of its targets, because a C library does not follow an alias itself.
//!
//! Each target is a further query of the same client. So it can be any name: of a recursor, of a local zone, or of another datacenter.

use futures_util::future::{BoxFuture, join_all};
use hickory_proto::{
    op::{Message, ResponseCode},
    rr::{DNSClass, RData, RecordType},
};

use crate::{
    answer::DnsAnswer,
    client::Client,
    recursor::ForwardedQuery,
    truncate::{Envelope, Limit},
};

/// An answer with unresolved targets.
#[derive(Debug)]
pub(crate) struct Follow {
    pub envelope: Envelope,
    pub answer: DnsAnswer,
    pub limit: Limit,
}

impl Follow {
    /// Sends a query for each target to `ask`, and returns the response with their records.
    pub async fn resolve<'a>(
        mut self: Box<Self>,
        client: Client,
        ask: impl Fn(Vec<u8>, Client) -> BoxFuture<'a, Option<Vec<u8>>>,
    ) -> Option<Vec<u8>> {
        let Some(client) = client.for_target() else { return self.fail() };
        let has_srv_records = self.answer.answers.iter().any(|record| matches!(record.data, RData::SRV(_)));
        let query_type = self.envelope.query.as_ref()?.query_type;
        let target_type = if has_srv_records || query_type == RecordType::ANY { RecordType::A } else { query_type };
        let queries: Vec<_> = self
            .answer
            .unresolved
            .iter()
            .map(|name| ask(ForwardedQuery::ours(name, target_type).packet(0), client))
            .collect();

        let mut has_failed = false;
        for response in join_all(queries).await {
            let Some(Ok(response)) = response.as_deref().map(Message::from_vec) else {
                has_failed = true;
                continue;
            };
            let code = response.metadata.response_code;
            has_failed |= code == ResponseCode::ServFail;
            if self.answer.inherits_denial && matches!(code, ResponseCode::NoError | ResponseCode::NXDomain) {
                self.answer.code = code;
                self.answer.authority = response.authorities;
            }

            let section = if has_srv_records { &mut self.answer.additional } else { &mut self.answer.answers };
            section.extend(response.answers.into_iter().filter(|record| record.dns_class == DNSClass::IN));
            if target_type == RecordType::SRV {
                self.answer.additional.extend(response.additionals);
            }
        }
        if has_failed { self.fail() } else { self.send() }
    }

    /// The response if a target cannot be resolved now. With only an alias, a C library would conclude that the name has no address,
    /// and might find another host through its search list.
    pub fn fail(mut self) -> Option<Vec<u8>> {
        let query_type = self.envelope.query.as_ref()?.query_type;
        if query_type.is_ip_addr() && self.answer.answers.iter().all(|record| record.record_type() != query_type) {
            self.answer = DnsAnswer::not_ours(ResponseCode::ServFail);
        }
        self.send()
    }

    /// The response with the records that are known so far.
    pub fn send(self) -> Option<Vec<u8>> {
        self.envelope.send(&self.answer, self.limit)
    }
}
