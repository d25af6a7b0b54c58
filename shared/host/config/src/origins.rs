//! Remembers which file has set each setting. Values are validated after the merge, and an error must lead to its file.

use std::{collections::BTreeMap, path::PathBuf};

use crate::{error::ConfigError, layer::Partial};

/// A setting that a layer has.
pub struct SettingInfo {
    /// Its key, followed by older names.
    pub keys: &'static str,
    /// Empty for a setting without a flag.
    pub flag: &'static str,
    /// Whether it adds to the value of earlier layers.
    pub extends: bool,
}

/// The file and the key of each setting, by its key and by its flag. `None`: the value is not from one file.
#[derive(Default)]
pub struct Origins(BTreeMap<&'static str, Option<(PathBuf, &'static str)>>);

impl Origins {
    /// Merges a later layer into `merged`.
    pub fn merge(&mut self, merged: Partial, later: Partial) -> Partial {
        for SettingInfo { keys, flag, extends } in later.given() {
            let key = keys.split(' ').next().unwrap_or(keys);
            let is_mixed = extends && self.0.contains_key(key);
            let origin = later.file.clone().filter(|_| !is_mixed).map(|file| (file, key));
            self.0.extend([(key, origin.clone()), (flag, origin)]);
        }
        merged.then(later)
    }

    /// Adds the file to the error of a setting, and replaces the flag by the key.
    pub fn locate(&self, error: ConfigError) -> ConfigError {
        if let ConfigError::Setting { setting, problem } = &error
            && let Some(Some((path, key))) = self.0.get(&**setting)
        {
            return ConfigError::File { path: path.clone(), problem: format!("{key}: {problem}") };
        }
        error
    }
}

/// Whether a word is the key of a setting or of a stanza, alone or with the stanzas around it.
pub fn is_setting_name(word: &str) -> bool {
    let mut keys = Partial::KEYS.iter().flat_map(|keys| keys.split(' '));
    keys.any(|key| key == word || key.split('.').any(|part| part == word))
}
