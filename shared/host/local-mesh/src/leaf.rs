//! One leaf, and what it is still good for.

use std::ops::Range;

use lictor_base::time::Time;
use lictor_mesh::{ServiceUri, ca::SignedLeaf};
use lictor_registry::model::{Index, MeshCa};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

/// The part of its life after which a leaf is renewed. The rest is the outage that it outlasts.
const RENEWAL: Range<f64> = 0.2..0.25;

/// It has no `Debug`, because it has a key.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Leaf {
    pub service: SmolStr,
    /// PEM.
    pub private_key: String,
    pub certificate: SignedLeaf,
    /// Higher than that of the leaf before it.
    pub index: Index,
    pub renew_at: Time,
    /// The accessor ID of the token against whose share it counts, also after a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<Uuid>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Current,
    /// It serves until there is a new one.
    Due,
    /// No peer would accept it.
    Worthless,
}

impl Leaf {
    pub(crate) fn new(service: &str, private_key: String, certificate: SignedLeaf, index: Index, now: Time) -> Self {
        let life_ms = certificate.valid_before.0.saturating_sub(now.0);
        let renew_at = Time(now.0 + (life_ms as f64 * rand::random_range(RENEWAL)) as u64);
        Self { service: service.into(), private_key, certificate, index, renew_at, owner: None }
    }

    pub(crate) fn has_expired(&self, now: Time) -> bool {
        now >= self.certificate.valid_before
    }

    pub(crate) fn condition(&self, ca: &MeshCa, now: Time) -> Condition {
        let SignedLeaf { root_id, uri, .. } = &self.certificate;
        let is_of_domain = uri.parse().is_ok_and(|uri: ServiceUri| uri.trust_domain == ca.trust_domain());
        if self.has_expired(now) || !is_of_domain || ca.roots().all(|root| root.id != *root_id) {
            return Condition::Worthless;
        }

        // Without a cross-signature, a new leaf would fail at peers that do not know the new root yet.
        let signs_for_active = ca.signing_root_id() == Some(&ca.active.id);
        let has_successor = ca.active.id != *root_id && ca.active.cross_signed.is_some() && signs_for_active;
        if has_successor || now >= self.renew_at { Condition::Due } else { Condition::Current }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use lictor_registry::model::Root;

    use super::*;

    /// Signed by the root `a` at the time 0, for 1,000 ms.
    pub fn leaf(service: &str) -> Leaf {
        let certificate = SignedLeaf {
            uri: format!("spiffe://{}/ns/default/dc/dc1/svc/web", MeshCa::default().trust_domain()),
            serial_number: "01".into(),
            chain: String::new(),
            valid_after: Time(0),
            valid_before: Time(1000),
            root_id: "a".into(),
        };
        Leaf::new(service, "key".into(), certificate, Index(1), Time(0))
    }

    #[test]
    fn a_leaf_is_renewed_early_and_never_served_in_vain() {
        let root = |id: &str| Root { id: id.into(), ..Root::default() };
        let own = MeshCa { active: root("a"), ..MeshCa::default() };
        let distrusted = MeshCa { active: root("b"), ..MeshCa::default() };
        let restored = MeshCa { retired: vec![(root("a"), Time(0))], ..distrusted.clone() };
        let mut rotated = restored.clone();
        rotated.active.cross_signed = Some(Default::default());
        let other_domain = MeshCa { id: "5ca1ab1e-0000-4000-8000-00000000dead".parse().unwrap(), ..own.clone() };

        for (ca, now, condition) in [
            (&own, 199, Condition::Current),
            (&own, 250, Condition::Due),
            (&own, 1000, Condition::Worthless),
            (&rotated, 0, Condition::Due),
            (&restored, 0, Condition::Current),
            (&distrusted, 0, Condition::Worthless),
            (&other_domain, 0, Condition::Worthless),
        ] {
            assert_eq!(leaf("web").condition(ca, Time(now)), condition, "{ca:?} at {now}");
        }
    }
}
