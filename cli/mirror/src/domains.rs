//! The list of all kinds of objects that are mirrored.

use std::sync::Arc;

use lictor_terminal::warning::warn_line;

use super::{
    access::{self, Policies, Roles, Tokens},
    catalog::Catalog,
    domain::Domain,
    fence::Fence,
    keys::Keys,
    queries::Queries,
    registry::Registry,
    side::{Pair, Side},
};

/// An action for each kind of object.
pub trait Visitor {
    /// Called once for each kind.
    ///
    /// # Errors
    /// Those of the action. The others are then not visited.
    fn visit<D: Domain>(&mut self, domain: D) -> anyhow::Result<()>;
}

/// Visits all kinds of objects that both registries have.
pub async fn each(
    registries: &Pair<Registry>,
    fence: Arc<Fence>,
    targets: &'static [Side],
    visitor: &mut impl Visitor,
) -> anyhow::Result<()> {
    visitor.visit(Keys::new(fence, targets))?;
    visitor.visit(Catalog::new(targets))?;
    visitor.visit(Queries)?;

    let (consul, lictor) = tokio::try_join!(access::is_on(&registries.consul), access::is_on(&registries.lictor))?;
    match (consul, lictor) {
        (true, true) => {
            visitor.visit(Policies::default())?;
            visitor.visit(Roles)?;
            visitor.visit(Tokens::default())?;
        }
        (false, false) => {}
        (true, false) | (false, true) => {
            let off = if consul { Side::Lictor } else { Side::Consul };
            warn_line(&format!("access control is off in {off}: policies, roles and tokens are left out"));
        }
    }
    Ok(())
}
