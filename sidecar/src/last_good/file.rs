//! Keeps the permissions in a file in step with the view: by a section in its reserve, and otherwise by a mark.
//!
//! The reserve is allocated with the file, so a full disk does not matter while it lasts. What matters less may use less of it.
//! Nothing here syncs, so that a disk that is slow at that delays no later revocation.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
};

use lictor_acl::ServerSettings;
use lictor_registry::{
    lineage::Position,
    model::{ANONYMOUS, AccessToken, Policy, Role, SecretDigest},
    state::{AccessRow, CommonPart, Part, Row, State},
};
use lictor_sys::files;
use uuid::Uuid;

use super::{
    Kind, Mark, ValidTokens, remove_except,
    sections::{self, SectionHeader},
};

/// The room for sections, in bytes. The deletion of a token takes about 110.
pub(super) const RESERVE: u64 = 1 << 20;

/// The part of a view that decides who may do what.
#[derive(Clone, Debug, Default)]
pub struct Permissions {
    /// Has only the common tables.
    pub common: State,
    pub position: Position,
    pub settings: Option<ServerSettings>,
    /// See [`Header::primary`](super::Header::primary).
    pub primary: Option<Position>,
    /// How many states of the view have revoked something since the start, also from a token that no file has.
    pub revocations: u64,
}

impl Permissions {
    pub fn of(state: &State, settings: Option<ServerSettings>) -> Self {
        Self { common: state.only_common_tables(), position: state.position(), settings, ..Self::default() }
    }

    /// Whether the settings may be stricter than earlier ones.
    pub fn tightens(&self, earlier: &Self) -> bool {
        self.settings != earlier.settings && self.settings.as_ref().is_some_and(|settings| settings.enabled)
    }

    /// The rows from which the permissions of a token follow.
    fn rows_of(&self, accessor: Uuid) -> Option<(&AccessToken, Vec<&Role>, Vec<&Policy>)> {
        let token = self.common.access_token(accessor)?;
        let roles = Vec::from_iter(token.grants.roles.iter().filter_map(|id| Some(&**self.common.access_role(*id)?)));
        let grants = roles.iter().map(|role| &role.grants).chain([&token.grants]);
        let ids = grants.flat_map(|grants| &grants.policies);
        let policies = ids.filter_map(|id| Some(&**self.common.access_policy(*id)?)).collect();
        Some((token, roles, policies))
    }
}

/// Which changes a section has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Selection {
    All,
    WithoutNewTokens,
    /// Nor the mesh, whose rows may be large.
    OnlyAccess,
}

impl Selection {
    /// The bytes of the reserve that the section must leave.
    fn spare(self) -> u64 {
        match self {
            Self::All => RESERVE / 2,
            Self::WithoutNewTokens => RESERVE / 4,
            Self::OnlyAccess => 0,
        }
    }

    fn has(self, row: &Row, stored: &State) -> bool {
        match row {
            _ if self == Self::All => true,
            Row::Access(AccessRow::Token(token)) => {
                token.accessor == ANONYMOUS || stored.access_token(token.accessor).is_some()
            }
            // A changed token may have a new policy that denies.
            Row::Access(_) => true,
            _ => self == Self::WithoutNewTokens,
        }
    }
}

/// A file with a stored state. Its functions block.
#[derive(Debug)]
pub struct StateFile {
    pub(super) kind: Kind,
    pub(super) path: PathBuf,
    pub(super) mark: Option<Mark>,
    /// The offset of the next section.
    pub(super) end: u64,
    /// The bytes after `end` that may not be zeros.
    pub(super) torn_bytes: usize,
    pub(super) has_sections: bool,
    /// Its content, whatever the mark says.
    pub(super) stored: Permissions,
}

impl StateFile {
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn mark(&self) -> Option<Mark> {
        self.mark
    }

    pub fn has_sections(&self) -> bool {
        self.has_sections
    }

    pub fn stored(&self) -> &Permissions {
        &self.stored
    }

    /// Allocates what the reserve lacks.
    pub fn reserve(&self) -> io::Result<()> {
        files::allocate(&self.open()?, self.end + RESERVE)
    }

    /// Gives a new file its name, with the changes since its state. It replaces all other files.
    pub fn install(&mut self, wanted: &Permissions) -> io::Result<()> {
        self.append(wanted, Selection::All)?;

        let path = self.path.with_file_name(self.kind.name(None));
        files::rename(&self.path, &path)?;
        self.path = path;
        // A start takes the later of two files.
        drop(remove_except(self.directory(), Some(&self.path)));
        Ok(())
    }

    /// Appends the changes that lead to `wanted`, or as many as revocations need. Those that only grant wait for more room.
    ///
    /// # Errors
    /// The file lacks a revocation, and needs [`Self::mark_for`].
    pub fn follow(&mut self, wanted: &Permissions) -> io::Result<()> {
        let has_lost_mesh = self.stored.common.mesh_ca().is_some() && wanted.common.mesh_ca().is_none();
        let is_revoked = wanted.revocations != self.stored.revocations || wanted.tightens(&self.stored);
        if has_lost_mesh {
            self.append(wanted, Selection::OnlyAccess)?;
            return Err(io::Error::other("no section can remove the mesh"));
        }
        if self.append(wanted, Selection::All).is_ok() || !is_revoked {
            return Ok(());
        }

        let Err(error) = self.append(wanted, Selection::WithoutNewTokens) else { return Ok(()) };
        self.append(wanted, Selection::OnlyAccess)?;
        if wanted.common.changes_mesh_since(&self.stored.common) { Err(error) } else { Ok(()) }
    }

    fn append(&mut self, wanted: &Permissions, selection: Selection) -> io::Result<()> {
        let mut rows = wanted.common.common_changes(&self.stored.common);
        let access = wanted.settings.clone().filter(|_| wanted.settings != self.stored.settings);
        let primary = wanted.primary.filter(|_| wanted.primary != self.stored.primary);
        if rows.is_empty() && access.is_none() && primary.is_none() && wanted.revocations == self.stored.revocations {
            return Ok(());
        }

        rows.retain(|row| selection.has(row, &self.stored.common));
        // A position alone also fits into a mark.
        let spare = if rows.is_empty() && access.is_none() { RESERVE / 4 } else { selection.spare() };
        self.write(
            sections::encode(&SectionHeader { position: Some(wanted.position), access, primary }, &rows)?,
            spare,
        )?;

        let mut common = wanted.common.clone();
        if selection != Selection::All {
            common = self.stored.common.clone();
            let changes = [Part::Common(CommonPart { is_whole: false, rows })];
            common.absorb_parts(&changes, common.position(), common.indexes());
        }
        self.stored = Permissions { common, ..wanted.clone() };
        Ok(())
    }

    fn write(&mut self, mut section: Vec<u8>, spare: u64) -> io::Result<()> {
        let file = self.open()?;
        let end = self.end + section.len() as u64;
        if file.metadata()?.len() < end + spare {
            // A nearly full disk may have room for the section alone.
            files::allocate(&file, end + RESERVE).or_else(|_| files::allocate(&file, end + spare))?;
        }

        self.torn_bytes = self.torn_bytes.max(section.len());
        section.resize(self.torn_bytes, 0);
        files::write_at(&file, self.end, &section)?;
        self.end = end;
        self.torn_bytes = 0;
        self.has_sections = true;
        Ok(())
    }

    /// The mark that the file needs if it has only the permissions `stored`. `dns` is the secret of DNS queries.
    pub fn mark_for(&self, stored: &Permissions, wanted: &Permissions, dns: SecretDigest) -> Mark {
        let has_mesh = self.mark.is_none_or(|mark| mark.has_mesh) && !wanted.common.changes_mesh_since(&stored.common);
        let is_unchanged = |accessor: &Uuid| stored.rows_of(*accessor) == wanted.rows_of(*accessor);
        let only = |dns: Option<Uuid>| ValidTokens::Dns(dns.filter(is_unchanged).unwrap_or(ANONYMOUS));

        let tokens = match self.mark.map_or(ValidTokens::All, |mark| mark.tokens) {
            // Without its rows, anonymous callers would get the default policy.
            _ if wanted.tightens(stored) || !is_unchanged(&ANONYMOUS) => ValidTokens::None,
            ValidTokens::All if wanted.common.revokes_access_since(&stored.common) => {
                only(stored.common.access_token_by_secret(dns).map(|token| token.accessor))
            }
            ValidTokens::Dns(accessor) => only(Some(accessor)),
            valid @ (ValidTokens::All | ValidTokens::None) => valid,
        };
        Mark { position: wanted.position, has_mesh, tokens }
    }

    /// Only a new file ends a mark.
    pub fn set_mark(&mut self, mark: Mark) -> io::Result<()> {
        if self.mark == Some(mark) {
            return Ok(());
        }
        // A start would prefer a file that a crash has left.
        remove_except(self.directory(), Some(&self.path))?;

        let path = self.path.with_file_name(self.kind.name(Some(mark)));
        files::rename(&self.path, &path)?;
        self.path = path;
        self.mark = Some(mark);
        Ok(())
    }

    pub fn open(&self) -> io::Result<File> {
        File::options().write(true).open(&self.path)
    }

    fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }
}
