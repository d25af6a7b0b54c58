//! Keys are never more open at a gRPC port than over HTTP. Operators protect keys by the addresses, certificates and blocked paths
//! of HTTP, often without a thought for gRPC. The same holds for the private keys of the mesh.

use std::sync::Arc;

use lictor_base::query::decode_path;
use lictor_net::tls::Tls;
use lictor_reads::keys::KeySubject;
use tonic::Status;

/// The restrictions of HTTP that apply to watches of keys at one port. The default has none.
#[derive(Clone, Debug, Default)]
pub struct KeyGuard {
    /// The beginnings of the paths that HTTP refuses.
    pub blocked_paths: Vec<String>,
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
    /// `has_token`: access control is enabled, and the caller has sent a token of its own.
    pub(crate) fn check(&self, subject: &KeySubject, has_token: bool) -> Result<(), Status> {
        if let Some(blocked) = self.blocked_paths.iter().find(|blocked| covers_a_key(blocked, subject)) {
            return Err(Status::failed_precondition(format!(
                "http_config.block_endpoints of this agent blocks {blocked:?} (watch other keys, or use another agent)"
            )));
        }
        self.check_reach(has_token)
    }

    /// As [`Self::check`], for the leaf of a service.
    pub(crate) fn check_leaf(&self, service: &str, has_token: bool) -> Result<(), Status> {
        let path = format!("/v1/agent/connect/ca/leaf/{service}");
        if let Some(blocked) = self.blocked_paths.iter().find(|blocked| path.starts_with(&decode_path(blocked))) {
            return Err(Status::failed_precondition(format!(
                "http_config.block_endpoints of this agent blocks {blocked:?}, and so the certificates of proxies (remove it)"
            )));
        }
        self.check_reach(has_token)
    }

    fn check_reach(&self, has_token: bool) -> Result<(), Status> {
        if !has_token && !self.http.admits_all_clients() {
            return Err(Status::permission_denied(
                "this port is more open than the agent's HTTP, so it serves keys only with access control (send a \
                 token, or serve HTTP at this address)",
            ));
        }
        Ok(())
    }
}

fn covers_a_key(blocked: &str, subject: &KeySubject) -> bool {
    let blocked = decode_path(blocked);
    let path = format!("/v1/kv/{}", subject.name());
    let is_folder = matches!(subject, KeySubject::Prefix(_));
    path.starts_with(&blocked) || (is_folder && blocked.starts_with(&path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_is_refused_if_any_of_its_keys_is_blocked() {
        let key = |name: &str| KeySubject::Key(name.into());
        let prefix = |name: &str| KeySubject::Prefix(name.into());
        for (blocked, subject, is_allowed) in [
            ("/v1/kv", key("a"), false),
            ("/v1/", prefix("a/"), false),
            ("/v1/agent/monitor", prefix(""), true),
            ("/v1/kv/secret/", key("secret/a"), false),
            ("/v1/kv/secret/", key("secret"), true),
            ("/v1/kv/my%20app/", key("my app/a"), false),
            ("/v1/kv/secret/", prefix("sec"), false),
            ("/v1/kv/secret/", prefix(""), false),
            ("/v1/kv/secret/", prefix("secrets/"), true),
        ] {
            let guard = KeyGuard { blocked_paths: vec![blocked.into()], http: HttpReach::Plain };
            assert_eq!(guard.check(&subject, true).is_ok(), is_allowed, "{blocked} and {subject:?}");
        }
    }
}
