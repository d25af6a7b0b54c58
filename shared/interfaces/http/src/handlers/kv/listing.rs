//! The response to a read of all keys with a prefix: their rows (`?recurse`), or their names (`?keys`).
//!
//! A listing is encoded in pieces. A short one is sent as a whole. A long one is encoded twice from the same state: first
//! for its headers and its length, which a sidecar needs in advance, and then for the client, through a spool. So its memory
//! does not depend on its length, and the client's speed does not decide how long the state is kept.

use std::{io, sync::Arc};

use bytes::Bytes;
use futures_util::{Stream, stream};
use lictor_acl::{AuthenticatedCaller, Level, Resource};
use lictor_consul_json::kv::KeyRow;
use lictor_net::limits::Claimant;
use lictor_reads::spool::Spools;
use lictor_registry::state::{StateWithKeys, after_prefix};
use smol_str::SmolStr;

use crate::{
    answer::{Answer, encode, encode_list},
    read::Rows,
    scans::{self, KEY_ROW_BYTES},
};

/// A piece ends after this many bytes of keys and values.
const PIECE_BYTES: usize = 512 << 10;
/// A longer response is streamed, in bytes.
pub(crate) const MAX_WHOLE_BYTES: usize = 4 << 20;
/// The most disk space for the unsent parts of all listings, in bytes.
pub(crate) const MAX_SPOOLED_BYTES: u64 = 256 << 20;

/// The form of a listing's entries.
#[derive(Clone)]
pub(crate) enum Form {
    /// The key with its value and its indexes.
    Rows,
    /// The name. Unless the separator is empty, a name ends after its first occurrence behind the prefix, and stands for
    /// all keys in that folder.
    Names { separator: SmolStr },
}

/// Lists the keys with this prefix that the caller may see. `None` if the list is empty.
pub(crate) fn answer(
    state: &StateWithKeys,
    rows: &Rows,
    prefix: &str,
    form: Form,
    claimant: Claimant,
    spools: &Arc<Spools>,
) -> Option<Answer> {
    let mut listing = Listing {
        state: state.clone(),
        caller: rows.caller.clone(),
        prefix: prefix.into(),
        form,
        pretty: rows.pretty,
        start: Some(prefix.into()),
        has_begun: false,
        has_hidden: false,
    };

    let mut whole = Vec::new();
    let mut length = 0;
    for piece in listing.by_ref() {
        length += piece.len();
        if length <= MAX_WHOLE_BYTES {
            whole.extend_from_slice(&piece);
        }
    }
    rows.record_visibility(!listing.has_hidden);
    if length <= MAX_WHOLE_BYTES {
        return (length > 0).then(|| Answer::json(whole.into()));
    }

    let second_pass = Listing { start: Some(prefix.into()), has_begun: false, ..listing };
    let state = state.clone();
    let pieces = spools.relay(scan(second_pass, claimant), move || state.pinned_bytes());
    Some(Answer::json_stream(pieces, length as u64))
}

/// Encodes each piece as a scan of its own, so that other clients get their turns.
fn scan(listing: Listing, claimant: Claimant) -> impl Stream<Item = io::Result<Bytes>> {
    stream::unfold(listing, move |mut listing| async move {
        let piece = scans::run(claimant, || listing.next()).await?;
        Some((Ok(piece), listing))
    })
}

/// The pieces of a JSON list. An empty list yields no piece.
struct Listing {
    state: StateWithKeys,
    caller: Arc<AuthenticatedCaller>,
    prefix: SmolStr,
    form: Form,
    pretty: bool,
    /// The next piece has the keys from this text on; `None` after the last piece.
    start: Option<SmolStr>,
    has_begun: bool,
    /// Whether there is a key that the caller may not see.
    has_hidden: bool,
}

impl Listing {
    fn is_visible(&self, key: &str) -> bool {
        self.caller.rights.allow(Resource::Key, Level::Read, key)
    }

    /// The rows of one piece as a JSON list. Sets the start of the next piece, if there is one.
    fn rows(&mut self, start: &str) -> Bytes {
        let mut rows = Vec::new();
        let mut bytes = 0;
        for row in self.state.keys_from(&self.prefix, start) {
            if !self.is_visible(&row.key) {
                self.has_hidden = true;
            } else if bytes < PIECE_BYTES {
                bytes += KEY_ROW_BYTES + row.key.len() + row.value.len();
                rows.push(row);
            } else {
                self.start = Some(row.key.clone());
                break;
            }
        }
        encode_list(&mut rows.iter().map(|row| KeyRow::new(row)), self.pretty)
    }

    /// As [`Listing::rows`], for names. A folder costs one search, however many keys it has.
    fn names(&mut self, start: &str, separator: &str) -> Bytes {
        let mut names = Vec::new();
        let mut bytes = 0;
        let mut next = Some(start.to_owned());
        while let Some(start) = next.take() {
            for key in self.state.key_names_from(&self.prefix, &start) {
                if !self.is_visible(&key) {
                    self.has_hidden = true;
                    continue;
                }
                if bytes >= PIECE_BYTES {
                    self.start = Some(key);
                    break;
                }
                bytes += KEY_ROW_BYTES + key.len();
                let Some(folder) = self.folder_of(&key, separator) else {
                    names.push(key);
                    continue;
                };
                self.has_hidden = self.has_hidden || self.hides_key_in(folder);
                names.push(folder.into());
                next = after_prefix(folder);
                break;
            }
        }
        encode(&names, self.pretty)
    }

    fn folder_of<'a>(&self, key: &'a str, separator: &str) -> Option<&'a str> {
        let found = key[self.prefix.len()..].find(separator).filter(|_| !separator.is_empty())?;
        Some(&key[..self.prefix.len() + found + separator.len()])
    }

    fn hides_key_in(&self, folder: &str) -> bool {
        !self.caller.rights.allow_all_below(Resource::Key, Level::Read, folder)
            && self.state.key_names_from(folder, folder).any(|key| !self.is_visible(&key))
    }
}

impl Iterator for Listing {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let start = self.start.take()?;
        let list = match self.form.clone() {
            Form::Rows => self.rows(&start),
            Form::Names { separator } => self.names(&start, &separator),
        };
        // Only a first piece can be empty: later ones start at a visible key.
        if list == "[]" {
            return None;
        }

        let mut piece = Vec::from(list);
        if std::mem::replace(&mut self.has_begun, true) {
            piece[0] = b',';
        }
        if self.start.is_some() {
            let end = if self.pretty { "\n]" } else { "]" };
            piece.truncate(piece.len() - end.len());
        }
        Some(piece.into())
    }
}
