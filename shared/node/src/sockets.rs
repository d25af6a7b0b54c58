//! The sockets of all interfaces. They are bound before anything else happens, and served when the node is ready.

use std::sync::Arc;

use lictor_backend::LocalInterface;
use lictor_base::tasks::Tasks;
use lictor_config::Config;
use lictor_grpc::Applications;
use lictor_http::{HttpInterface, LocalReads};
use lictor_net::{listeners::Listeners, tls::Tls};
use lictor_proxy::Proxy;
use tokio::net::TcpListener;

use super::{RoleError, applications, service_proxy};

pub(super) struct Sockets {
    http: Vec<lictor_http::Listener>,
    dns: Vec<lictor_dns::Bound>,
    grpc: Vec<TcpListener>,
    grpc_tls: Vec<TcpListener>,
    proxy: lictor_proxy::Sockets,
}

/// The handlers of the requests on the sockets, with their settings.
pub(super) struct Interfaces<'a> {
    pub config: &'a Config,
    pub tls: &'a Arc<Tls>,
    pub http: &'a Arc<lictor_http::Context>,
    pub local_http: LocalInterface,
    pub dns: &'a Arc<lictor_dns::Responder>,
}

impl Sockets {
    pub(super) async fn bind(config: &Config, tls: &Arc<Tls>, listeners: &mut Listeners) -> Result<Self, RoleError> {
        let [grpc, grpc_tls] = applications::bind(&config.listen, listeners).await?;
        service_proxy::check_feature(config)?;
        let proxy = lictor_proxy::Sockets::bind(&config.service_proxy, listeners).await?;
        let mut sockets = Self { http: Vec::new(), dns: Vec::new(), grpc, grpc_tls, proxy };

        for address in &config.listen.http {
            sockets.http.push(lictor_http::bind(*address, listeners).await?.into());
        }
        for address in &config.listen.https {
            sockets.http.push(lictor_http::Listener::Tls(lictor_http::bind(*address, listeners).await?, tls.clone()));
        }
        for path in &config.listen.http_paths {
            sockets.http.push(lictor_http::bind_path(path, config.listen.unix_sockets, listeners).await?.into());
        }

        for address in &config.listen.dns {
            sockets.dns.push(lictor_dns::bind(*address, listeners).await?);
        }
        for address in &config.listen.dns_tls {
            sockets.dns.push(lictor_dns::bind_tls(*address, tls.clone(), listeners).await?);
        }
        for address in &config.listen.dns_https {
            sockets.dns.push(lictor_dns::bind_https(*address, tls.clone(), listeners).await?);
        }
        for address in &config.listen.dns_quic {
            sockets.dns.push(lictor_dns::bind_quic(*address, tls.clone(), listeners).await?);
        }

        listeners.close_unused();
        Ok(sockets)
    }

    /// Returns the proxy, whose ports a reload can change.
    pub(super) fn serve(self, interfaces: Interfaces<'_>, listeners: &mut Listeners, tasks: &Tasks) -> Proxy {
        let Interfaces { config, tls, http, local_http, dns } = interfaces;

        for listener in self.http {
            tasks.spawn("HTTP", lictor_http::serve(http.clone(), listener, tasks.clone()));
        }
        tasks.spawn(
            "kept answers",
            lictor_http::evict_unused_periodically(http.response_cache.clone(), tasks.stopping()),
        );

        lictor_grpc::serve(Applications {
            listeners: self.grpc,
            secured: self.grpc_tls,
            tls: tls.clone(),
            domain: config.dns.domain.to_string().trim_end_matches('.').to_owned(),
            reads: http.reads.clone(),
            interface: config.is_server().then_some(local_http),
            tasks: tasks.clone(),
            connections: config.grpc_limits,
            streams_per_client: config.grpc_streams_per_client,
            memory_per_client: config.http_limits.memory_per_client,
        });

        lictor_dns::serve(self.dns, dns);

        let mut proxy = Proxy::new(lictor_proxy::Node {
            reads: http.reads.clone(),
            resolver: dns.clone(),
            http: Box::new(LocalReads(HttpInterface::new(http.clone(), tasks.stopping()))),
            tasks: tasks.clone(),
            memory_per_client: config.http_limits.memory_per_client,
        });
        if service_proxy::IS_BUILT {
            proxy.apply(&config.service_proxy, self.proxy, listeners);
        }
        proxy
    }
}
