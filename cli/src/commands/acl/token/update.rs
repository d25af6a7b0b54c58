//! `lictor acl token update`: replaces a token's permissions with those that the flags name, or adds to them.
//!
//! The kinds of permissions that no flag names are kept. At an agent with `consul_version = "1.10"` they are removed, as by that Consul,
//! unless `-merge-KIND` keeps one, or an `-append-...` flag is given.

use std::io;

use anyhow::{Context, bail, ensure};
use clap::Args;
use lictor_api_client::{query::Query, target::HttpFlags};
use lictor_base::consul_version::Change;
use serde_json::Value;

use super::{
    super::{
        client::{AclClient, ForceFlag},
        grants::{self, GrantList, IdentityFlags, PolicyFlags, RoleFlags},
        lookup::{self, TOKEN},
        row::{self, Row},
        show::{self, ShowFlags},
        templates::ChangeFlags,
    },
    WhichFlags,
};
use crate::commands::force::name_flag;

const EXAMPLES: &str = "\
Examples:
  Replace its policies with this one:
    lictor acl token update -accessor-id=3f8a -policy-name=web
  Add this policy:
    lictor acl token update -accessor-id=3f8a -append-policy-name=web
  Change only the description:
    lictor acl token update -accessor-id=3f8a -description=\"for web-2\"

Only the kinds that are given are replaced. At an agent with consul_version = \"1.10\", policies, roles and
identities that are not given are removed, unless -merge-policies, -merge-roles, -merge-service-identities or
-merge-node-identities keeps them, or an -append or -replace flag is given.

The secret, the expiration time and whether the token is local cannot be changed: create another token.";

/// Fields that an update cannot change, so they are not sent.
const NOT_WRITTEN: [&str; 3] = ["SecretID", "CreateTime", "ExpirationTime"];

/// Flags of `acl token update`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct UpdateFlags {
    #[command(flatten)]
    which: WhichFlags,
    /// Description
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    policies: PolicyFlags,
    #[command(flatten)]
    roles: RoleFlags,
    #[command(flatten)]
    identities: IdentityFlags,
    #[command(flatten)]
    added: AddedFlags,
    #[command(flatten)]
    templates: ChangeFlags,
    #[command(flatten)]
    merge: MergeFlags,
    #[command(flatten)]
    force: ForceFlag,
    /// Accepted for compatibility: converts a legacy token, from before Consul 1.4
    #[arg(long, hide = true)]
    upgrade_legacy: bool,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Permissions to add to those of the token.
#[derive(Args, Debug)]
struct AddedFlags {
    /// Policy to add, by ID or a prefix of it; repeatable
    #[arg(long, value_name = "ID")]
    append_policy_id: Vec<String>,
    /// Policy to add, by name; repeatable
    #[arg(long, value_name = "NAME")]
    append_policy_name: Vec<String>,
    /// Role to add, by ID or a prefix of it; repeatable
    #[arg(long, value_name = "ID")]
    append_role_id: Vec<String>,
    /// Role to add, by name; repeatable
    #[arg(long, value_name = "NAME")]
    append_role_name: Vec<String>,
    /// Service identity to add; repeatable
    #[arg(long, value_name = "NAME[:DC,...]", value_parser = grants::service_identity)]
    append_service_identity: Vec<Value>,
    /// Node identity to add; repeatable
    #[arg(long, value_name = "NAME:DC", value_parser = grants::node_identity)]
    append_node_identity: Vec<Value>,
}

/// Which kinds the token keeps.
#[derive(Args, Debug)]
struct MergeFlags {
    /// Keep the existing policies, and add the given ones
    #[arg(long)]
    merge_policies: bool,
    /// Keep the existing roles, and add the given ones
    #[arg(long)]
    merge_roles: bool,
    /// Keep the existing service identities, and add the given ones
    #[arg(long)]
    merge_service_identities: bool,
    /// Keep the existing node identities, and add the given ones
    #[arg(long)]
    merge_node_identities: bool,
}

/// Updates the token and prints it.
///
/// # Errors
/// The token does not exist, the flags both replace and add to a kind, or the request fails.
pub async fn run(flags: &UpdateFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let client = AclClient::new(&flags.http)?.with_force(&flags.force);
    let accessor = flags.which.accessor(&client).await?;
    let mut token = lookup::row(&client, &TOKEN, Some(&accessor), None).await?;
    // Legacy tokens contain their own rules (Consul before 1.4). Lictor does not support them.
    ensure!(!flags.upgrade_legacy, "Can't use -upgrade-legacy on a non-legacy token");
    row::remove_server_fields(&mut token);
    token.retain(|key, _| !NOT_WRITTEN.contains(&key.as_str()));
    row::set(&mut token, "Description", flags.description.as_deref());

    let changes = grant_changes(flags, &client).await?;
    let templates = flags.templates.given()?;
    let appends = !templates.policies.is_empty() || changes.iter().any(|change| !change.appended.is_empty());
    let keeps_others = appends || client.consul_version().await?.has(Change::TokenUpdatesKeepKinds);
    templates.apply(&mut token);
    for change in changes {
        change.apply(&mut token, keeps_others)?;
    }

    let answer = client.put(Query::of(TOKEN.item_path, &accessor), token).await.map_err(name_flag);
    let answer = answer.with_context(|| format!("Failed to update token {}", lookup::truncated(&accessor)))?;
    flags.show.print(out, &answer, show::token)
}

/// The change of one kind of permissions.
struct GrantChange {
    /// The kind as it appears in the names of flags.
    kind: &'static str,
    /// Whether its `-merge-...` flag is set.
    merges: bool,
    /// From its plain flags, such as `-policy-name`.
    named: GrantList,
    /// From its `-append-...` flags.
    appended: GrantList,
}

impl GrantChange {
    /// With `keeps_others`, the token keeps a kind that no flag names.
    fn apply(self, token: &mut Row, keeps_others: bool) -> anyhow::Result<()> {
        let Self { kind, merges, named, appended } = self;
        match (named.is_empty(), appended.is_empty()) {
            (false, false) => bail!("-{kind}... replaces and -append-{kind}... adds: give one of them"),
            (_, false) => appended.add(token),
            _ if merges => named.add(token),
            (true, true) if keeps_others => {}
            _ => named.replace(token),
        }
        Ok(())
    }
}

/// Groups the flags by kind, and completes abbreviated IDs.
async fn grant_changes(flags: &UpdateFlags, client: &AclClient) -> anyhow::Result<[GrantChange; 4]> {
    let UpdateFlags { added, merge, .. } = flags;
    let [services, nodes] = flags.identities.given();
    let policies = grants::policies(client, &added.append_policy_id, &added.append_policy_name).await?;
    let roles = grants::roles(client, &added.append_role_id, &added.append_role_name).await?;

    Ok([
        GrantChange {
            kind: "policy",
            merges: merge.merge_policies,
            named: flags.policies.given(client).await?,
            appended: policies,
        },
        GrantChange {
            kind: "role",
            merges: merge.merge_roles,
            named: flags.roles.given(client).await?,
            appended: roles,
        },
        GrantChange {
            kind: "service-identity",
            merges: merge.merge_service_identities,
            named: services,
            appended: grants::services(&added.append_service_identity),
        },
        GrantChange {
            kind: "node-identity",
            merges: merge.merge_node_identities,
            named: nodes,
            appended: grants::nodes(&added.append_node_identity),
        },
    ])
}
