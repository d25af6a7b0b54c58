//! Restricts which methods a connection to the RPC port may call, depending on the peer's certificate.
//!
//! Raft and server-only methods require a server certificate of this datacenter. Requests that
//! arrive from another datacenter require a server certificate of any datacenter. The other
//! methods require a server or client certificate of this datacenter. A method that is not in
//! the table is server-only, so a new method is closed to sidecars until it is added.
//!
//! While certificates are optional (`verify_incoming` is off, for a gradual rollout), a
//! connection may call every method, as without TLS, if it has no certificate or its
//! certificate names no node. A client certificate is restricted even then.
//!
//! Raft also requires a connection that `trust` admits.
//!
//! Handlers find the [`Peer`] in their request. Permissions to read or write particular data are checked in `access`.

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use lictor_net::tls::{Peer, Tls, TlsRejection};
use lictor_proto::connection::ConnectInfo;
use lictor_telemetry::metrics::consul::{RPC_QUERY, RPC_REQUEST};
use tonic::{
    Status,
    codegen::{BoxFuture, Service, http},
    server::NamedService,
};

use crate::trust::Trust;

/// The peers that may call a method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Callers {
    /// Servers of this datacenter.
    Servers,
    /// Servers and clients of this datacenter.
    Nodes,
    /// Servers and clients of this datacenter, and servers of other datacenters.
    NodesAndRemoteServers,
    /// Servers and clients of this datacenter, and connections with TLS but without a certificate.
    NodesAndAnonymous,
}

/// The methods that are not restricted to servers of this datacenter.
const OPEN: [(&str, Callers); 17] = [
    ("/lictor.internal.v1.Registry/Write", Callers::Nodes),
    ("/lictor.internal.v1.Registry/Barrier", Callers::Nodes),
    ("/lictor.internal.v1.Registry/WriteSeries", Callers::Nodes),
    ("/lictor.internal.v1.Registry/BarrierSeries", Callers::Nodes),
    // Every client sends it as a sign of life while it receives much.
    ("/lictor.internal.v1.Registry/Describe", Callers::NodesAndRemoteServers),
    ("/lictor.internal.v1.Registry/Servers", Callers::NodesAndRemoteServers),
    ("/lictor.internal.v1.Registry/Fetch", Callers::NodesAndRemoteServers),
    ("/lictor.internal.v1.Registry/Renew", Callers::Nodes),
    ("/lictor.internal.v1.Registry/SaveArchive", Callers::Nodes),
    ("/lictor.internal.v1.Registry/RestoreArchive", Callers::Nodes),
    ("/lictor.internal.v1.Registry/ListBackups", Callers::Nodes),
    ("/lictor.internal.v1.Registry/ChangeServers", Callers::Nodes),
    ("/lictor.internal.v1.Registry/FinishUpgrade", Callers::Nodes),
    ("/lictor.internal.v1.Registry/Watch", Callers::Nodes),
    ("/lictor.internal.v1.Registry/Subscribe", Callers::Nodes),
    // A sidecar requests its certificate with these methods.
    ("/lictor.internal.v1.Registry/ProveAuthorities", Callers::NodesAndAnonymous),
    ("/lictor.internal.v1.Registry/Enroll", Callers::NodesAndAnonymous),
];

impl Callers {
    fn of(method: &str) -> Self {
        OPEN.iter().find(|(open, _)| *open == method).map_or(Self::Servers, |(_, callers)| *callers)
    }

    /// Checks whether the peer may call the method.
    fn check_peer(self, peer: &Peer, requires_certificate: bool, datacenter: &str) -> Result<(), TlsRejection> {
        let admitted = match peer {
            Peer::Plain if requires_certificate => return Err(TlsRejection::Plain),
            Peer::Anonymous if requires_certificate && self != Self::NodesAndAnonymous => {
                return Err(TlsRejection::NoCertificate);
            }
            Peer::Plain | Peer::Anonymous => true,
            Peer::Unnamed => !requires_certificate,
            Peer::Server { .. } => peer.is_server_of(datacenter) || self == Self::NodesAndRemoteServers,
            Peer::Client { .. } => peer.is_client_of(datacenter) && self != Self::Servers,
        };
        if admitted { Ok(()) } else { Err(TlsRejection::Role) }
    }
}

/// Counts a call to the Registry service for Consul's metrics.
pub(super) fn count_call(name: &str) {
    RPC_REQUEST.increment();
    RPC_QUERY.increase(u64::from(["Barrier", "Servers", "Fetch", "Watch", "Subscribe"].contains(&name)));
}

/// Wraps a service and rejects calls that the peer's certificate does not allow.
#[derive(Clone)]
pub struct PeerAuthorization<S> {
    service: S,
    /// `None` if the port has no TLS: every peer may call every method.
    policy: Option<Arc<PeerPolicy>>,
    /// Present if the service is only for servers with a proof.
    trust: Option<Arc<Trust>>,
}

/// Decides which methods a peer may call.
pub(super) struct PeerPolicy {
    tls: Arc<Tls>,
    datacenter: String,
}

impl<S> PeerAuthorization<S> {
    /// Wraps a service of a server in this datacenter.
    pub fn new(service: S, tls: &Arc<Tls>, datacenter: &str) -> Self {
        Self { service, policy: PeerPolicy::new(tls, datacenter), trust: None }
    }

    /// Also rejects the calls of connections that `trust` does not admit.
    pub(crate) fn with_proof(self, trust: Arc<Trust>) -> Self {
        Self { trust: Some(trust), ..self }
    }
}

impl PeerPolicy {
    /// The policy of a server in this datacenter; `None` if the port has no TLS.
    pub(super) fn new(tls: &Arc<Tls>, datacenter: &str) -> Option<Arc<Self>> {
        tls.secures_rpc().then(|| Arc::new(Self { tls: tls.clone(), datacenter: datacenter.to_owned() }))
    }

    pub(super) fn check(&self, method: &str, peer: &Peer) -> Result<(), Status> {
        let refused = Callers::of(method).check_peer(peer, self.tls.rpc_verifies(), &self.datacenter);
        refused.map_err(|refusal| {
            refusal.count("rpc", Some(format_args!("{peer:?}")), method);
            let reason = match peer {
                Peer::Plain | Peer::Anonymous => "without a certificate".to_owned(),
                Peer::Unnamed => "with a certificate that names neither a server nor a client".to_owned(),
                Peer::Client { datacenter } => format!("with the certificate of a client of {datacenter}"),
                Peer::Server { datacenter } => format!("with the certificate of a server of {datacenter}"),
            };
            let name = self.tls.server_name(&self.datacenter);
            Status::permission_denied(format!("{method} cannot be called {reason} (servers here are {name})"))
        })
    }
}

impl<S: NamedService> NamedService for PeerAuthorization<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> Service<http::Request<B>> for PeerAuthorization<S>
where
    S: Service<
            http::Request<B>,
            Response = http::Response<tonic::body::Body>,
            Error = !,
            Future = BoxFuture<http::Response<tonic::body::Body>, !>,
        >,
{
    type Response = S::Response;
    type Error = !;
    type Future = BoxFuture<Self::Response, !>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), !>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<B>) -> Self::Future {
        if let Some(policy) = &self.policy {
            let peer = request.extensions().get::<ConnectInfo>().map_or_default(|info| info.seen.peer());
            if let Err(status) = policy.check(request.uri().path(), &peer) {
                return Box::pin(async move { Ok(status.into_http()) });
            }
            request.extensions_mut().insert(peer);
        }
        if let Some(trust) = &self.trust
            && let Err(status) = trust.admit(request.extensions().get().unwrap_or(&ConnectInfo::default()))
        {
            return Box::pin(async move { Ok(status.into_http()) });
        }
        // Raft's messages are not requests, and a series counts each of its own.
        if let Some(name) = request.uri().path().strip_prefix("/lictor.internal.v1.Registry/")
            && !name.ends_with("Series")
        {
            count_call(name);
        }
        self.service.call(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn methods_by_certificate() {
        let server = |datacenter: &str| Peer::Server { datacenter: datacenter.into() };
        let client = |datacenter: &str| Peer::Client { datacenter: datacenter.into() };
        let methods = [
            "/lictor.raft.v1.Raft/Append",
            "/lictor.raft.v1.Raft/Snapshot",
            "/lictor.internal.v1.Registry/Watching",
            "/lictor.internal.v1.Registry/Watch",
            "/lictor.internal.v1.Registry/Fetch",
            "/some.other.Service/Method",
        ];
        // Expected results for each method, with required and with optional certificates.
        let all = [true; 6];
        let none = [false; 6];
        let node = [false, false, false, true, true, false];
        let remote = [false, false, false, false, true, false];
        for (peer, requires_certificate, otherwise) in [
            (server("dc1"), all, all),
            (server("DC1"), all, all),
            (server("dc2"), remote, remote),
            (client("dc1"), node, node),
            (client("dc2"), none, none),
            (Peer::Unnamed, none, all),
            (Peer::Anonymous, none, all),
            (Peer::Plain, none, all),
        ] {
            let admitted = |requires_certificate| {
                methods.map(|method| Callers::of(method).check_peer(&peer, requires_certificate, "dc1").is_ok())
            };
            assert_eq!((admitted(true), admitted(false)), (requires_certificate, otherwise), "{peer:?}");
        }
        assert_eq!(
            Callers::of("/lictor.internal.v1.Registry/Describe").check_peer(&server("dc2"), true, "dc1"),
            Ok(())
        );
        assert_eq!(Callers::Nodes.check_peer(&Peer::Plain, true, "dc1"), Err(TlsRejection::Plain));
        assert_eq!(Callers::NodesAndAnonymous.check_peer(&Peer::Plain, true, "dc1"), Err(TlsRejection::Plain));
        assert_eq!(Callers::NodesAndAnonymous.check_peer(&Peer::Anonymous, true, "dc1"), Ok(()));
        assert_eq!(Callers::Nodes.check_peer(&Peer::Anonymous, true, "dc1"), Err(TlsRejection::NoCertificate));
        assert_eq!(Callers::Servers.check_peer(&client("dc1"), true, "dc1"), Err(TlsRejection::Role));
    }

    /// Every method for sidecars must be in the table, and the table must not list methods that no longer exist.
    #[test]
    fn every_method_of_the_registry_has_its_callers() {
        let proto = include_str!("../../../proto/proto/lictor/internal/v1/registry.proto");
        let methods = proto.lines().filter_map(|line| line.trim().strip_prefix("rpc ")?.split('(').next());
        let methods: Vec<String> =
            methods.map(|name| format!("/lictor.internal.v1.Registry/{}", name.trim())).collect();
        let closed: Vec<&String> = methods.iter().filter(|method| Callers::of(method) == Callers::Servers).collect();
        assert_eq!(closed, ["/lictor.internal.v1.Registry/Watching"]);
        assert!(OPEN.iter().all(|(open, _)| methods.iter().any(|method| method == open)), "{methods:?}");
    }
}
