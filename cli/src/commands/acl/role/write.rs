//! `lictor acl role create` and `update`.

use std::io;

use anyhow::bail;
use clap::Args;
use lictor_api_client::target::HttpFlags;

use super::super::{
    client::AclClient,
    grants::{GrantList, IdentityFlags, PolicyFlags},
    lookup::{self, ROLE},
    named_object::EditFlags,
    required,
    row::{self, Row},
    show::{self, ShowFlags},
    templates::{ChangeFlags, TemplateFlags},
};

const CREATE_EXAMPLES: &str = "\
Examples:
  Two policies:
    lictor acl role create -name=operators -policy-name=reader -policy-name=keys
  The permissions of a service and of the agents of two hosts:
    lictor acl role create -name=web -service-identity=web:dc1 -node-identity=host-1:dc1 -node-identity=host-2:dc1";

const UPDATE_EXAMPLES: &str = "\
Examples:
  Add a policy:
    lictor acl role update -name=operators -policy-name=sessions
  Rename it:
    lictor acl role update -id=3f8a -name=admins
  Reset all other fields:
    lictor acl role update -name=operators -no-merge -policy-name=reader";

/// Flags of `acl role create`.
#[derive(Args, Debug)]
#[command(after_long_help = CREATE_EXAMPLES)]
pub struct CreateFlags {
    /// Name: letters, digits, - and _
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Description
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    policies: PolicyFlags,
    #[command(flatten)]
    identities: IdentityFlags,
    #[command(flatten)]
    templates: TemplateFlags,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `acl role update`.
#[derive(Args, Debug)]
#[command(after_long_help = UPDATE_EXAMPLES)]
pub struct UpdateFlags {
    #[command(flatten)]
    edit: EditFlags,
    /// Description
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    policies: PolicyFlags,
    #[command(flatten)]
    identities: IdentityFlags,
    #[command(flatten)]
    templates: ChangeFlags,
}

/// Creates a role.
///
/// # Errors
/// The name or all permissions are missing, or the request fails.
pub async fn create(flags: CreateFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let name = required(flags.name.as_deref(), "-name")?;
    let client = AclClient::new(&flags.http)?;
    let mut given = Vec::from(given(&client, &flags.policies, &flags.identities).await?);
    given.push(flags.templates.given()?);
    if given.iter().all(GrantList::is_empty) {
        bail!(
            "A role needs permissions: give at least one -policy-name, -policy-id, -service-identity, -node-identity \
             or -templated-policy"
        );
    }

    let mut role = Row::from_iter([("Name".into(), name.into())]);
    row::set(&mut role, "Description", flags.description.as_deref());
    given.into_iter().for_each(|given| given.add(&mut role));
    let answer = lookup::create(&client, &ROLE, role).await?;
    flags.show.print(out, &answer, show::role)
}

/// Updates a role.
///
/// # Errors
/// The role does not exist, or the request fails.
pub async fn update(flags: UpdateFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let mut role = flags.edit.begin(&ROLE).await?;
    row::set(&mut role.row, "Description", flags.description.as_deref());
    for given in given(&role.client, &flags.policies, &flags.identities).await? {
        given.add(&mut role.row);
    }
    flags.templates.given()?.apply(&mut role.row);
    flags.edit.end(role, show::role, out).await
}

async fn given(
    client: &AclClient,
    policies: &PolicyFlags,
    identities: &IdentityFlags,
) -> anyhow::Result<[GrantList; 3]> {
    let [services, nodes] = identities.given();
    Ok([policies.given(client).await?, services, nodes])
}
