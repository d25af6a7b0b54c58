//! The cluster that users run: servers with the unchanged files of `lictor init`, and hosts that join by invitation.
//!
//! Each agent has its own loopback address, and the default ports. So no other program on the machine may listen at
//! these ports on all addresses.

use std::{
    net::{Ipv4Addr, TcpListener},
    path::Path,
    process::Command,
};

use tempfile::TempDir;

use crate::{
    agent::Agent,
    binary, child,
    command::succeeded,
    ports::{self, Ports},
};

/// The output of `lictor init`.
#[derive(Debug)]
pub struct InitFiles {
    directory: TempDir,
    servers: Vec<Ipv4Addr>,
    /// The token in `admin.env`.
    token: &'static str,
}

impl InitFiles {
    /// Runs `lictor init` for this many servers, with further `flags`.
    pub(crate) fn write(program: &Path, servers: usize, flags: &[String]) -> Self {
        require_default_ports();
        let directory = TempDir::new().unwrap_or_else(|error| panic!("a temporary directory: {error}"));
        let servers: Vec<Ipv4Addr> = (0..servers).map(|_| ports::free_address()).collect();
        let list = servers.iter().map(Ipv4Addr::to_string).collect::<Vec<_>>().join(",");
        succeeded(child::command(program).args(["init", "-servers", &list, "-out"]).arg(directory.path()).args(flags));

        let token = succeeded(admin_shell(&directory).args(["printenv", "CONSUL_HTTP_TOKEN"])).leak();
        Self { directory, servers, token }
    }

    /// The folder that `init` has written.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The token in `admin.env`.
    pub fn token(&self) -> &'static str {
        self.token
    }

    /// The servers, with the command lines that `init` prints. They have not been started.
    pub(crate) fn servers(&self) -> Vec<Agent> {
        (1..=self.servers.len()).map(|number| self.server(number)).collect()
    }

    /// Runs `lictor init -add-server`. The server has not been started.
    pub(crate) fn add_server(&mut self) -> Agent {
        let address = ports::free_address();
        succeeded(self.admin(&["init", "-add-server", &address.to_string(), "-out"]).arg(self.directory()));
        self.servers.push(address);
        self.server(self.servers.len())
    }

    fn server(&self, number: usize) -> Agent {
        let address = self.servers[number - 1];
        Agent::with_default_ports(&format!("server-{number}"), address)
            .argument(format!("-config-dir={}", self.directory().join(address.to_string()).display()))
            .with_token(self.token)
    }

    /// A sidecar with a new invitation. It has not been started. Flags give it the name and the address that a real host has.
    ///
    /// # Panics
    /// `lictor invite` fails.
    pub fn invite(&self, name: &str) -> Agent {
        self.host(name, &succeeded(&mut self.admin(&["invite"])))
    }

    /// As [`InitFiles::invite`], with an existing invitation.
    pub fn host(&self, name: &str, invitation: &str) -> Agent {
        let address = ports::free_address();
        Agent::with_default_ports(name, address)
            .argument(format!("-invitation={invitation}"))
            .argument(format!("-node={name}"))
            .argument(format!("-bind={address}"))
            .argument(format!("-client={address}"))
            .with_token(self.token)
    }

    /// The command `lictor` in a shell that has read `admin.env`. It talks to the first server.
    pub fn admin(&self, arguments: &[&str]) -> Command {
        let mut shell = admin_shell(&self.directory);
        shell.arg(binary::path("lictor")).args(arguments);
        shell
    }
}

fn require_default_ports() {
    let address = ports::free_address();
    for (_, port) in Ports::DEFAULT.named() {
        if let Err(error) = TcpListener::bind((address, port)) {
            panic!("{address}:{port}: {error} (stop any agent of Lictor or Consul that listens on all addresses)");
        }
    }
}

/// A shell that reads `admin.env`, and then executes its arguments.
fn admin_shell(directory: &TempDir) -> Command {
    let mut shell = child::command("sh");
    shell.args(["-c", r#". "$0" && exec "$@""#]).arg(directory.path().join("admin.env"));
    shell
}
