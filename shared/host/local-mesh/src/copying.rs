//! Both ends of the call by which a further datacenter copies the mesh (`lictor_mesh::replication`).

use std::time::Duration;

use bytes::Bytes;
use lictor_acl::{Level, Resource};
use lictor_backend::{Fetch, json_call::JsonCall};
use lictor_mesh::{
    entries::MAX_KIND_BYTES,
    replication::{CopyRequest, MeshCopy, WAIT},
};
use lictor_reads::Mode;
use lictor_registry::{
    model::{EntryKind, MeshCa},
    state::Topic,
};
use tokio::time::timeout;

use crate::{LeafError, Signer, signatures::Requester};

/// The path of the call between datacenters. It is not a public endpoint.
pub const COPY_PATH: &str = "/internal/mesh/copy";
/// The response is `None` if nothing has changed.
pub const COPY: JsonCall<CopyRequest, Option<MeshCopy>> = JsonCall::new(COPY_PATH, COPY_LIMIT, MAX_COPY_BYTES);
const COPY_LIMIT: Duration = WAIT.saturating_add(Duration::from_secs(30));
/// The content of an entry is a string in the response, and so escaped once more.
const MAX_COPY_BYTES: usize = 3 * EntryKind::ALL.len() * MAX_KIND_BYTES;

impl Signer {
    /// Answers the leader of another datacenter. An intermediate can sign any name, so the caller needs full access: `acl:write`.
    pub async fn answer_copy(&self, fetch: &Fetch) -> Result<Bytes, LeafError> {
        let reads = &self.reads;
        let authority = self.ca.ok_or_else(|| LeafError::unavailable("only a server has the mesh's key"))?;
        let request = COPY.decode_request(&fetch.body).map_err(|error| LeafError::Invalid(error.to_string()))?;
        let authorize = async || {
            let identity = reads.authority.identify_for(&fetch.token, fetch.claimant).await?;
            identity.rights.require(Resource::Acl, Level::Write, "")
        };
        authorize().await?;

        let changes = reads.reader.wait_for(&Topic::Mesh);
        let change = changes.next();
        if reads.reader.base().index_of(&Topic::Mesh) == request.index {
            tokio::select! {
                _ = timeout(WAIT, change) => {}
                () = reads.until_outdated() => {}
            }
        }

        // The state of a server without a quorum could bring back an allowance or a root.
        reads.require(Mode::Consistent).await.map_err(LeafError::unavailable)?;
        let state = reads.reader.base();
        // After the state is chosen, so that this decision knows all revocations before its root.
        authorize().await?;
        let index = state.index_of(&Topic::Mesh);
        let ca = match state.mesh_ca() {
            None => return Err(LeafError::unavailable("it has no mesh (give its servers mesh { enabled = true })")),
            Some(ca) if ca.is_copy() => {
                return Err(LeafError::unavailable(format!("its mesh is a copy of {}'s", ca.primary)));
            }
            Some(_) if index == request.index => return Ok(COPY.encode_response(&None)),
            Some(ca) => MeshCa::clone(ca),
        };

        // New denials must arrive also while no root can sign.
        let mut intermediate = None;
        if request.root_id != ca.active.id {
            intermediate = authority.sign_intermediate(&state, &request.datacenter, &request.public_key).ok();
        }
        if let Some(signed) = &intermediate {
            let requester =
                Requester { accessor: reads.authority.accessor(&fetch.token), agent: fetch.sender.as_ref() };
            requester.record_intermediate(&request.datacenter, signed);
        }
        let entries = state.all_config_entries().cloned().collect();
        Ok(COPY.encode_response(&Some(MeshCopy { index, ca, entries, intermediate })))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn recorded_messages_keep_their_form() {
        super::COPY.assert_matches(include_str!("../recorded/0.5.0/copy.txt"));
    }
}
