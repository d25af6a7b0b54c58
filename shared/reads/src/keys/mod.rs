//! Follows a key or a folder for the watches of applications, at a cost that depends on the changes and not on the folder.
//!
//! A node keeps one copy for all subscribers with the same subject and the same permissions (`subscriptions`). A task asks a server
//! for the changes since the copy's position (`updater`), and applies them (`content`). The server finds them in the view's log of
//! changed keys (`answer`). `messages` has the JSON between the two. `former_versions` limits the memory that slow subscribers hold.
//!
//! A large folder arrives in pages. Each response also has the changes of the earlier pages, so the complete copy is the content at
//! one index, and no server keeps a state between two requests. The first page announces the size of the folder, so a node refuses one
//! that does not fit before it has loaded any of it.

mod answer;
mod content;
mod former_versions;
mod messages;
mod subscriptions;
mod updater;

use lictor_acl::{Authority, Denial, Level, Resource, Rights};
use lictor_registry::state::Topic;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

pub(crate) use self::subscriptions::KeySources;
pub use self::{
    answer::KeyAnswerError,
    content::{KeyChange, KeySet},
    subscriptions::{KeySubscription, KeyUpdate, KeyWatchError, MAX_WATCHED_BYTES},
};

/// The keys that a caller reads.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeySubject {
    Key(SmolStr),
    /// All keys that start with this text.
    Prefix(SmolStr),
}

impl KeySubject {
    /// The key or the prefix.
    pub fn name(&self) -> &SmolStr {
        let (Self::Key(name) | Self::Prefix(name)) = self;
        name
    }

    /// Checks whether a caller may read this key, or list keys with this prefix. Keys that it may not see are omitted,
    /// unless listing requires its own permission.
    ///
    /// # Errors
    /// The missing permission.
    pub fn require_read(&self, authority: &Authority, rights: &Rights) -> Result<(), Denial> {
        let level = match self {
            Self::Key(_) => Level::Read,
            Self::Prefix(_) if authority.settings().key_list_policy => Level::List,
            Self::Prefix(_) => return Ok(()),
        };
        rights.require(Resource::Key, level, self.name())
    }

    fn contains(&self, key: &str) -> bool {
        match self {
            Self::Key(name) => key == name,
            Self::Prefix(prefix) => key.starts_with(prefix.as_str()),
        }
    }

    fn topic(&self) -> Topic {
        match self {
            Self::Key(key) => Topic::Key(key.clone()),
            Self::Prefix(prefix) => Topic::Prefix(prefix.clone()),
        }
    }
}
