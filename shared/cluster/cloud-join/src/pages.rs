//! Follows the pages of a list, and fails if they would never end.

use std::{collections::HashSet, hash::BuildHasher};

use crate::DiscoveryError;

/// The tokens with which the pages of one list have named their successors.
pub struct PageTokens {
    seen: HashSet<u64>,
    max_pages: usize,
}

impl Default for PageTokens {
    /// With a limit that no real list reaches.
    fn default() -> Self {
        Self::at_most(10_000)
    }
}

/// Why the rest of a list cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndlessList {
    #[error(
        "page {0} of the list leads back to an earlier page (check the endpoint, and any proxy or cache before it)"
    )]
    Repeats(usize),
    #[error("the list has more than {0} pages")]
    TooLong(usize),
}

impl From<EndlessList> for DiscoveryError {
    fn from(error: EndlessList) -> Self {
        error.to_string().into()
    }
}

impl PageTokens {
    pub fn at_most(max_pages: usize) -> Self {
        Self { seen: HashSet::new(), max_pages }
    }

    /// Takes the token or the link at the end of a page, and returns it if there is another page.
    pub fn next(&mut self, token: Option<String>) -> Result<Option<String>, EndlessList> {
        let Some(token) = token.filter(|token| !token.is_empty()) else { return Ok(None) };
        let page = self.seen.len() + 1;
        // A token may be as long as a response.
        let hash = self.seen.hasher().hash_one(&token);
        if !self.seen.insert(hash) {
            Err(EndlessList::Repeats(page))
        } else if page >= self.max_pages {
            Err(EndlessList::TooLong(self.max_pages))
        } else {
            Ok(Some(token))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_ends_or_fails() {
        for (tokens, expected) in [
            (&["a", "b", "c", ""][..], Ok(None)),
            (&["a", "a"], Err(EndlessList::Repeats(2))),
            (&["a", "b", "a"], Err(EndlessList::Repeats(3))),
            (&["a", "b", "c", "d"], Err(EndlessList::TooLong(4))),
        ] {
            let mut pages = PageTokens::at_most(4);
            let mut results: Vec<_> = tokens.iter().map(|token| pages.next(Some((*token).into()))).collect();
            assert_eq!(results.pop(), Some(expected));
            assert!(results.iter().all(|result| matches!(result, Ok(Some(_)))), "{tokens:?}");
        }
    }
}
