//! `builtin/global-read-only`, a policy that Consul has since version 1.16.
//!
//! It is created when a token or role first refers to it. Until then, lists of policies can be the same as in Consul 1.10.

use std::sync::{Arc, LazyLock};

use lictor_registry::{
    command::{AccessCommand, Command, Named, Presence},
    model::{Grants, MANAGEMENT_RULES, Policy},
    state::{AccessRow, State},
};
use uuid::{Uuid, uuid};

use crate::{Context, Failure, route::Request};

/// The prefix of policy names that users cannot create.
const RESERVED: &str = "builtin/";
/// The policy's ID, as in Consul.
const READ_ONLY: Uuid = uuid!("00000000-0000-0000-0000-000000000002");

/// The policy as it is stored.
static POLICY: LazyLock<Policy> = LazyLock::new(|| Policy {
    id: READ_ONLY,
    name: format!("{RESERVED}global-read-only").into(),
    description: "Builtin Policy that grants unlimited read-only access to all components".into(),
    rules: MANAGEMENT_RULES.replace("write", "read").into(),
    ..Policy::default()
});

/// The policy, if `known_by` is its ID or name.
pub(super) fn find(known_by: &str) -> Option<&'static Policy> {
    (known_by == POLICY.name || Uuid::try_parse(known_by) == Ok(READ_ONLY)).then(|| &*POLICY)
}

/// The policy, unless the state has it.
pub(super) fn unused(state: &State) -> Option<&'static Policy> {
    state.access_policy(READ_ONLY).is_none().then(|| &*POLICY)
}

/// Creates the policy if a token or role is about to refer to it and it does not exist yet.
pub(super) async fn create_if_referenced(
    context: &Context,
    request: &Request,
    grants: &Grants,
    named: &Named,
) -> Result<(), Failure> {
    let is_wanted = grants.policies.contains(&READ_ONLY) || named.policies.contains(&POLICY.name);
    let is_there = || context.reader.load().access_policy(READ_ONLY).is_some();
    // Other datacenters copy policies from the primary one. There, a
    // local token gets this policy when the primary datacenter has it.
    if !is_wanted || is_there() || context.authority.settings().has_other_primary() {
        return Ok(());
    }

    let row = AccessRow::Policy(Arc::new(POLICY.clone()));
    let put = AccessCommand::Put { row, named: Named::default(), presence: Presence::Absent };
    // Has no effect if a concurrent request has created the policy.
    context.propose(request, Command::Access(put)).await?;
    Ok(())
}

/// Rejects creating or changing a policy with a reserved name. Only the description of the builtin policy may change.
pub(super) fn check_change(policy: &Policy) -> Result<(), Failure> {
    let is_builtin = policy.id == READ_ONLY;
    let keeps_rules = policy.rules == POLICY.rules && policy.datacenters.is_empty() && policy.name == POLICY.name;
    match policy.name.starts_with(RESERVED) {
        _ if is_builtin && keeps_rules => Ok(()),
        _ if is_builtin => Err(Failure::Rejected(format!(
            "Changing the Name, Rules and Datacenters of the builtin {} policy is not permitted",
            POLICY.name
        ))),
        true => Err(Failure::Rejected(format!("Invalid Policy: names that begin with {RESERVED:?} are reserved"))),
        false => Ok(()),
    }
}

/// Rejects deleting the builtin policy.
pub(super) fn check_removal(id: Uuid) -> Result<(), Failure> {
    if id == READ_ONLY {
        let problem = format!("Delete operation not permitted on the builtin {} policy", POLICY.name);
        return Err(Failure::Rejected(problem));
    }
    Ok(())
}
