//! The directories that `lictor init` writes. Servers run from their folders there, which stands for the operator's copying.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use lictor_tests::{child, command::attempt};

use super::{Installation, Node, datacenter_name, node::write};
use crate::schedule::Feature;

impl Installation {
    pub fn init_directory(&self, datacenter: usize) -> PathBuf {
        self.directory.join(format!("cluster-{}", datacenter_name(datacenter)))
    }

    /// `None` for a sidecar, and without `init-files`.
    pub fn folder(&self, node: &Node) -> Option<PathBuf> {
        let has_one = node.is_server && self.schedule.has(Feature::InitFiles);
        has_one.then(|| self.init_directory(node.datacenter).join(node.address().to_string()))
    }

    /// Writes the directories of all datacenters, and takes the operator's token and the gossip key from them.
    pub(super) fn write_init_files(&mut self) -> Result<(), String> {
        for datacenter in self.datacenters() {
            let servers = self.servers(datacenter);
            let addresses: Vec<_> = servers.iter().map(|&at| self.nodes[at].address().to_string()).collect();
            let mut init = self.init(&self.nodes[servers[0]])?;
            init.args(["-datacenter", &datacenter_name(datacenter), "-servers", &addresses.join(",")]);
            if datacenter > 0 {
                init.arg("-primary").arg(self.init_directory(0));
            }
            attempt(&mut init)?;
        }

        let file = self.folder(&self.nodes[0]).unwrap_or_default().join("server.hcl");
        let text = read(&file)?;
        let value = |key: &str| {
            let line = text.lines().find(|line| line.trim_start().starts_with(key));
            line.and_then(|line| line.split('"').nth(1)).ok_or_else(|| format!("{} lacks {key}", file.display()))
        };
        self.gossip_key = value("encrypt")?.into();
        self.admin_token = value("initial_management")?.to_owned().leak();
        self.nodes.iter_mut().for_each(|node| node.admin_token = self.admin_token);
        Ok(())
    }

    /// Writes the folder of a further server.
    pub fn add_folder(&self, server: &Node) -> Result<(), String> {
        attempt(self.init(server)?.args(["-add-server", &server.address().to_string()])).map(drop)
    }

    /// Puts a rotated key into the files, as `certificates.md` says.
    pub fn set_gossip_key(&mut self, key: String) -> Result<(), String> {
        for folder in self.select(|_| true).into_iter().filter_map(|at| self.folder(&self.nodes[at])) {
            let file = folder.join("server.hcl");
            write(&file, read(&file)?.replace(&self.gossip_key, &key))?;
        }
        self.gossip_key = key;
        Ok(())
    }

    /// The command of this server's release, for its datacenter.
    fn init(&self, server: &Node) -> Result<Command, String> {
        let mut command = child::command(&self.programs.agent(server)?[0]);
        command.args(["init", "-out"]).arg(self.init_directory(server.datacenter));
        Ok(command)
    }
}

pub fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}
