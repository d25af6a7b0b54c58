//! What the commands for policies and for roles have in common: both are found by ID or name.

use std::io;

use clap::Args;
use lictor_api_client::{query::Query, target::HttpFlags};

use super::{
    client::{AclClient, ForceFlag},
    lookup::{self, ObjectKind},
    row::{self, Row},
    show::{ShowFlags, TextFormatter},
};

/// Which object.
#[derive(Args, Debug)]
struct WhichFlags {
    /// ID, or a prefix of it
    #[arg(long, value_name = "ID", conflicts_with = "name")]
    id: Option<String>,
    /// Name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
}

/// Flags of `read`.
#[derive(Args, Debug)]
pub struct ReadFlags {
    #[command(flatten)]
    which: WhichFlags,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `delete`.
#[derive(Args, Debug)]
pub struct DeleteFlags {
    #[command(flatten)]
    which: WhichFlags,
    #[command(flatten)]
    force: ForceFlag,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `list`.
#[derive(Args, Debug)]
pub struct ListFlags {
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of every `update`.
#[derive(Args, Debug)]
pub struct EditFlags {
    /// ID, or a prefix of it
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Name; with -id, the new name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Reset fields that are not given, except the name
    #[arg(long)]
    no_merge: bool,
    #[command(flatten)]
    pub force: ForceFlag,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// An object that is being updated.
pub struct Edit {
    /// The client that read the object.
    pub client: AclClient,
    /// The fields to write.
    pub row: Row,
    kind: &'static ObjectKind,
    id: String,
}

impl ReadFlags {
    /// Prints the object.
    ///
    /// # Errors
    /// There is no such object, or the request fails.
    pub async fn run(&self, kind: &ObjectKind, text: TextFormatter, out: &mut impl io::Write) -> anyhow::Result<()> {
        let client = AclClient::new(&self.http)?;
        let answer = lookup::read(&client, kind, self.which.id.as_deref(), self.which.name.as_deref()).await?;
        self.show.print(out, &answer, text)
    }
}

impl DeleteFlags {
    /// Deletes the object and returns its ID.
    ///
    /// # Errors
    /// As [`ReadFlags::run`].
    pub async fn run(&self, kind: &ObjectKind) -> anyhow::Result<String> {
        let client = AclClient::new(&self.http)?.with_force(&self.force);
        lookup::delete(&client, kind, self.which.id.as_deref(), self.which.name.as_deref()).await
    }
}

impl ListFlags {
    /// Prints all objects of this kind.
    pub async fn run(&self, kind: &ObjectKind, text: TextFormatter, out: &mut impl io::Write) -> anyhow::Result<()> {
        let client = AclClient::new(&self.http)?;
        let answer = lookup::list(&client, kind, Query::new(kind.list_path)).await?;
        self.show.print_list(out, &answer, "", text)
    }
}

impl EditFlags {
    /// Reads the object, and sets its new name if one is given.
    ///
    /// # Errors
    /// As [`ReadFlags::run`].
    pub async fn begin(&self, kind: &'static ObjectKind) -> anyhow::Result<Edit> {
        let client = AclClient::new(&self.http)?.with_force(&self.force);
        let mut row = lookup::row(&client, kind, self.id.as_deref(), self.name.as_deref()).await?;
        let id = lookup::id_of(kind, &row)?.to_owned();
        if self.no_merge {
            row::retain_fields(&mut row, &["ID", "Name"]);
        }
        row::remove_server_fields(&mut row);
        row::set(&mut row, "Name", self.name.as_deref());
        Ok(Edit { client, row, kind, id })
    }

    /// Writes the object back and prints it.
    pub async fn end(&self, edit: Edit, text: TextFormatter, out: &mut impl io::Write) -> anyhow::Result<()> {
        let answer = lookup::update(&edit.client, edit.kind, &edit.id, edit.row).await?;
        self.show.print(out, &answer, text)
    }
}
