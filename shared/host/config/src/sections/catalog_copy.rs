//! How much of the catalog a sidecar copies: the `catalog_copy` stanza.

use smol_str::SmolStr;

use crate::{error::ConfigError, layer::Partial};

/// Limit on the entries of `catalog_copy.prefetch`.
pub const MAX_PREFETCHED: usize = 1024;

/// How much of the catalog a sidecar copies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CatalogCopy {
    pub mode: CopyMode,
    /// Services that it copies whether they are used or not. A name that ends in `*` matches by prefix.
    pub prefetch: Vec<SmolStr>,
}

/// Which services and nodes a sidecar copies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CopyMode {
    /// All in a small registry, the used ones in a large one.
    #[default]
    Auto,
    All,
    /// Those that its host uses.
    Used,
}

pub(crate) fn catalog_copy(given: &Partial) -> Result<CatalogCopy, ConfigError> {
    let mode = match given.catalog_copy_mode.as_deref() {
        None | Some("auto") => CopyMode::Auto,
        Some("all") => CopyMode::All,
        Some("used") => CopyMode::Used,
        Some(other) => {
            let problem = format!("invalid value {other:?} (give auto, all or used)");
            return Err(ConfigError::setting("catalog_copy.mode", problem));
        }
    };

    let invalid = |problem: String| Err(ConfigError::setting("catalog_copy.prefetch", problem));
    let prefetch = given.catalog_copy_prefetch.clone();
    if prefetch.len() > MAX_PREFETCHED {
        return invalid(format!(
            "{} services, more than {MAX_PREFETCHED} (use prefixes, such as \"db-*\")",
            prefetch.len()
        ));
    }
    let is_valid = |name: &&SmolStr| {
        !name.trim_end_matches('*').is_empty() && name.find('*').is_none_or(|at| at + 1 == name.len())
    };
    if let Some(name) = prefetch.iter().find(|name| !is_valid(name)) {
        return invalid(format!("invalid value {name:?} (give a service's name or a prefix, such as \"db-*\")"));
    }
    Ok(CatalogCopy { mode, prefetch })
}
