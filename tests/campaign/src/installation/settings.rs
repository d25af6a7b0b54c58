//! The configuration of an agent: the one place where features become settings.

use lictor_tests::source;
use serde_json::{Value, json};

use super::{
    FORWARDED_PORT, GRPC_PORT, HTTP_PORT, Installation, Node, PROXY_PORT, datacenter_name,
    node::{HOSTS, ZONE},
    tokens,
};
use crate::{
    clients::{Kind, mesh},
    schedule::Feature,
};

/// The start of the credential that each agent's check sends. The agent's name follows.
pub const CHECK_CREDENTIAL: &str = "check-credential-of-";
/// The limit of the history. Large writes exceed it, so the bounds on disks and memory depend on its expiry.
const HISTORY_BYTES: u64 = 4 << 20;

impl Installation {
    pub fn settings(&self, node: &Node) -> Value {
        let check = json!({
            "http": format!("http://{}:{HTTP_PORT}/v1/event/list", node.address()),
            "header": {"X-Credential": [format!("{CHECK_CREDENTIAL}{}", node.name)]},
            "interval": "2s",
        });
        let mut settings = json!({
            "node_name": node.name, "data_dir": node.data_directory(), "client_addr": node.address(),
            "ports": {"grpc": GRPC_PORT}, "log_level": "info",
            "services": [{"name": "host", "port": 22, "check": check}],
            "service_proxy": {"enabled": true, "address": format!("{}:{PROXY_PORT}", node.address())},
            "dns_config": {
                "zone_files": {
                    "corp.example": source::root().join("tests/campaign/local.zone"),
                    "own.example": node.directory.join(ZONE.name),
                },
                "hosts_file": node.directory.join(HOSTS.name),
                "recursion_networks": ["198.18.0.0/15"],
            },
        });
        if node.is_server {
            settings["history"] = json!({"max_bytes": HISTORY_BYTES});
            settings["backup"] = json!({"interval": "10s", "retain": 2});
        }
        if self.schedule.clients.contains(&Kind::Agentless) {
            let token = if node.is_server { "" } else { tokens::WRITER };
            settings["agentless"] =
                json!({"checks": true, "networks": ["198.18.0.0/15"], "token": token, "registrations": true});
        }
        if self.schedule.clients.contains(&Kind::Calls) {
            settings["service_proxy"]["forward"] =
                json!({format!("{}:{FORWARDED_PORT}", node.address()): "application"});
        }
        if let Some(engine) = &node.engine {
            settings["docker"] = json!({"enabled": true, "socket": engine.socket(), "token": tokens::WRITER});
        }
        if self.schedule.has(Feature::InitFiles) {
            settings["services"][0]["token"] = tokens::HOST.into();
        }
        merge(&mut settings, self.membership(node));
        for feature in &self.schedule.features {
            merge(&mut settings, self.feature_settings(*feature, node));
        }
        settings
    }

    /// The agent's role, and how it finds the others.
    fn membership(&self, node: &Node) -> Value {
        let addresses = |is_local: bool| -> Vec<String> {
            let servers = self.select(|other| other.is_server && (other.datacenter == node.datacenter) == is_local);
            servers.into_iter().map(|at| self.nodes[at].address().to_string()).collect()
        };
        if self.schedule.has(Feature::InitFiles) {
            return match node.is_server {
                true => json!({}),
                false if self.needs_retry_join(node) => {
                    json!({"bind_addr": node.address(), "retry_join": addresses(true)})
                }
                false => json!({"bind_addr": node.address()}),
            };
        }

        let mut settings = json!({
            "datacenter": datacenter_name(node.datacenter), "primary_datacenter": "dc1", "server": node.is_server,
            "bind_addr": node.address(), "retry_join": addresses(true), "retry_interval": "1s",
        });
        if node.is_server {
            merge(&mut settings, json!({"retry_join_wan": addresses(false), "retry_interval_wan": "1s"}));
        }
        if let Some(servers) = node.bootstrap_expect {
            settings["bootstrap_expect"] = servers.into();
        }
        settings
    }

    /// With the files of `init`, only a sidecar that may have missed the replacement of all servers does (`hosts.md`).
    pub fn needs_retry_join(&self, node: &Node) -> bool {
        let timeline = self.timeline();
        let is_set_up = timeline.members[0].is_established;
        let are_all_new = self.servers(node.datacenter).iter().all(|&at| !timeline.members[at].is_established);
        !self.schedule.has(Feature::InitFiles) || (!node.is_server && is_set_up && are_all_new)
    }

    fn feature_settings(&self, feature: Feature, node: &Node) -> Value {
        let is_sidecar = !node.is_server;
        match feature {
            Feature::Invitations if is_sidecar => {
                json!({"auto_config": {"invitation": node.invitation.as_ref().map(|(text, _)| text)}})
            }
            _ if self.schedule.has(Feature::InitFiles) && feature.is_of_init() => json!({}),
            // The servers issue these settings. The tokens of DNS and of the file's service remain the host's own.
            Feature::AccessControl if node.invitation.is_some() => {
                json!({"acl": {"tokens": {"config_file_service_registration": tokens::AGENT, "dns": tokens::DNS}}})
            }
            Feature::GossipKey | Feature::Tls | Feature::AutoEncrypt | Feature::FormerConsul
                if node.invitation.is_some() =>
            {
                json!({})
            }
            Feature::Invitations => json!({"auto_config": {"allow_invitations": true}}),
            Feature::AccessControl => self.access_control(node),
            Feature::TokenReplication => json!({"acl": {"enable_token_replication": true}}),
            Feature::GossipKey => json!({"encrypt": self.gossip_key}),
            Feature::Tls => self.tls(node),
            Feature::AutoEncrypt if node.is_server => json!({"auto_encrypt": {"allow_tls": true}}),
            Feature::AutoEncrypt => json!({"auto_encrypt": {"tls": true}}),
            Feature::UsedCopies if is_sidecar && node.number.is_multiple_of(2) => {
                json!({"catalog_copy": {"mode": "used"}})
            }
            Feature::RemoteCopies if is_sidecar => {
                let others = (0..self.schedule.datacenters.len()).filter(|other| *other != node.datacenter);
                let copies: Vec<String> = others.map(|other| format!("{}:app", datacenter_name(other))).collect();
                json!({"cache": {"remote": copies}})
            }
            Feature::Protection => json!({"discovery_protection": {"threshold": 0.5, "window": "10s"}}),
            Feature::FrequentSnapshots if node.is_server => {
                json!({"raft_snapshot_threshold": 40, "raft_trailing_logs": 0})
            }
            Feature::StayOnTerminate => json!({"leave_on_terminate": false}),
            Feature::FormerConsul => json!({"consul_version": "1.10"}),
            Feature::HeldUpgrade if node.is_server && !node.runs_previous_release => json!({"upgrade": {"hold": true}}),
            Feature::ShortHistory if node.is_server => {
                json!({"history": {"max_age": "10s"}})
            }
            Feature::Mesh if is_sidecar => json!({"mesh": {"proxy_for": mesh::SERVICES}}),
            // Without access control, a rebuilt cluster would let everybody in until its restore.
            Feature::Mesh => json!({"mesh": {"enabled": true}, "default_intention_policy": "deny"}),
            Feature::UsedCopies
            | Feature::RemoteCopies
            | Feature::FrequentSnapshots
            | Feature::ShortHistory
            | Feature::HeldUpgrade => {
                json!({})
            }
            // These are not settings.
            Feature::LaxSidecar
            | Feature::InitFiles
            | Feature::Mirror
            | Feature::PreviousRelease
            | Feature::FakeClocks
            | Feature::SlowLines
            | Feature::SmallDisks
            | Feature::CalmRestarts
            | Feature::BusyClients => json!({}),
        }
    }

    fn access_control(&self, node: &Node) -> Value {
        let own =
            json!({"agent": tokens::AGENT, "config_file_service_registration": tokens::AGENT, "dns": tokens::DNS});
        let mut acl = json!({"enabled": true, "tokens": own});
        if node.is_server {
            let kind = if node.datacenter == 0 { "initial_management" } else { "replication" };
            acl["tokens"][kind] = tokens::MANAGEMENT.into();
        }
        if node.is_server || node.number > 0 || !self.schedule.has(Feature::LaxSidecar) {
            acl["default_policy"] = "deny".into();
        }
        json!({"acl": acl})
    }

    fn tls(&self, node: &Node) -> Value {
        let file = |name: &str| self.directory.join("tls").join(name);
        let mut tls =
            json!({"ca_file": file("consul-agent-ca.pem"), "verify_outgoing": true, "verify_server_hostname": true});
        if node.is_server || !self.schedule.has(Feature::AutoEncrypt) {
            let role = if node.is_server { "server" } else { "client" };
            let own = |end: &str| file(&format!("{}-{role}-consul-0{end}", datacenter_name(node.datacenter)));
            merge(
                &mut tls,
                json!({"cert_file": own(".pem"), "key_file": own("-key.pem"), "verify_incoming_rpc": true}),
            );
        }
        tls
    }
}

fn merge(settings: &mut Value, more: Value) {
    match (settings, more) {
        (Value::Object(settings), Value::Object(more)) => {
            more.into_iter().for_each(|(key, value)| merge(settings.entry(key).or_insert(Value::Null), value));
        }
        (setting, value) => *setting = value,
    }
}
