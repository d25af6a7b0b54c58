//! Reads a directory that `init` has written, in this release or an earlier one. Operators may have edited its files.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
use lictor_base::{hcl, text_file};
use serde_json::Value;

use super::{
    authority::Authority,
    contents::{ADMIN_FILE, SERVER_FILE},
    servers::{self, Address},
};

/// The directory of a datacenter.
pub struct ExistingDatacenter {
    directory: PathBuf,
    /// At least one, in the order of their numbers.
    pub folders: Vec<ServerFolder>,
}

/// A server's folder, which is named after its address.
pub struct ServerFolder {
    pub address: Address,
    pub path: PathBuf,
    /// The text of [`SERVER_FILE`].
    pub text: String,
    settings: Value,
    /// The hosts of `retry_join` in all of its files.
    pub joins: Vec<Address>,
}

impl ExistingDatacenter {
    pub fn load(directory: &Path) -> anyhow::Result<Self> {
        let mut folders = Vec::new();
        for path in list(directory)?.into_iter().filter(|path| path.join(SERVER_FILE).exists()) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if let Some(address) = servers::address(&name).ok().filter(|address| address.to_string() == name) {
                folders.push(ServerFolder::load(address, path)?);
            }
        }
        folders.sort_by_key(ServerFolder::number);

        let first = folders.first().with_context(|| {
            format!(
                "{}: has no folder of a server (give the directory that `lictor init` has written)",
                directory.display()
            )
        })?;
        for folder in &folders {
            for key in ["datacenter", "encrypt"] {
                ensure!(
                    folder.require(key)? == first.require(key)?,
                    "{} and {} differ in {key} (correct {SERVER_FILE}, or remove the folder of a former server)",
                    first.path.display(),
                    folder.path.display()
                );
            }
        }
        Ok(Self { directory: directory.into(), folders })
    }

    /// The folder whose settings new servers get.
    pub fn template(&self) -> &ServerFolder {
        &self.folders[0]
    }

    pub fn authority(&self) -> anyhow::Result<Authority> {
        Authority::load(&self.directory, &self.template().path)
    }

    pub fn has_folder(&self, server: &Address) -> bool {
        self.folders.iter().any(|folder| folder.address == *server)
    }

    /// All servers that the files name. The folders of some may have been moved to their hosts.
    pub fn addresses(&self) -> Vec<Address> {
        let named = self.folders.iter().flat_map(|folder| folder.joins.iter().chain([&folder.address]));
        let mut addresses: Vec<Address> = named.cloned().collect();
        addresses.sort_by_key(Address::to_string);
        addresses.dedup();
        addresses
    }

    /// An unused number for the name of a server.
    pub fn next_number(&self) -> usize {
        self.folders.iter().filter_map(ServerFolder::number).fold(self.addresses().len(), usize::max).saturating_add(1)
    }

    pub fn check_reachable(&self, server: &Address) -> anyhow::Result<()> {
        let other = &self.template().address;
        ensure!(
            server.is_loopback() == other.is_loopback(),
            "{server} and the server {other} cannot reach each other (use only loopback addresses, or none)"
        );
        Ok(())
    }

    /// The token in [`ADMIN_FILE`].
    pub fn management_token(&self) -> anyhow::Result<String> {
        let path = self.directory.join(ADMIN_FILE);
        let text = read(&path)?;
        let value = text.lines().rev().find_map(|line| line.trim().strip_prefix("export CONSUL_HTTP_TOKEN="));
        let token = value.unwrap_or_default().trim_matches(['"', '\'']);
        ensure!(
            !token.is_empty() && token.chars().all(|c| c.is_ascii_alphanumeric() || "-_+/=.".contains(c)),
            "{}: has no token (add the line `export CONSUL_HTTP_TOKEN=SECRET` with a management token)",
            path.display()
        );
        Ok(token.into())
    }
}

impl ServerFolder {
    fn load(address: Address, path: PathBuf) -> anyhow::Result<Self> {
        let mut joins = Vec::new();
        for file in list(&path)?.iter().filter(|file| file.extension().is_some_and(|extension| extension == "hcl")) {
            let settings = parse(file)?;
            let targets = settings["retry_join"].as_array().into_iter().flatten().filter_map(Value::as_str);
            let port = format!(":{}", servers::LAN_PORT);
            joins.extend(targets.filter_map(|target| servers::address(target.trim_end_matches(&port)).ok()));
        }

        let file = path.join(SERVER_FILE);
        Ok(Self { address, path, text: read(&file)?, settings: parse(&file)?, joins })
    }

    /// A text in [`SERVER_FILE`], by a key such as `acl.tokens.dns`.
    pub fn get(&self, key: &str) -> Option<&str> {
        find(&self.settings, key)?.as_str()
    }

    pub fn has_mesh(&self) -> bool {
        find(&self.settings, "mesh.enabled") == Some(&Value::Bool(true))
    }

    pub fn require(&self, key: &str) -> anyhow::Result<&str> {
        self.get(key).with_context(|| {
            format!("{}: {key} is missing (add the cluster's value)", self.path.join(SERVER_FILE).display())
        })
    }

    fn number(&self) -> Option<usize> {
        self.get("node_name")?.strip_prefix("server-")?.parse().ok()
    }
}

fn find<'a>(value: &'a Value, key: &str) -> Option<&'a Value> {
    match (value, key.split_once('.')) {
        (Value::Array(blocks), _) => blocks.iter().rev().find_map(|block| find(block, key)),
        (_, Some((block, rest))) => find(&value[block], rest),
        (_, None) => value.get(key),
    }
}

pub fn read(path: &Path) -> anyhow::Result<String> {
    text_file::read_to_string(path).with_context(|| format!("{}: cannot be read", path.display()))
}

fn parse(path: &Path) -> anyhow::Result<Value> {
    hcl::parse(&read(path)?).map(Value::Object).with_context(|| path.display().to_string())
}

pub fn list(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = paths.with_context(|| format!("{}: cannot be read", directory.display()))?;
    paths.sort();
    Ok(paths)
}
