//! Errors in a configuration. Each message is one line with the location, the problem and the remedy.

use std::{io, path::PathBuf};

/// Why a configuration is rejected.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// A file or directory cannot be read.
    #[error("{}: cannot be read: {reason}", path.display())]
    Unreadable {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        reason: io::Error,
    },
    /// A file's content is invalid.
    #[error("{}: {problem}", path.display())]
    File {
        path: PathBuf,
        /// The location in the file and the problem.
        problem: String,
    },
    /// A file has a syntax error.
    #[error("{}:{error}", path.display())]
    Syntax {
        path: PathBuf,
        /// The location in the file and the problem.
        error: lictor_base::hcl::SyntaxError,
    },
    /// A setting from a file or flag is invalid.
    #[error("{setting}: {problem}")]
    Setting {
        /// The setting's name; the flag's if it has one.
        setting: std::borrow::Cow<'static, str>,
        /// The problem and the remedy.
        problem: String,
    },
}

impl ConfigError {
    pub(super) fn setting(setting: impl Into<std::borrow::Cow<'static, str>>, problem: impl Into<String>) -> Self {
        Self::Setting { setting: setting.into(), problem: problem.into() }
    }
}
