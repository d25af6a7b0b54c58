//! Logs and counts each certificate that a server signs, so that an operator knows after a theft which ones exist.

use lictor_base::time::moment;
use lictor_mesh::ca::SignedLeaf;
use lictor_registry::model::{Intermediate, timeline::Sender};
use lictor_telemetry::metrics::MeshSignature;
use uuid::Uuid;
use x509_parser::pem::parse_x509_pem;

/// Who has asked for a signature, as far as the server has verified it.
pub(crate) struct Requester<'a> {
    /// `None` without access control.
    pub accessor: Option<Uuid>,
    /// The name in the agent's certificate, and the address of its connection.
    pub agent: Option<&'a Sender>,
}

impl Requester<'_> {
    pub fn record_leaf(&self, service: &str, leaf: &SignedLeaf) {
        MeshSignature::Leaf.count();
        tracing::info!(
            service,
            serial = leaf.serial_number,
            accessor = self.accessor.map(tracing::field::display),
            host = self.host(),
            from = self.address(),
            until = moment(leaf.valid_before),
            "signed a leaf of the mesh"
        );
    }

    pub fn record_intermediate(&self, datacenter: &str, intermediate: &Intermediate) {
        MeshSignature::Intermediate.count();
        tracing::info!(
            datacenter,
            serial = serial_number(&intermediate.certificate),
            accessor = self.accessor.map(tracing::field::display),
            host = self.host(),
            from = self.address(),
            until = moment(intermediate.not_after),
            "signed an intermediate of the mesh"
        );
    }

    /// Its address, if no certificate names it.
    fn host(&self) -> Option<String> {
        match self.agent?.node.as_str() {
            "" => self.address(),
            name => Some(name.into()),
        }
    }

    fn address(&self) -> Option<String> {
        Some(self.agent?.address?.to_string())
    }
}

/// That of a certificate in PEM, in hex with colons.
fn serial_number(certificate: &str) -> Option<String> {
    let (_, pem) = parse_x509_pem(certificate.as_bytes()).ok()?;
    Some(pem.parse_x509().ok()?.raw_serial_as_string())
}
