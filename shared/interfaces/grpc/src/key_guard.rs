//! Keys are never more open at a gRPC port than over HTTP. Operators protect keys by the addresses, certificates and blocked paths
//! of HTTP, often without a thought for gRPC. The same holds for the private keys of the mesh. Blocked paths also apply to
//! lookups, and the networks that may write to logins.

use std::{net::IpAddr, sync::Arc};

use lictor_base::{
    blocked_endpoints::{BlockedEndpoints, Data},
    network::Network,
};
use lictor_net::{sources::may_write, tls::Tls};
use lictor_reads::keys::KeySubject;
use tonic::Status;

use crate::stream::Authorization;

/// The restrictions of HTTP that apply at one port. The default has none.
#[derive(Clone, Debug, Default)]
pub struct KeyGuard {
    /// The beginnings of the paths that HTTP refuses.
    pub blocked_paths: Vec<String>,
    /// The networks from which HTTP accepts writes; empty: all.
    pub write_from: Vec<Network>,
    pub http: HttpReach,
}

/// The most open HTTP port whose address all clients of a gRPC port reach.
#[derive(Clone, Debug, Default)]
pub enum HttpReach {
    #[default]
    Plain,
    /// A reload can change whether it requires a client certificate.
    Https {
        tls: Arc<Tls>,
        is_grpc_secured: bool,
    },
    None,
}

impl HttpReach {
    fn admits_all_clients(&self) -> bool {
        match self {
            Self::Plain => true,
            Self::Https { tls, is_grpc_secured } => !tls.https_verifies() || (*is_grpc_secured && tls.grpc_verifies()),
            Self::None => false,
        }
    }
}

impl KeyGuard {
    /// Fails if HTTP blocks a path to any of this data.
    pub(crate) fn check_data(&self, data: Data<'_>) -> Result<(), Status> {
        BlockedEndpoints(&self.blocked_paths)
            .check(data)
            .map_err(|blocked| Status::failed_precondition(blocked.to_string()))
    }

    /// Fails if HTTP would not serve these keys to the caller.
    pub(crate) fn check(&self, subject: &KeySubject, caller: &Authorization) -> Result<(), Status> {
        self.check_data(match subject {
            KeySubject::Key(key) => Data::Key(key),
            KeySubject::Prefix(prefix) => Data::Keys(prefix),
        })?;
        self.check_reach(caller)
    }

    /// As [`Self::check`], for the leaf of a service.
    pub(crate) fn check_leaf(&self, service: &str, caller: &Authorization) -> Result<(), Status> {
        self.check_data(Data::Path(&format!("/v1/agent/connect/ca/leaf/{service}")))?;
        self.check_reach(caller)
    }

    /// Fails if HTTP would refuse this client's write to a path.
    pub(crate) fn check_write(&self, path: &str, client: Option<IpAddr>) -> Result<(), Status> {
        self.check_data(Data::Path(path))?;
        if !may_write(&self.write_from, client) {
            return Err(Status::permission_denied(
                "http_config.allow_write_http_from of this agent does not have your address (add its network)",
            ));
        }
        Ok(())
    }

    fn check_reach(&self, caller: &Authorization) -> Result<(), Status> {
        if !caller.is_authenticated && !self.http.admits_all_clients() {
            return Err(Status::permission_denied(
                "this port is more open than the agent's HTTP, so it serves keys only with access control (send a \
                 token other than the agent's default one, or serve HTTP at this address)",
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_needs_an_open_path_and_an_allowed_network() {
        let guard = KeyGuard {
            blocked_paths: vec!["/v1/acl/logout".into()],
            write_from: vec!["10.0.0.0/8".parse().unwrap()],
            http: HttpReach::Plain,
        };
        for (path, client, is_allowed) in [
            ("/v1/acl/login", "10.0.0.1", true),
            ("/v1/acl/login", "::ffff:10.0.0.1", true),
            ("/v1/acl/login", "192.168.0.1", false),
            ("/v1/acl/logout", "10.0.0.1", false),
        ] {
            assert_eq!(guard.check_write(path, client.parse().ok()).is_ok(), is_allowed, "{path} from {client}");
            assert!(KeyGuard::default().check_write(path, client.parse().ok()).is_ok());
        }
    }
}
