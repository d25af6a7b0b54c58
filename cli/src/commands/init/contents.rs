//! The files of a new datacenter: the CA, a folder for each server, and the environment of an operator's shell.

use std::path::Path;

use anyhow::{bail, ensure};
use lictor_base::{
    consul_version::ConsulVersion,
    text::{powershell_word, shell_word},
};
use lictor_gossip::GossipKey;
use lictor_sys::user::USES_POWERSHELL;
use uuid::Uuid;

use super::{
    authority::{Authority, CA_FILE},
    existing::ExistingDatacenter,
    output::Entry,
    servers::{Address, LAN_PORT, WAN_PORT, join_list, node_name},
};

/// The file for an operator's shell.
pub const ADMIN_FILE: &str = "admin.env";
/// The same variables for PowerShell.
pub const ADMIN_SCRIPT: &str = "admin.ps1";
/// The settings in a server's folder.
pub const SERVER_FILE: &str = "server.hcl";

/// What all servers of a datacenter have in common.
pub struct Datacenter<'a> {
    name: &'a str,
    servers: &'a [Address],
    authority: Authority,
    /// The primary datacenter's `consul_version`, unless it is the default.
    version: Option<String>,
    gossip_key: String,
    management_token: String,
    /// The settings of access control, in HCL.
    access: String,
    has_mesh: bool,
}

impl<'a> Datacenter<'a> {
    /// The first datacenter, with new keys and secrets.
    pub fn primary(name: &'a str, servers: &'a [Address], has_mesh: bool) -> anyhow::Result<Self> {
        let management_token = Uuid::new_v4().to_string();
        Ok(Self {
            name,
            servers,
            authority: Authority::generate()?,
            version: None,
            gossip_key: GossipKey::generate()?.reveal(),
            access: format!(
                include_str!("primary.hcl.in"),
                management_token = management_token,
                dns_token = Uuid::new_v4()
            ),
            management_token,
            has_mesh,
        })
    }

    /// A further datacenter, with the keys and secrets of the `primary` one.
    pub fn secondary(
        name: &'a str,
        servers: &'a [Address],
        primary: &ExistingDatacenter,
        wants_mesh: bool,
    ) -> anyhow::Result<Self> {
        let template = primary.template();
        let primary_name = template.require("datacenter")?;
        if let Some(other) = template.get("primary_datacenter").filter(|other| *other != primary_name) {
            bail!("-primary: {primary_name} is not the primary datacenter (give the directory of {other})");
        }
        ensure!(name != primary_name, "-datacenter: {name} is the name of the primary datacenter (give another)");
        for server in servers {
            ensure!(
                !primary.has_folder(server),
                "-servers: {server} is a server of {primary_name} (give another address)"
            );
            primary.check_reachable(server)?;
        }

        let management_token = primary.management_token()?;
        let access = format!(
            include_str!("secondary.hcl.in"),
            management_token = management_token,
            replication_token = Uuid::new_v4(),
            dns_token = template.require("acl.tokens.dns").or_else(|_| template.require("acl.tokens.initial_dns"))?,
            primary = primary_name,
            join = join_list(&primary.addresses(), WAN_PORT),
        );
        Ok(Self {
            name,
            servers,
            authority: primary.authority()?,
            version: template
                .get("consul_version")
                .filter(|name| *name != ConsulVersion::default().name())
                .map(Into::into),
            gossip_key: template.require("encrypt")?.into(),
            management_token,
            access,
            has_mesh: wants_mesh || template.has_mesh(),
        })
    }

    /// Creates the files. `directory` is their absolute path.
    pub fn files(&self, directory: &Path) -> anyhow::Result<Vec<Entry>> {
        let mut entries = vec![Entry::File(ADMIN_FILE.into(), self.environment(directory))];
        if USES_POWERSHELL {
            entries.push(Entry::File(ADMIN_SCRIPT.into(), self.powershell_environment(directory)));
        }
        entries.extend(self.authority.files());
        for (number, server) in (1..).zip(self.servers) {
            let mut files = self.authority.server_files(&node_name(number), server, self.name)?;
            files.push(Entry::File(SERVER_FILE.into(), self.configuration(number, server)));
            entries.push(Entry::Folder(server.to_string(), files));
        }
        Ok(entries)
    }

    fn configuration(&self, number: usize, server: &Address) -> String {
        let settings = format!(
            include_str!("server.hcl.in"),
            number = number,
            node_name = node_name(number),
            count = self.servers.len(),
            datacenter = self.name,
            bind = server.bind(),
            client = server.client(),
            join = join_list(self.servers, LAN_PORT),
            version = self.version.as_ref().map_or_default(|name| format!("consul_version   = {name:?}\n")),
            gossip_key = self.gossip_key,
            access = self.access,
        );
        if self.has_mesh { settings + include_str!("mesh.hcl.in") } else { settings }
    }

    fn environment(&self, directory: &Path) -> String {
        let address = |server: &Address| {
            format!("export CONSUL_HTTP_ADDR={}\n", shell_word(&format!("https://{}:8501", server.host())))
        };
        let addresses: Vec<String> = self.servers.iter().map(address).collect();
        format!(
            "# Full access to the cluster. Read it into a shell with: . ./{ADMIN_FILE}\n\
             export CONSUL_HTTP_TOKEN={}\n\
             # Change this path if you move the file.\n\
             export CONSUL_CACERT={}\n\
             # Any server works.\n{}",
            self.management_token,
            shell_word(&directory.join(CA_FILE).to_string_lossy()),
            addresses.join("# "),
        )
    }

    fn powershell_environment(&self, directory: &Path) -> String {
        // Without the byte-order mark, Windows PowerShell would not read UTF-8.
        format!(
            "\u{feff}# Full access to the cluster. Read it into PowerShell with: Get-Content -Raw {ADMIN_SCRIPT} | Invoke-Expression\n\
             $env:CONSUL_HTTP_TOKEN = '{}'\n\
             # Change this path if you move the file.\n\
             $env:CONSUL_CACERT = {}\n\
             # Any server works.\n\
             $env:CONSUL_HTTP_ADDR = 'https://{}:8501'\n",
            self.management_token,
            powershell_word(&directory.join(CA_FILE).to_string_lossy()),
            self.servers[0].host(),
        )
    }
}
