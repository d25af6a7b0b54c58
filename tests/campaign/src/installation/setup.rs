//! Builds an installation as the manual describes, and gives it the data that every schedule starts with.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    sync::Arc,
    time::Duration,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use lictor_tests::{
    command::attempt,
    hanging_syncs::HangingSyncs,
    namespaces::{Line, Network},
};
use serde_json::{Value, json};

use super::{Installation, datacenter_name, mirror::Mirror, tokens};
use crate::{
    clients::{Kind, Shared, mesh, revocations},
    oracles::Violation,
    programs::Programs,
    schedule::{Action, Feature, Schedule},
    timeline::{Time, now},
};

/// Hosts for new servers, new addresses, and other clusters.
const SPARE_HOSTS: usize = 5;
/// A packet between two hosts crosses two lines.
const SLOW_LINE: Line = Line { delay: Duration::from_millis(20), loss: 0.005 };
/// The port of the only instance of `web`, which never changes.
pub const WEB_PORT: u16 = 80;

impl Installation {
    /// Creates the hosts. Nothing runs on them yet.
    pub fn new(schedule: Schedule, programs: Programs, directory: &Path) -> Self {
        let agents: usize = schedule.datacenters.iter().map(|size| size.servers + size.sidecars).sum();
        let mut network = Network::of(u8::try_from(agents + SPARE_HOSTS).unwrap_or(u8::MAX));
        if schedule.has(Feature::SlowLines) {
            network.slow_down(SLOW_LINE);
        }
        Self {
            shared: Arc::new(Shared::new(&schedule)),
            schedule,
            programs,
            directory: directory.to_owned(),
            network,
            nodes: Vec::new(),
            stranger: None,
            mirror: None,
            hanging_syncs: None,
            gossip_key: BASE64_STANDARD.encode(rand::random::<[u8; 32]>()),
            admin_token: tokens::MANAGEMENT,
            days_passed: 0,
            was_rebuilt: false,
            ca_replaced: Time::ZERO,
            backups: BTreeMap::new(),
            images: BTreeMap::new(),
            finished: BTreeSet::new(),
            suspects: BTreeSet::new(),
            calm_since: now(),
        }
    }

    pub fn set_up(&mut self) -> Result<(), Violation> {
        if self.schedule.steps.iter().any(|step| step.action == Action::HangDisk) {
            self.hanging_syncs = Some(HangingSyncs::new()?);
        }
        let is_previous = self.schedule.has(Feature::PreviousRelease);
        for (datacenter, size) in self.schedule.datacenters.clone().into_iter().enumerate() {
            for number in 0..size.servers + size.sidecars {
                let at = self.add(datacenter, number < size.servers)?;
                self.nodes[at].bootstrap_expect = (number < size.servers).then_some(size.servers);
                self.nodes[at].runs_previous_release = is_previous;
            }
        }
        if self.schedule.has(Feature::InitFiles) {
            self.write_init_files()?;
        } else if self.schedule.has(Feature::Tls) {
            self.create_certificates()?;
        }

        self.servers(0).into_iter().try_for_each(|server| self.start(server))?;
        if self.schedule.has(Feature::AccessControl) {
            self.create_tokens()?;
        }
        self.select(|node| node.is_server && node.process.is_none()).into_iter().try_for_each(|at| self.start(at))?;
        let are_invited = self.schedule.has(Feature::Invitations);
        for at in self.select(|node| !node.is_server) {
            if are_invited { self.start_invited(at)? } else { self.start(at)? }
        }
        self.datacenters().try_for_each(|datacenter| self.create_data(datacenter))?;
        if self.schedule.has(Feature::Mesh) {
            for (source, action) in mesh::INTENTIONS {
                self.put(0, &mesh::intention_path(source, mesh::GUARDED), &json!({"Action": action}))?;
            }
        }
        if self.schedule.clients.contains(&Kind::Revocations) {
            revocations::supply(&self.schedule).iter().try_for_each(|(path, body)| self.put(0, path, body))?;
        }
        if self.schedule.has(Feature::Mirror) {
            self.mirror = Some(Mirror::start(self)?);
        }
        Ok(())
    }

    /// Starts a sidecar with a new invitation, and waits until it has joined. Its servers must work.
    pub fn start_invited(&mut self, at: usize) -> Result<(), Violation> {
        let server = self.operator(self.nodes[at].datacenter);
        let path = format!("/v1/lictor/invitations?node={}", self.nodes[at].name);
        let created = self.retry(|_| Ok(server.require("PUT", &path, b"")?))?;
        let created: Value = serde_json::from_slice(&created.body).map_err(|error| format!("{path}: {error}"))?;
        let invitation = created["Invitation"].as_str().unwrap_or_default();
        self.nodes[at].invitation = Some((invitation.into(), Time::MAX));
        self.start(at)?;
        self.wait_for_http(at)?;
        self.nodes[at].invitation = Some((invitation.into(), now()));
        Ok(())
    }

    /// Repeats a request with PUT at a server of the datacenter until it succeeds.
    pub fn put(&mut self, datacenter: usize, path: &str, body: &Value) -> Result<(), Violation> {
        let server = self.operator(datacenter);
        self.retry(|_| Ok(server.put(path, body).map(drop)?))
    }

    fn create_certificates(&self) -> Result<(), String> {
        let directory = self.directory.join("tls");
        fs::create_dir(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        let tls = |arguments: &[&str]| {
            attempt(self.programs.command().current_dir(&directory).arg("tls").args(arguments)).map(drop)
        };
        tls(&["ca", "create"])?;
        self.datacenters().try_for_each(|datacenter| {
            let name = format!("-dc={}", datacenter_name(datacenter));
            ["-server", "-client"].iter().try_for_each(|role| tls(&["cert", "create", role, &name]))
        })
    }

    fn create_tokens(&mut self) -> Result<(), Violation> {
        for (name, rules) in tokens::POLICIES {
            self.put(0, "/v1/acl/policy", &json!({"Name": name, "Rules": rules}))?;
        }
        if self.admin_token != tokens::MANAGEMENT {
            self.put(0, "/v1/acl/token", &tokens::creation(tokens::MANAGEMENT, "global-management"))?;
        }
        let mut bodies = tokens::TOKENS.iter().map(|(secret, policy)| tokens::creation(secret, policy));
        bodies.try_for_each(|body| self.put(0, "/v1/acl/token", &body))
    }

    fn create_data(&mut self, datacenter: usize) -> Result<(), Violation> {
        for service in [
            json!({"Service": "web", "Port": WEB_PORT}),
            json!({"Service": "app", "Port": 81}),
            json!({"Service": "private", "Port": 82, "Tags": [tokens::PRIVATE_MARK]}),
        ] {
            let instance = json!({"Node": "external", "Address": "192.0.2.1", "Service": service});
            self.put(datacenter, "/v1/catalog/register", &instance)?;
        }
        let query = json!({"Name": "app", "Service": {"Service": "app", "OnlyPassing": true}}).to_string();
        let server = self.operator(datacenter);
        self.retry(|_| Ok(server.require("POST", "/v1/query", query.as_bytes())?))?;
        let keys = ["public/0", tokens::PRIVATE_MARK];
        keys.iter().try_for_each(|key| self.put(datacenter, &format!("/v1/kv/shared/{key}"), &json!(0)))
    }
}
