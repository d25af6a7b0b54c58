//! Asks the name servers of a `resolv.conf`, with its search list.
//!
//! Each server has its own pool of `hickory-resolver`. A common pool would not try the next server after SERVFAIL or REFUSED, as the C
//! libraries do, and would give a silent first server all the time.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use hickory_resolver::{
    NameServerPool, PoolContext, TlsConfig,
    config::{NameServerConfig, ResolverOpts},
    net::{DnsError, DnsHandle, NetError, runtime::TokioRuntimeProvider, xfer::FirstAnswer},
    proto::{
        op::{DnsRequest, DnsRequestOptions, DnsResponse, Query, ResponseCode},
        rr::{Name, RData, RecordType},
    },
};
use lictor_sys::sockets;
use tokio::time::{sleep, timeout};

use super::{DNS_PORT, MAX_RECORDS, ResolveError, connected_socket, listed_servers, merged, own_dns};
use crate::staggered::first_success;

/// How long a server may be silent before the next server is asked, too.
const HEAD_START: Duration = Duration::from_secs(2);
/// How long a server may be silent before its port is tested.
const PORT_TEST_AFTER: Duration = Duration::from_millis(100);
/// The bounds for `options timeout`. The upper one is that of the C library.
const MIN_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct NameServers {
    addresses: Vec<IpAddr>,
    search_list: Vec<Name>,
    context: Arc<PoolContext>,
}

impl NameServers {
    /// Returns `None` if the text names no usable server, or requires TCP.
    pub fn parse(text: &str) -> Option<Self> {
        // The library takes no address with an interface.
        let unscoped = listed_servers(text).into_iter().filter(|server| server.interface.is_none());
        let addresses: Vec<IpAddr> = unscoped.map(|server| server.address.ip()).collect();
        if addresses.is_empty() || text.contains("use-vc") {
            return None;
        }

        // Like the C library, it skips lines that it does not understand.
        let (config, _) = resolv_conf::Config::parse_with_errors(text.as_bytes());
        let domain = |text: &String| Name::from_str_relaxed(text).ok();
        // Some tools write `--` for an empty list.
        let listed = config.get_last_search_or_domain().filter(|text| *text != "--");
        let mut search_list: Vec<Name> = listed.map(domain).collect::<Option<_>>()?;
        if search_list.is_empty() {
            search_list.extend(config.get_system_domain().as_ref().and_then(domain));
        }

        let mut options = ResolverOpts::default();
        options.ndots = config.ndots as usize;
        options.attempts = config.attempts as usize;
        options.edns0 = config.edns0;
        options.timeout = Duration::from_secs(config.timeout.into()).clamp(MIN_TIMEOUT, MAX_TIMEOUT);
        // A port outside the system's range may be that of a service that is about to start.
        options.os_port_selection = true;
        Some(Self { addresses, search_list, context: Arc::new(PoolContext::new(options, TlsConfig::new().ok()?)) })
    }

    /// The records of the first name of the search that has any, in the order of `types`.
    pub async fn search(&self, name: &str, types: &[RecordType]) -> Result<Vec<RData>, ResolveError> {
        let mut failure = ResolveError::NoSuchHost;
        for candidate in self.candidates(name) {
            let lookups = types.iter().map(|kind| self.ask_in_turn(Query::query(candidate.clone(), *kind)));
            match merged(join_all(lookups).await) {
                Ok(records) => return Ok(records),
                Err(ResolveError::NoSuchHost) => {}
                // A later candidate may be another host.
                Err(ResolveError::Timeout) => return Err(ResolveError::Timeout),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// The names to try, as in resolv.conf(5).
    fn candidates(&self, text: &str) -> Vec<Name> {
        let labels = text.trim_suffix('.').split('.').map(str::as_bytes);
        let Ok(name) = Name::from_labels(labels) else { return Vec::new() };
        if text.ends_with('.') {
            return vec![name];
        }
        let mut names: Vec<Name> =
            self.search_list.iter().filter_map(|domain| name.clone().append_domain(domain).ok()).collect();
        let index = if text.matches('.').count() >= self.context.options.ndots { 0 } else { names.len() };
        names.insert(index, name);
        names
    }

    async fn ask_in_turn(&self, query: Query) -> Result<Vec<RData>, ResolveError> {
        let attempts = self.addresses.iter().map(|server| self.ask(*server, &query)).collect();
        first_success(attempts, HEAD_START).await.map_err(|mut errors| errors.pop().unwrap_or(ResolveError::Timeout))
    }

    /// The records of the queried type; none if the name does not exist.
    async fn ask(&self, server: IpAddr, query: &Query) -> Result<Vec<RData>, ResolveError> {
        let mut options = DnsRequestOptions::default();
        options.use_edns = self.context.options.edns0;
        let exchange = self.exchange(server, DnsRequest::from_query(query.clone(), options));

        match timeout(self.context.options.timeout, exchange).await {
            Ok(Ok(response)) => {
                let records = response.answers.iter().filter(|record| record.record_type() == query.query_type);
                Ok(records.take(MAX_RECORDS).map(|record| record.data.clone()).collect())
            }
            Ok(Err(error)) if error.is_no_records_found() && !is_referral(&error) => Ok(Vec::new()),
            Ok(Err(NetError::Timeout)) | Err(_) => Err(ResolveError::Timeout),
            Ok(Err(error)) => Err(ResolveError::Server(server, Box::new(error))),
        }
    }

    async fn exchange(&self, server: IpAddr, request: DnsRequest) -> Result<DnsResponse, NetError> {
        let address = SocketAddr::new(server, DNS_PORT);
        let packet = request.to_vec()?;
        if let Some(own) = own_dns::at(address) {
            let response = own.answer(packet).await.ok_or(NetError::Timeout)?;
            return Ok(DnsError::from_response(DnsResponse::from_buffer(response)?)?);
        }

        let config = [NameServerConfig::udp_and_tcp(server)];
        let pool = NameServerPool::from_config(config, self.context.clone(), TokioRuntimeProvider::new());
        tokio::select! {
            response = pool.send(request).first_answer() => response,
            Err(error) = test_port(address, &packet) => Err(error.into()),
        }
    }
}

/// Whether the server only names other servers, because it does not recurse (RFC 2308, section 2.2).
fn is_referral(error: &NetError) -> bool {
    let NetError::Dns(DnsError::NoRecordsFound(denial)) = error else { return false };
    denial.response_code == ResponseCode::NoError && denial.soa.is_none() && denial.ns.is_some()
}

/// Fails if the server's port is closed. Only a connected socket learns that, and those of the library are not connected.
async fn test_port(server: SocketAddr, query: &[u8]) -> io::Result<()> {
    sleep(PORT_TEST_AFTER).await;
    let socket = connected_socket(server).await?;
    socket.send(query).await?;
    sockets::receive(&socket, &mut [0]).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_list_applies_as_in_the_c_library() {
        for (settings, name, expected) in [
            ("search a b", "db", "db.a. db.b. db."),
            ("search a b", "my_db.x", "my_db.x. my_db.x.a. my_db.x.b."),
            ("search a\noptions ndots:2", "db.x", "db.x.a. db.x."),
            ("domain a\nsearch b", "db", "db.b. db."),
            ("search a", "db.", "db."),
            ("search a", "d..b", ""),
        ] {
            let servers = NameServers::parse(&format!("nameserver 127.0.0.1\n{settings}\n")).unwrap();
            let names: Vec<String> = servers.candidates(name).iter().map(Name::to_ascii).collect();
            assert_eq!(names.join(" "), expected, "{settings}");
        }
    }
}
