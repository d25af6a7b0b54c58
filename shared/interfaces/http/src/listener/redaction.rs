//! Removes the secrets of tokens from the parts of a request that appear in the log, the audit log and traces.
//!
//! The query string never appears there. Secrets also occur in the paths of the legacy ACL system, after a misplaced
//! `token=`, and where a client gives a secret instead of an accessor ID. An error message may repeat any of these.

use lictor_base::query::decode_path;
use lictor_registry::{model::SecretDigest, view::Reader};
use uuid::fmt::Hyphenated;

use super::path_redirect::clean;

const HIDDEN: &str = "<hidden>";
const TOKEN_PARAMETER: &str = "token=";
/// The paths of the legacy ACL system that clients continue with a secret.
const LEGACY_PATHS: [&str; 5] =
    ["/v1/acl/clone/", "/v1/acl/destroy/", "/v1/acl/info/", "/v1/acl/rules/translate/", "/v1/acl/update/"];

/// The path of a request target, without the query string and without secrets.
pub(crate) fn path(target: &str, reader: &Reader) -> String {
    let path = target.split_once('?').map_or(target, |(path, _)| path);
    let normalized = clean(&decode_path(path));
    match LEGACY_PATHS.iter().find(|legacy| normalized.starts_with(**legacy)) {
        Some(legacy) => format!("{legacy}{HIDDEN}"),
        None => text(path, reader),
    }
}

/// The text without the secrets of the view's tokens, and without anything after `token=`.
pub(crate) fn text(text: &str, reader: &Reader) -> String {
    let mut redacted = match text.split_once(TOKEN_PARAMETER) {
        Some((before, _)) => format!("{before}{TOKEN_PARAMETER}{HIDDEN}"),
        None => text.to_owned(),
    };
    let words = text.split(|character: char| !character.is_ascii_hexdigit() && character != '-');
    // The digits of a percent-encoded character may precede a UUID.
    for uuid in words.filter_map(|word| word.get(word.len().checked_sub(Hyphenated::LENGTH)?..)) {
        if reader.load().access_token_by_secret(SecretDigest::of(uuid)).is_some() {
            redacted = redacted.replace(uuid, HIDDEN);
        }
    }
    redacted
}

#[cfg(test)]
mod tests {
    use lictor_backend::fake::Fake;
    use lictor_registry::{
        command::{AccessCommand, Command},
        model::Secret,
    };
    use uuid::Uuid;

    use super::*;
    use crate::endpoints::OPERATIONS;

    const SECRET: &str = "11111111-2222-3333-4444-555555555555";

    #[test]
    fn paths_lose_their_secrets_and_nothing_else() {
        let backend = Fake::new();
        let accessor = Uuid::from_u128(1);
        let management = Some(Secret::new(SECRET));
        let servers = Secret::new("s".repeat(72));
        backend.apply(&Command::Access(AccessCommand::Initialise { management, accessor, servers }));
        let by_accessor = format!("/v1/acl/token/{accessor}");
        for (target, expected) in [
            ("/v1/kv/a%20b?token=x", "/v1/kv/a%20b"),
            ("/v1/kv/acl/info/x", "/v1/kv/acl/info/x"),
            ("/v1/kv/a&token=x", "/v1/kv/a&token=<hidden>"),
            ("//v1/acl/./%69nfo/x", "/v1/acl/info/<hidden>"),
            (&format!("/v1/acl/token/{SECRET}/clone"), "/v1/acl/token/<hidden>/clone"),
            (&format!("/v1/kv/a%3Ftoken%3D{SECRET}"), "/v1/kv/a%3Ftoken%3D<hidden>"),
            (&by_accessor, &by_accessor),
        ] {
            assert_eq!(path(target, &backend.reader()), expected, "{target}");
        }
    }

    #[test]
    fn every_legacy_id_is_hidden() {
        let reader = Fake::new().reader();
        let stems: Vec<_> =
            OPERATIONS.iter().filter_map(|operation| operation.path.strip_suffix("{legacy-id}")).collect();
        assert!(!stems.is_empty());
        for stem in stems {
            assert_eq!(path(&format!("{stem}x"), &reader), format!("{stem}{HIDDEN}"));
        }
    }
}
