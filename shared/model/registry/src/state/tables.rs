//! The tables of the registry. One row here says where a table goes: to a server's disk, to which sidecars, and into
//! archives. All lists of tables derive from these rows. Two exhaustive matches below give a table's records and their
//! changes.
//!
//! `CONTRIBUTING.md` describes how to add a table.

use std::sync::Arc;

use super::{
    AccessRow, Edit, MeshRow, Record, State, Topic,
    stored::{Edits, edits, key_edits, list_edits, row_edits},
};
use crate::model::{Index, Status, timeline::Log};

/// Where a server's database has a table. The names are part of the stored format.
#[derive(Clone, Copy)]
pub(super) enum Storage {
    /// In a separate table with this name.
    Rows(&'static str),
    /// It has at most one record, under this key of the table `single`.
    Single(&'static str),
}

/// The sidecars that get a table. They also keep it in their stored state.
#[derive(Clone, Copy)]
pub(super) enum Sidecars {
    /// No sidecar.
    None,
    /// Those that copy the whole catalog; the others get parts of it, or nothing. A change of these topics makes them
    /// store their state again.
    Whole(&'static [Topic]),
    /// All of them, as a part of this group.
    All(CommonTables),
}

/// Whether archives have a table, so that a restore replaces it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Archives {
    Yes,
    No,
}

/// Where a table goes: one row of `tables!`.
struct Destinations {
    storage: Storage,
    sidecars: Sidecars,
    archives: Archives,
}

/// Defines [`Table`] from rows `Name: storage, sidecars, archives;`, in the order in which the tables must be loaded.
macro_rules! tables {
    ($($(#[$doc:meta])* $table:ident: $storage:expr, $sidecars:expr, $archives:expr;)*) => {
        /// A table of the registry.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Table {
            $($(#[$doc])* $table,)*
        }

        impl Table {
            /// All tables, in the order in which they must be loaded.
            pub const ALL: &[Self] = &[$(Self::$table,)*];

            fn destinations(self) -> Destinations {
                use {Archives::*, CommonTables::*, Sidecars::*, Storage::*};
                match self {
                    $(Self::$table => const {
                        Destinations { storage: $storage, sidecars: $sidecars, archives: $archives }
                    },)*
                }
            }
        }
    };
}

const NODE_TOPICS: &[Topic] = &[Topic::Nodes];
const SERVICE_TOPICS: &[Topic] = &[Topic::Services];
const CHECK_TOPICS: &[Topic] =
    &[Topic::Checks, Topic::Status(Status::Passing), Topic::Status(Status::Warning), Topic::Status(Status::Critical)];

tables! {
    // Table: on disk, to sidecars, in archives;

    /// Nodes, by folded name.
    Nodes: Rows("nodes"), Whole(NODE_TOPICS), Yes;
    /// Checks, by node and ID. They come before the services, so that loading builds each instance once.
    Checks: Rows("checks"), Whole(CHECK_TOPICS), Yes;
    /// Instances, by node and ID.
    Services: Rows("services"), Whole(SERVICE_TOPICS), Yes;
    /// The indexes of services, by folded name.
    ServiceIndexes: Rows("service-indexes"), Whole(&[]), Yes;
    /// Coordinates, by node. They change all the time.
    Coordinates: Rows("coordinates"), Whole(&[]), Yes;
    /// Prepared queries, by ID.
    Queries: Rows("queries"), All(Queries), Yes;
    /// Policies, by ID.
    Policies: Rows("policies"), All(Access), Yes;
    /// Roles, by ID.
    Roles: Rows("roles"), All(Access), Yes;
    /// Tokens, by accessor.
    Tokens: Rows("tokens"), All(Access), Yes;
    /// Config entries, by kind and folded name.
    ConfigEntries: Rows("config-entries"), All(Mesh), Yes;
    /// Auth methods, by name.
    AuthMethods: Rows("auth-methods"), None, Yes;
    /// Binding rules, by ID.
    BindingRules: Rows("binding-rules"), None, Yes;
    Keys: Rows("keys"), None, Yes;
    DeletedKeys: Rows("deleted-keys"), None, Yes;
    /// Lock delays, by key.
    LockDelays: Rows("lock-delays"), None, Yes;
    /// Sessions, by ID.
    Sessions: Rows("sessions"), None, Yes;
    /// Drains, by service, node and ID.
    Drains: Rows("drains"), None, Yes;
    /// Admitted hosts, by folded name and time of admission.
    Hosts: Rows("hosts"), None, Yes;
    /// The latest revocations, by what they have revoked.
    Revocations: Rows("revocations"), None, Yes;
    /// Unused records of Consul, by position.
    Consul: Rows("consul"), None, Yes;
    /// The last write of each writer, by its number.
    Writers: Rows("writers"), None, No;
    /// Blocks of the timeline's changes of keys, by the place of their oldest entry.
    Versions: Rows("versions"), None, No;
    /// Blocks of the timeline's events, by the place of their oldest entry.
    Events: Rows("events"), None, No;
    /// The purges of versions, by key or prefix.
    Purges: Rows("purges"), None, No;
    /// The recent changes of checks, by node and ID.
    Series: Rows("series"), None, No;
    /// The autopilot configuration.
    Autopilot: Single("autopilot"), All(Autopilot), Yes;
    /// The roots, the lives of certificates and the default policy of the mesh.
    MeshCa: Single("mesh-ca"), All(Mesh), Yes;
    /// The key of its active root.
    CaKey: Single("mesh-key"), None, No;
    /// The index at which the first token was created.
    Bootstrapped: Single("bootstrapped"), All(Access), Yes;
    /// The indexes of keys and sessions that do not belong to a row.
    CoordinationIndexes: Single("coordination-indexes"), None, Yes;
    /// The cluster and the epochs, which a restore does not change.
    // Released data directories have the former name.
    Lineage: Single("history"), Whole(&[]), No;
    /// The cluster's level, from level 3 on.
    Level: Single("level"), None, No;
    /// The catalog's indexes that do not belong to a row.
    Indexes: Single("indexes"), Whole(&[]), Yes;
    /// The ID of a restore in progress.
    Restoring: Single("restoring"), None, No;
    /// The secret with which the servers act.
    ServerSecret: Single("servers"), None, No;
    /// The index of the latest write whose writer was forgotten.
    WritesForgotten: Single("writes-forgotten"), None, No;
    /// The settings and bounds of the timeline.
    TimelineHead: Single("timeline"), None, No;
    /// The parts of a restore in progress, by number.
    Staged: Rows("staged"), None, No;
}

impl Table {
    /// The name of the database's table that has this one.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self.storage() {
            Storage::Rows(name) => name,
            Storage::Single(_) => "single",
        }
    }

    /// The database's tables, in the order in which they must be loaded. One variant stands for all of `single`.
    pub fn stored() -> impl Iterator<Item = Self> + Send {
        Self::ALL.chunk_by(|one, other| one.name() == other.name()).map(|same| same[0])
    }

    /// Whether a state reads the table from the database, and does not load it.
    #[must_use]
    pub fn stays_on_disk(self) -> bool {
        matches!(self, Self::Keys | Self::Versions | Self::Events)
    }

    pub(super) fn storage(self) -> Storage {
        self.destinations().storage
    }

    pub(super) fn sidecars(self) -> Sidecars {
        self.destinations().sidecars
    }

    pub(super) fn is_archived(self) -> bool {
        self.destinations().archives == Archives::Yes
    }
}

/// A group of tables that every sidecar has, also one with a partial state. They have one index and one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommonTables {
    Queries,
    Access,
    /// One group, so that no copy has a root without its intentions.
    Mesh,
    Autopilot,
}

impl CommonTables {
    /// Each group once.
    pub fn all() -> impl Iterator<Item = Self> {
        let group = |table: &Table| if let Sidecars::All(group) = table.sidecars() { Some(group) } else { None };
        let is_first = move |at: usize, wanted| Table::ALL[..at].iter().all(|earlier| group(earlier) != Some(wanted));
        Table::ALL.iter().enumerate().filter_map(move |(at, table)| group(table).filter(|wanted| is_first(at, *wanted)))
    }

    /// The topic of its changes, if readers can wait for them.
    pub fn topic(self) -> Option<Topic> {
        match self {
            Self::Queries => Some(Topic::Queries),
            Self::Access => Some(Topic::Access),
            Self::Mesh => Some(Topic::Mesh),
            Self::Autopilot => None,
        }
    }
}

type Records<'a> = Box<dyn Iterator<Item = Record> + Send + 'a>;

fn records_from<'a, T: 'a>(
    rows: impl Iterator<Item = &'a Arc<T>> + Send + 'a,
    record: impl Fn(Arc<T>) -> Record + Send + 'a,
) -> Records<'a> {
    Box::new(rows.cloned().map(record))
}

impl State {
    /// The records of these tables, in an order that a [`Loader`](super::Loader) accepts.
    pub(super) fn records_of(&self, is_wanted: impl Fn(Table) -> bool) -> impl Iterator<Item = Record> {
        Table::ALL.iter().filter(move |table| is_wanted(**table)).flat_map(|table| self.table_records(*table))
    }

    pub(super) fn table_records(&self, table: Table) -> Records<'_> {
        let access = &self.access;
        let keys = &self.keys;
        let timeline = &self.timeline;
        let staged = self.staged.iter();
        let single = |record: Option<Record>| -> Records<'_> { Box::new(record.into_iter()) };

        match table {
            Table::Nodes => Box::new(self.nodes.values().map(|entry| Record::Node(entry.node.clone(), entry.index))),
            Table::Checks => records_from(self.checks.iter(), Record::Check),
            Table::Services => records_from(self.services.iter(), Record::Service),
            Table::ServiceIndexes => {
                Box::new(self.names.values().map(|entry| Record::ServiceIndex(entry.name.clone(), entry.index)))
            }
            Table::Coordinates => records_from(self.coordinates.values(), Record::Coordinate),
            Table::Queries => records_from(self.queries(), Record::Query),
            Table::Policies => records_from(access.policies.values(), |row| Record::Access(AccessRow::Policy(row))),
            Table::Roles => records_from(access.roles.values(), |row| Record::Access(AccessRow::Role(row))),
            Table::Tokens => records_from(access.tokens.values(), |row| Record::Access(AccessRow::Token(row))),
            Table::AuthMethods => {
                records_from(access.auth_methods.values(), |row| Record::Access(AccessRow::AuthMethod(row)))
            }
            Table::BindingRules => {
                records_from(access.binding_rules.values(), |row| Record::Access(AccessRow::BindingRule(row)))
            }
            Table::Keys => Box::new(keys.rows.below("").map(Record::Key)),
            Table::DeletedKeys => {
                Box::new(keys.tombstones().map(|(key, index, due)| Record::KeyGone(key.clone(), index, due)))
            }
            Table::LockDelays => Box::new(keys.delays().map(|(key, due)| Record::LockDelay(key.clone(), due))),
            Table::Sessions => records_from(self.sessions(), Record::Session),
            Table::Drains => records_from(self.drains(), Record::Drain),
            Table::Hosts => records_from(self.hosts(), Record::Host),
            Table::Revocations => records_from(self.revocations(), Record::Revocation),
            Table::Consul => records_from(self.consul_records(), Record::Consul),
            Table::Writers => records_from(self.writers.rows.values(), Record::LastWrite),
            Table::Versions => Box::new(timeline.records(Log::Versions)),
            Table::Events => Box::new(timeline.records(Log::Events)),
            Table::Purges => Box::new(timeline.purges.iter().map(|(scope, mark)| Record::Purge(scope.clone(), *mark))),
            Table::Series => Box::new(
                timeline.series.iter().map(|(check, (end, series))| Record::Series(check.clone(), *series, *end)),
            ),
            Table::TimelineHead => single(timeline.head_record()),
            Table::ConfigEntries => records_from(self.mesh.entries.values(), |row| Record::Mesh(MeshRow::Entry(row))),
            Table::MeshCa => records_from(self.mesh.ca.iter(), |row| Record::Mesh(MeshRow::Ca(row))),
            Table::CaKey => records_from(self.mesh.key.iter(), Record::CaKey),
            Table::Autopilot => records_from(self.autopilot.iter(), Record::Autopilot),
            Table::Bootstrapped => single(
                (access.bootstrapped > Index(0))
                    .then_some(Record::Access(AccessRow::Bootstrapped(access.bootstrapped))),
            ),
            Table::CoordinationIndexes => single(Some(Record::CoordinationIndexes(self.coordination_indexes()))),
            Table::Lineage => single(self.lineage_record()),
            Table::Level => records_from(self.rise.iter(), Record::Level),
            Table::Indexes => single(Some(Record::Indexes(self.indexes))),
            Table::Restoring => Box::new(staged.map(|staged| Record::Restoring(staged.id, staged.time))),
            Table::ServerSecret => {
                single(access.servers.clone().map(|secret| Record::Access(AccessRow::Servers(secret))))
            }
            Table::WritesForgotten => single(self.writers.forgotten_record()),
            Table::Staged => Box::new(staged.flat_map(|staged| staged.parts.iter().cloned().map(Record::Staged))),
        }
    }

    /// The edits that turn the stored records of a table in `old` into those of this state.
    pub(super) fn table_edits<'a>(&'a self, table: Table, old: &'a Self) -> Edits<'a> {
        let access = &self.access;
        let old_access = &old.access;
        let keys = &self.keys;
        let old_keys = &old.keys;
        let row = Record::Access;

        match table {
            Table::Nodes => edits(table, &old.nodes, &self.nodes, |_, entry| Record::Node(entry.node, entry.index)),
            Table::Checks => row_edits(table, &old.checks, &self.checks, Record::Check),
            Table::Services => row_edits(table, &old.services, &self.services, Record::Service),
            Table::ServiceIndexes => {
                edits(table, &old.names, &self.names, |_, entry| Record::ServiceIndex(entry.name, entry.index))
            }
            Table::Coordinates => edits(table, &old.coordinates, &self.coordinates, |_, new| Record::Coordinate(new)),
            Table::Queries => edits(table, &old.queries.rows, &self.queries.rows, |_, new| Record::Query(new)),
            Table::Policies => {
                edits(table, &old_access.policies, &access.policies, move |_, new| row(AccessRow::Policy(new)))
            }
            Table::Roles => edits(table, &old_access.roles, &access.roles, move |_, new| row(AccessRow::Role(new))),
            Table::Tokens => edits(table, &old_access.tokens, &access.tokens, move |_, new| row(AccessRow::Token(new))),
            Table::AuthMethods => edits(table, &old_access.auth_methods, &access.auth_methods, move |_, new| {
                row(AccessRow::AuthMethod(new))
            }),
            Table::BindingRules => edits(table, &old_access.binding_rules, &access.binding_rules, move |_, new| {
                row(AccessRow::BindingRule(new))
            }),
            Table::Keys => Box::new(key_edits(&old_keys.rows, &keys.rows)),
            Table::DeletedKeys => {
                edits(table, &old_keys.tombstones.rows, &keys.tombstones.rows, |key, (due, index)| {
                    Record::KeyGone(key.clone(), index, due)
                })
            }
            Table::LockDelays => edits(table, &old_keys.delays.rows, &keys.delays.rows, |key, (due, ())| {
                Record::LockDelay(key.clone(), due)
            }),
            Table::Sessions => edits(table, &old.sessions.rows, &self.sessions.rows, |_, new| Record::Session(new)),
            Table::Drains => edits(table, &old.drains, &self.drains, |_, new| Record::Drain(new)),
            Table::Hosts => edits(table, &old.hosts.rows, &self.hosts.rows, |_, new| Record::Host(new)),
            Table::Revocations => {
                edits(table, &old.revocations.rows, &self.revocations.rows, |_, new| Record::Revocation(new))
            }
            Table::Consul => Box::new(list_edits(table, &old.consul, &self.consul, |new| Record::Consul(new.clone()))),
            Table::Writers => edits(table, &old.writers.rows, &self.writers.rows, |_, new| Record::LastWrite(new)),
            Table::Staged => Box::new(self.staged_edits(old)),
            Table::Versions => self.timeline.log_edits(Log::Versions),
            Table::Events => self.timeline.log_edits(Log::Events),
            Table::Purges => self.timeline.purge_edits(&old.timeline),
            Table::Series => self.timeline.series_edits(&old.timeline),
            Table::ConfigEntries => {
                edits(table, &old.mesh.entries, &self.mesh.entries, |_, new| Record::Mesh(MeshRow::Entry(new)))
            }
            Table::Autopilot
            | Table::MeshCa
            | Table::CaKey
            | Table::TimelineHead
            | Table::Bootstrapped
            | Table::CoordinationIndexes
            | Table::Lineage
            | Table::Level
            | Table::Indexes
            | Table::Restoring
            | Table::ServerSecret
            | Table::WritesForgotten => {
                let (Storage::Single(key) | Storage::Rows(key)) = table.storage();
                let record = self.table_records(table).next();
                let has_changed = record != old.table_records(table).next();
                Box::new(has_changed.then(|| Edit { table, key: key.into(), record }).into_iter())
            }
        }
    }

    /// The topics of the tables that every sidecar has.
    pub fn common_topics() -> impl Iterator<Item = Topic> {
        CommonTables::all().filter_map(CommonTables::topic)
    }

    /// A sidecar stores its whole state again when any of these indexes changes. They leave out the common tables.
    pub fn significant_indexes(&self) -> impl Iterator<Item = Index> {
        let of_tables = Table::ALL.iter().flat_map(|table| match table.sidecars() {
            Sidecars::Whole(topics) if !self.is_partial() => topics,
            Sidecars::Whole(_) | Sidecars::All(_) | Sidecars::None => &[],
        });
        of_tables.chain(self.copied_topics()).map(|topic| self.index_of(topic)).chain([self.restored()])
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_two_tables_are_stored_in_one_place() {
        let place = |table: &Table| (table.name(), if let Storage::Single(key) = table.storage() { key } else { "" });
        assert_eq!(Table::ALL.iter().map(place).collect::<BTreeSet<_>>().len(), Table::ALL.len());
        assert_eq!(Table::stored().map(Table::name).collect::<BTreeSet<_>>().len(), Table::stored().count());
    }

    #[test]
    fn each_common_group_is_listed_once() {
        use CommonTables::{Access, Autopilot, Mesh, Queries};
        assert_eq!(CommonTables::all().collect::<Vec<_>>(), [Queries, Access, Mesh, Autopilot]);
    }
}
