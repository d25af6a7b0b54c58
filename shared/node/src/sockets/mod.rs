//! The sockets of all interfaces. They are bound before the node joins, and served when it is ready. A port that cannot be bound then
//! is served as soon as it can.

mod http_reach;
mod ports;
mod reservation;

use std::{mem, net::SocketAddr, sync::Arc};

use lictor_backend::LocalInterface;
use lictor_base::tasks::Tasks;
use lictor_config::{Config, service_proxy::ServiceProxy};
use lictor_dns::{DnsServer, Responder};
use lictor_grpc::{Applications, GrpcServer, KeyGuard};
use lictor_http::{HttpInterface, LocalReads};
use lictor_net::{listeners::Listeners, sources::Gate, tls::Tls};
use lictor_proxy::Proxy;

use self::{http_reach::http_reach, ports::Bound};
pub(crate) use self::{
    ports::{Port, cluster_addresses},
    reservation::Reservation,
};
use crate::{
    exposure::client_gate,
    parts::{Fault, Need, Part},
    service_proxy,
};

/// Sockets that are not served yet.
#[derive(Default)]
pub(super) struct Sockets {
    bound: Vec<(Port, Bound)>,
    failed: Vec<(Port, Fault)>,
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
    /// Fails only if the node cannot do without a port.
    pub async fn bind(config: &Config, tls: &Arc<Tls>, listeners: &mut Listeners) -> Result<Self, Fault> {
        let sockets = Self::bind_some(Port::all(config), config, tls, listeners).await;
        listeners.close_unused();
        sockets
    }

    async fn bind_some(
        wanted: Vec<Port>,
        config: &Config,
        tls: &Arc<Tls>,
        listeners: &mut Listeners,
    ) -> Result<Self, Fault> {
        // The ports between agents are bound later, and no other may take their place.
        let mut ports = Vec::new();
        let mut reserved = Vec::new();
        for port in wanted {
            match port.check_reserved(config) {
                Ok(()) => ports.push(port),
                Err(fault) => reserved.push((port, fault)),
            }
        }
        let mut sockets = Self::bind_each(ports, tls, listeners).await;
        sockets.failed.extend(reserved);

        for (_, fault) in &sockets.failed {
            let has_other_address = sockets.bound.iter().any(|(port, _)| port.part() == fault.part);
            if fault.part.need(config) != Need::Optional && !has_other_address {
                return Err(fault.clone());
            }
        }
        Ok(sockets)
    }

    async fn bind_each(ports: Vec<Port>, tls: &Arc<Tls>, listeners: &mut Listeners) -> Self {
        let mut sockets = Self::default();
        for port in ports {
            match port.bind(tls, listeners).await {
                Ok(bound) => sockets.bound.push((port, bound)),
                Err(fault) => sockets.failed.push((port, fault)),
            }
        }
        sockets
    }
}

/// The servers behind the sockets of a running node.
pub(super) struct Serving {
    pub listeners: Listeners,
    /// The ports that are served or left out, apart from those of the proxy.
    known: Vec<Port>,
    left_out: Vec<(Port, Fault)>,
    empty_templates: Vec<Fault>,
    tls: Arc<Tls>,
    http: Arc<lictor_http::Context>,
    dns: DnsServer,
    responder: Arc<Responder>,
    grpc: GrpcServer,
    /// Each port sets its own `http`.
    grpc_guard: KeyGuard,
    proxy: Proxy,
    tasks: Tasks,
}

impl Serving {
    pub fn start(sockets: Sockets, interfaces: Interfaces<'_>, listeners: Listeners, tasks: &Tasks) -> Self {
        let Interfaces { config, tls, http, local_http, dns } = interfaces;
        tasks.spawn(
            "kept answers",
            lictor_http::evict_unused_periodically(http.response_cache.clone(), tasks.stopping()),
        );

        let grpc = GrpcServer::start(Applications {
            domain: config.dns.domain.to_string().trim_end_matches('.').to_owned(),
            reads: http.reads.clone(),
            interface: config.is_server().then_some(local_http),
            mesh: Some(lictor_grpc::MeshHost { agent: http.agent.clone(), leaves: http.leaves.clone() }),
            tasks: tasks.clone(),
            connections: config.grpc_limits,
            streams_per_client: config.grpc_streams_per_client,
            memory_per_client: config.http_limits.memory_per_client,
        });
        let proxy = Proxy::new(lictor_proxy::Node {
            reads: http.reads.clone(),
            resolver: dns.clone(),
            http: Box::new(LocalReads(HttpInterface::new(http.clone(), tasks.stopping()))),
            tasks: tasks.clone(),
            memory_per_client: config.http_limits.memory_per_client,
            max_connections: lictor_proxy::max_connections(!config.mesh.proxy_for.is_empty()),
        });

        let mut serving = Self {
            listeners,
            known: Port::of(&config.listen),
            left_out: Vec::new(),
            empty_templates: Vec::new(),
            tls: tls.clone(),
            http: http.clone(),
            dns: DnsServer::new(dns.clone()),
            responder: dns.clone(),
            grpc,
            grpc_guard: KeyGuard {
                blocked_paths: config.http_access.blocked.clone(),
                write_from: config.http_access.write_from.clone(),
                ..KeyGuard::default()
            },
            proxy,
            tasks: tasks.clone(),
        };
        serving.apply(&config.service_proxy, sockets);
        serving
    }

    /// Tries the ports that are left out, and those at new addresses of the templates in `config`.
    pub async fn retry(&mut self, config: &Config) {
        let mut ports: Vec<Port> = mem::take(&mut self.left_out).into_iter().map(|(port, _)| port).collect();
        if let Some(late) = &config.late_addresses {
            // First, so that an address that appears in between is not missed.
            self.empty_templates = Part::LateAddress.faults(late.missing());
            let mut added = late.listen(config).as_ref().map_or_default(Port::of);
            added.retain(|port| !self.known.contains(port));
            self.known.extend(added.clone());
            ports.extend(added);
        }

        let sockets = Sockets::bind_each(ports, &self.tls, &mut self.listeners).await;
        self.serve(sockets);
    }

    /// The addresses for plain DNS, also those that are left out.
    pub fn dns_addresses(&self) -> Vec<SocketAddr> {
        self.known.iter().filter(|port| port.part() == Part::DnsPort).filter_map(Port::address).collect()
    }

    pub fn faults(&self) -> Vec<Fault> {
        self.left_out.iter().map(|(_, fault)| fault).chain(&self.empty_templates).cloned().collect()
    }

    /// Binds all ports that a reload adds, or none. They must go to [`Self::apply`] or [`Self::close`].
    pub async fn bind_added(&mut self, former: &ServiceProxy, new: &ServiceProxy) -> Result<Sockets, Fault> {
        let added = new.ports.keys().filter(|address| !former.ports.contains_key(address));
        let mut sockets =
            Sockets::bind_each(added.copied().map(Port::Proxy).collect(), &self.tls, &mut self.listeners).await;
        let Some((_, fault)) = sockets.failed.pop() else { return Ok(sockets) };
        self.close(sockets);
        Err(fault)
    }

    pub fn close(&mut self, added: Sockets) {
        for address in added.bound.iter().filter_map(|(port, _)| port.address()) {
            self.listeners.close_tcp(address);
        }
    }

    /// Serves further sockets, and closes the ports that the proxy no longer has.
    pub fn apply(&mut self, proxy: &ServiceProxy, added: Sockets) {
        self.responder.set_proxy(proxy);
        self.proxy.apply(proxy, &mut self.listeners);
        self.left_out.retain(|(port, _)| !matches!(port, Port::Proxy(address) if !proxy.ports.contains_key(address)));
        self.serve(added);
    }

    fn gate(&self, port: &Port) -> Gate {
        client_gate(port, &self.http.settings.access.sources, &self.tls, &self.http.authority)
    }

    fn serve(&mut self, sockets: Sockets) {
        self.left_out.extend(sockets.failed);
        for (port, bound) in sockets.bound {
            match bound {
                Bound::Dns(bound) => self.dns.serve(bound),
                Bound::Http(listener) => {
                    let listener = listener.behind(self.gate(&port));
                    self.tasks.spawn("HTTP", lictor_http::serve(self.http.clone(), listener, self.tasks.clone()));
                }
                Bound::Grpc(listener, tls) => {
                    let http = http_reach(&port, &self.known, &self.tls);
                    self.grpc.behind(self.gate(&port)).serve(
                        listener,
                        tls,
                        KeyGuard { http, ..self.grpc_guard.clone() },
                    );
                }
                Bound::Proxy(bound) if service_proxy::IS_BUILT => {
                    if let Err(error) = self.proxy.serve(bound, &mut self.listeners) {
                        self.left_out.push((port.clone(), port.part().fault(&error)));
                    }
                }
                Bound::Proxy(_) | Bound::Ceded => {}
            }
        }
    }
}
