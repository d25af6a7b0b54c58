//! Reads configuration files: the given files, and all `.json` and `.hcl` files of the given
//! directories, ordered by name. Files with other extensions are ignored unless a format is given.
//!
//! This module finds and reads the files. `hcl` and `serde_json`
//! parse them, and `decode` converts the result to settings.

use std::{
    borrow::Cow,
    fs, io,
    path::{Path, PathBuf},
};

use lictor_base::{
    hcl::{Document, SyntaxError},
    text_file,
};
use serde_json::Value;
use smol_str::SmolStr;

use super::{
    aliases,
    decode::{decode, decode_issued},
    error::ConfigError,
    layer::Partial,
};

/// Maximum size of a file, in bytes.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// At the beginning of the path of a TLS file, this stands for the directory of the configuration file.
const OWN_DIRECTORY: &str = "${config_dir}/";

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    /// HCL, version 1.
    Hcl,
}

impl Format {
    /// The format with this name, which is also the file extension.
    pub fn of(word: &str) -> Option<Self> {
        match word {
            "json" => Some(Self::Json),
            "hcl" => Some(Self::Hcl),
            _ => None,
        }
    }

    fn of_file(path: &Path) -> Option<Self> {
        path.extension().and_then(|ending| ending.to_str()).and_then(Self::of)
    }
}

/// Reads a file, or the files of a directory ordered by name. If a format is given, it overrides the file extension.
pub fn read(path: &Path, format: Option<Format>) -> Result<Vec<Partial>, ConfigError> {
    if let Some(problem) = unread(path, format) {
        return Ok(vec![Partial { warnings: vec![problem], ..Partial::default() }]);
    }
    list(path, format)?.iter().map(|(file, format)| read_file(file, *format)).collect()
}

/// The problem and its remedy, if `path` is a file that [`read`] ignores because of its extension.
pub fn unread(path: &Path, format: Option<Format>) -> Option<String> {
    let remedy = "the file name must end in .json or .hcl: rename it, or set -config-format";
    let is_ignored = !path.is_dir() && list(path, format).is_ok_and(|files| files.is_empty());
    is_ignored.then(|| format!("{}: not read ({remedy})", path.display()))
}

/// The files that [`read`] reads, with their formats.
pub fn list(path: &Path, format: Option<Format>) -> Result<Vec<(PathBuf, Format)>, ConfigError> {
    let unreadable = |reason| ConfigError::Unreadable { path: path.into(), reason };
    // Files with other extensions belong to other programs.
    let with_format = |file: PathBuf| format.or(Format::of_file(&file)).map(|format| (file, format));
    if !fs::metadata(path).map_err(unreadable)?.is_dir() {
        return Ok(with_format(path.into()).into_iter().collect());
    }

    let entries = fs::read_dir(path).and_then(Iterator::collect::<io::Result<Vec<_>>>).map_err(unreadable)?;
    // Keep entries whose type cannot be determined, so that reading
    // them fails: their settings must not be ignored silently.
    let may_be_file = |path: &PathBuf| fs::metadata(path).map_or(true, |metadata| metadata.is_file());
    let mut files: Vec<PathBuf> = entries.into_iter().map(|entry| entry.path()).filter(may_be_file).collect();
    files.sort();
    Ok(files.into_iter().filter_map(with_format).collect())
}

/// Decodes the settings that the servers have issued to this node.
pub fn read_issued(settings: &Value) -> Result<Partial, ConfigError> {
    decode_issued(settings).map_err(|error| ConfigError::setting("enrollment.json in data_dir", error.explain()))
}

/// Parses settings given on the command line. `name` is used in errors.
pub fn read_text(name: &str, text: &str) -> Result<Partial, ConfigError> {
    settings(Path::new(name), Format::Hcl, text)
}

fn read_file(path: &Path, format: Format) -> Result<Partial, ConfigError> {
    let unreadable = |reason| ConfigError::Unreadable { path: path.into(), reason };
    if fs::metadata(path).map_err(unreadable)?.len() > FILE_BYTES_MAX {
        let problem = format!("larger than {} MiB", FILE_BYTES_MAX >> 20);
        return Err(ConfigError::File { path: path.into(), problem });
    }

    let bytes = text_file::read(path).map_err(unreadable)?;
    let text = String::from_utf8_lossy(&bytes);
    let mut partial = settings(path, format, &text)?;
    partial.file = Some(path.into());

    for value in partial.tls.values_mut() {
        if let Some((name, directory)) = value.strip_prefix(OWN_DIRECTORY).zip(path.parent()) {
            *value = directory.join(name).to_string_lossy().into();
        }
    }
    if matches!(text, Cow::Owned(_)) {
        let warning = "not UTF-8, invalid characters are replaced with \u{fffd} (save the file as UTF-8)";
        partial.warnings.push(format!("{}: {warning}", path.display()));
    }
    Ok(partial)
}

fn parse(format: Format, text: &str) -> Result<Value, SyntaxError> {
    let document = match format {
        Format::Hcl => Document::parse(text)?,
        Format::Json => Document::parse_commented_json(text)?,
    };
    aliases::check(&document)?;
    document.into_value()
}

fn settings(path: &Path, format: Format, text: &str) -> Result<Partial, ConfigError> {
    let invalid = |problem| ConfigError::File { path: path.into(), problem };
    if text.trim().is_empty() {
        return Ok(Partial::default());
    }

    let value = parse(format, text).map_err(|error| ConfigError::Syntax { path: path.into(), error })?;
    if !value.is_object() {
        return Err(invalid("expected an object of settings, such as {\"node_name\": \"n1\"}".into()));
    }

    let mut partial = decode(&value).map_err(|error| invalid(error.explain()))?;
    let name: SmolStr = path.to_string_lossy().into();
    partial.warnings.iter_mut().for_each(|warning| *warning = format!("{name}: {warning}"));
    let nested = partial.services.iter_mut().flat_map(|definition| &mut definition.checks);
    nested.chain(&mut partial.checks).for_each(|check| check.file = name.clone());
    partial.services.iter_mut().for_each(|definition| definition.file = name.clone());
    Ok(partial)
}
