//! Mutual TLS with the leaf of the proxy's service, and the secrets to which it refers.

use lictor_local_mesh::Leaf;
use lictor_mesh::ServiceUri;
use lictor_proto::discovery::{
    BoolValue, CombinedValidationContext, CommonTlsContext, DataSource, DownstreamTlsContext, SdsSecretConfig, Secret,
    StringMatcher, SubjectAltNameMatcher, TlsCertificate, TlsParameters, TransportSocket, UpstreamTlsContext,
    ValidationContext, secret,
};
use lictor_registry::model::MeshCa;
use prost::Message;

use super::rbac;
use crate::xds::resources::{any, this_stream};

/// The names of the secrets.
pub(super) const LEAF: &str = "leaf";
pub(super) const ROOTS: &str = "roots";

const TLS_1_3: i32 = 4;
const URI: i32 = 3;
/// Envoy rejects a longer server name.
const MAX_SNI_BYTES: usize = 255;

pub(super) fn leaf(leaf: &Leaf) -> Secret {
    let certificate = TlsCertificate {
        certificate_chain: Some(DataSource { inline_string: leaf.certificate.chain.clone() }),
        private_key: Some(DataSource { inline_string: leaf.private_key.clone() }),
    };
    Secret { name: LEAF.to_owned(), r#type: Some(secret::Type::TlsCertificate(certificate)) }
}

pub(super) fn roots(ca: &MeshCa) -> Secret {
    let inline_string = ca.roots().flat_map(|root| [root.certificate.trim(), "\n"]).collect();
    let context = ValidationContext { trusted_ca: Some(DataSource { inline_string }), ..ValidationContext::default() };
    Secret { name: ROOTS.to_owned(), r#type: Some(secret::Type::ValidationContext(context)) }
}

/// Accepts every caller with a certificate of the mesh. The intentions come after it.
pub(super) fn server() -> TransportSocket {
    let context = DownstreamTlsContext {
        common_tls_context: Some(common(Vec::new())),
        require_client_certificate: Some(BoolValue { value: true }),
        // Envoy does not verify the certificate of a resumed session again.
        disable_stateless_session_resumption: true,
        disable_stateful_session_resumption: true,
    };
    socket("DownstreamTlsContext", &context)
}

/// Accepts only a server with this identity.
pub(super) fn client(cluster: &str, identity: &ServiceUri) -> TransportSocket {
    let is_host_name = cluster.len() <= MAX_SNI_BYTES
        && cluster.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    let context = UpstreamTlsContext {
        common_tls_context: Some(common(rbac::exactly(identity))),
        sni: if is_host_name { cluster.to_owned() } else { String::new() },
    };
    socket("UpstreamTlsContext", &context)
}

fn common(peer: Vec<StringMatcher>) -> CommonTlsContext {
    let secret = |name: &str| SdsSecretConfig { name: name.to_owned(), sds_config: Some(this_stream()) };
    let names = peer.into_iter().map(|matcher| SubjectAltNameMatcher { san_type: URI, matcher: Some(matcher) });
    CommonTlsContext {
        tls_params: Some(TlsParameters { tls_maximum_protocol_version: TLS_1_3 }),
        tls_certificate_sds_secret_configs: vec![secret(LEAF)],
        combined_validation_context: Some(CombinedValidationContext {
            default_validation_context: Some(ValidationContext {
                trusted_ca: None,
                match_typed_subject_alt_names: Vec::from_iter(names),
            }),
            validation_context_sds_secret_config: Some(secret(ROOTS)),
        }),
    }
}

fn socket(kind: &str, context: &impl Message) -> TransportSocket {
    let typed_config = Some(any(&format!("envoy.extensions.transport_sockets.tls.v3.{kind}"), context));
    TransportSocket { name: "envoy.transport_sockets.tls".to_owned(), typed_config }
}
