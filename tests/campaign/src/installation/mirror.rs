//! `lictor mirror -both` between the primary datacenter and a single Lictor server that plays Consul.

use lictor_tests::process::Process;
use serde_json::json;

use super::{HTTP_PORT, Installation, Node};
use crate::oracles::Violation;

pub struct Mirror {
    /// Plays Consul. No fault affects it.
    pub registry: Node,
    pub process: Process,
    /// The agent that it uses in the primary datacenter.
    pub agent: usize,
}

impl Mirror {
    pub(super) fn start(installation: &mut Installation) -> Result<Self, Violation> {
        let mut registry = installation.new_node("mirrored".into(), 0, 0, true)?;
        let settings = json!({
            "node_name": registry.name, "data_dir": registry.data_directory(), "server": true, "bootstrap_expect": 1,
            "bind_addr": registry.address(), "client_addr": registry.address(),
        });
        registry.write_settings(&settings)?;
        registry.start(&installation.programs.agent(&registry)?, &[]);
        installation.retry(|_| Ok(registry.http().put("/v1/kv/started", &json!(true))?))?;
        installation.shared.set_mirrored(registry.http());

        let agent = installation.agents(0).pop().unwrap_or_default();
        let mut command = installation.programs.command();
        command.args(["mirror", "-both"]).arg(format!("-from={}:{HTTP_PORT}", registry.address()));
        command.arg(format!("-http-addr={}:{HTTP_PORT}", installation.nodes[agent].address()));
        command.arg("-state-dir").arg(registry.directory.join("state"));
        Ok(Self { process: Process::start("mirror", &registry.directory, &mut command), registry, agent })
    }
}
