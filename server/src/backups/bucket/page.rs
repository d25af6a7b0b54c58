//! A page of a bucket's list. The parser of `object_store` does not see whether a page is truncated, and fails at any key that is
//! not valid as its own path.

use lictor_base::time::parse_moment;
use serde::Deserialize;

use super::FileEntry;

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Page {
    #[serde(default)]
    contents: Vec<Object>,
    /// Some services capitalize it.
    #[serde(default)]
    is_truncated: String,
    #[serde(default)]
    pub next_continuation_token: String,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Object {
    key: String,
    size: u64,
    last_modified: String,
}

/// Why a response cannot be used as a page.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidPage {
    #[error("the response is no list of a bucket (check the endpoint and the addressing style)")]
    OtherDocument,
    #[error("the list is invalid: {0}")]
    Xml(#[from] quick_xml::DeError),
    #[error(
        "the list is cut short after {0} files, without a token for the rest (use a service with ListObjectsV2, or a folder \
         with fewer files)"
    )]
    CutShort(usize),
}

impl Page {
    pub fn parse(text: &str) -> Result<Self, InvalidPage> {
        // Any other document would be an empty list.
        if !text.contains("ListBucketResult") {
            return Err(InvalidPage::OtherDocument);
        }
        let page: Self = quick_xml::de::from_str(text)?;
        if page.is_truncated.trim().eq_ignore_ascii_case("true") && page.next_continuation_token.is_empty() {
            return Err(InvalidPage::CutShort(page.contents.len()));
        }
        Ok(page)
    }

    /// The files directly in a folder. It leaves out those with a control character, which cannot be read or deleted.
    pub fn files(&self, folder: &str) -> impl Iterator<Item = FileEntry> {
        self.contents.iter().filter_map(move |object| {
            let name = object.key.strip_prefix(folder)?;
            if name.is_empty() || name.contains('/') || name.contains(char::is_control) {
                return None;
            }
            let modified = parse_moment(&object.last_modified).unwrap_or_default();
            Some(FileEntry { name: name.to_owned(), bytes: object.size, modified })
        })
    }
}
