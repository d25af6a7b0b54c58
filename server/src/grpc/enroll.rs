//! Passes the requests of sidecars for certificates to the enrollment service.

use lictor_acl::AuthoritiesProof;
use lictor_backend::forward::AskError;
use lictor_net::tls::Peer;
use lictor_proto::internal::{
    EnrollReply, EnrollRequest, ProveAuthoritiesReply, ProveAuthoritiesRequest, enroll_reply::Reply,
};
use tonic::{Request, Status};

use super::{Inner, access, connection::ConnectInfo, status};
use crate::enrollment::{Caller, EnrollmentService};

impl Inner {
    pub(super) async fn enroll(&self, request: Request<EnrollRequest>) -> Result<EnrollReply, Status> {
        let enrollment = self.enrollment()?;
        // The reply contains secrets.
        if request.extensions().get::<Peer>().is_none_or(|peer| *peer == Peer::Plain) {
            return Err(Status::permission_denied("certificates are issued over TLS only"));
        }
        let peer = request.extensions().get::<ConnectInfo>().and_then(|info| info.remote);
        let caller = Caller {
            is_certified: self.is_certified(&request),
            credential: access::request_token(&request),
            address: peer.map(|peer| peer.ip().to_canonical()),
        };
        let reply = match enrollment.enroll(request.into_inner(), &caller).await {
            Ok(enrolled) => Reply::Enrolled(enrolled),
            Err(AskError::NotLeader { leader }) => Reply::Leader(leader.unwrap_or_default()),
            error => return Err(status(error)),
        };
        Ok(EnrollReply { reply: Some(reply) })
    }

    pub(super) fn prove_authorities(&self, request: &ProveAuthoritiesRequest) -> Result<ProveAuthoritiesReply, Status> {
        let size = AuthoritiesProof::NONCE_BYTES;
        if request.nonce.len() != size {
            return Err(Status::invalid_argument(format!("ProveAuthoritiesRequest.nonce: not {size} bytes")));
        }
        self.enrollment()?.prove_authorities(request).map_err(|error| status::<()>(Err(error)))
    }

    fn enrollment(&self) -> Result<&EnrollmentService, Status> {
        let problem = "this server issues no certificates (set auto_encrypt.allow_tls and its own certificate)";
        self.enrollment.as_deref().ok_or_else(|| Status::permission_denied(problem))
    }
}
