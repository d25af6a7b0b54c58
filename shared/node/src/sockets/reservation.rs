//! Holds the essential ports of a sidecar while it asks the servers for its admission.
//!
//! An admission ends the tokens of an earlier agent of this host, so a start that must fail has to fail before it. And the host may have no
//! other resolver: if the admission takes long, DNS serves the recursors and the local names, and SERVFAIL for those of the cluster.

use std::{net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use async_trait::async_trait;
use lictor_acl::{Authority, Credential, OwnTokens};
use lictor_backend::{Backend, BackendError, Request, Response};
use lictor_base::tasks::{GRACE, Tasks};
use lictor_config::Config;
use lictor_dns::{DnsInterface, DnsServer};
use lictor_gossip::ReservedPort;
use lictor_net::listeners::Listeners;
use lictor_reads::Reads;
use lictor_registry::view::{self, Age, Contact};
use lictor_usage::Usage;
use tokio::time::timeout;

use super::{Bound, Port, Sockets};
use crate::{RoleError, settings::read_settings};

/// How long clients wait for the cluster's names. Resolvers give up on a server after five seconds.
const HOLD_LIMIT: Duration = Duration::from_secs(2);

/// `None` if the node asks for no admission.
pub(crate) struct Reservation(Option<Reserved>);

struct Reserved {
    config: Config,
    dns: Arc<DnsInterface>,
    dns_sockets: Sockets,
    _gossip: ReservedPort,
}

impl Reservation {
    pub async fn take(config: &Config, dns: &Arc<DnsInterface>, listeners: &mut Listeners) -> Result<Self, RoleError> {
        if config.enrollment.request.is_none() {
            return Ok(Self(None));
        }
        let ports = config.listen.dns.iter().copied().map(Port::Dns).collect();
        let dns_sockets = Sockets::bind_some(ports, config, &Arc::default(), listeners).await?;
        let gossip = ReservedPort::bind(SocketAddr::new(config.listen.serf_lan_bind, config.listen.serf_lan)).await?;
        Ok(Self(Some(Reserved { config: config.clone(), dns: dns.clone(), dns_sockets, _gossip: gossip })))
    }

    /// Awaits the admission. Afterwards, `listeners` has the sockets of DNS for their next user.
    pub async fn hold_during<T>(self, admission: impl Future<Output = T>, listeners: &mut Listeners) -> T {
        let Some(mut reserved) = self.0 else { return admission.await };
        let mut admission = pin!(admission);
        let result = match timeout(HOLD_LIMIT, &mut admission).await {
            Ok(result) => result,
            Err(_) => {
                // The other clients are refused, instead of waiting at a socket of the previous process.
                listeners.close_unused_of_agent();
                let tasks = Tasks::new();
                reserved.serve_dns(&tasks);
                let result = admission.await;
                tasks.shutdown(2 * GRACE).await;
                result
            }
        };
        listeners.release_all();
        result
    }
}

impl Reserved {
    fn serve_dns(&mut self, tasks: &Tasks) {
        let (_, reader) = view::new();
        let authority =
            Arc::new(Authority::new(self.config.acl.settings.clone(), OwnTokens::default(), reader.clone()));
        let usage = Usage::new(false, reader.clone());
        let reads =
            Reads::start(read_settings(&self.config), reader, Arc::new(NoServers), authority, None, usage, tasks);

        let server = DnsServer::new(self.dns.before_catalog(reads, tasks));
        for (_, bound) in self.dns_sockets.bound.drain(..) {
            if let Bound::Dns(bound) = bound {
                server.serve(bound);
            }
        }
    }
}

struct NoServers;

#[async_trait]
impl Backend for NoServers {
    async fn send(&self, _: Request, _: &Credential) -> Result<Response, BackendError> {
        Err(BackendError::NoServers)
    }

    fn contact(&self) -> Contact {
        Contact::new(false, Age::Unknown.reported())
    }

    fn leader(&self) -> Option<String> {
        None
    }

    fn peers(&self) -> Vec<String> {
        Vec::new()
    }
}
