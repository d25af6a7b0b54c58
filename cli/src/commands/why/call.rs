//! `lictor why DESTINATION -from=SOURCE`: explains whether one service can call another in the service mesh.

use lictor_api_client::{client::Agent, target::HttpFlags};
use lictor_base::text::shell_word;
use lictor_terminal::text::one_line;
use serde::{Deserialize, Serialize, de::IgnoredAny};
use serde_json::Value;

use crate::commands::{intention::check_query, mesh};

/// The agent's decision.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Decision {
    allowed: bool,
    #[serde(default)]
    reason: String,
    /// Null if the default policy decides, or if the token may not read the intention.
    #[serde(default)]
    intention: Value,
}

/// The explanation, as `-format=json` prints it.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Call {
    source: String,
    destination: String,
    #[serde(flatten)]
    decision: Decision,
    /// The number of the destination's proxies and native instances.
    instances: usize,
    healthy_instances: usize,
    /// Whether access control may have hidden instances.
    may_lack_instances: bool,
}

impl Call {
    pub async fn read(agent: &Agent, source: &str, destination: &str, http: &HttpFlags) -> anyhow::Result<Self> {
        let check = check_query(source, destination, http).pair("explain", "");
        let decision = agent.get(check.as_str()).await.map_err(mesh::explain)?;

        let query = mesh::instances(destination, http);
        let all: Vec<IgnoredAny> = agent.get(query.as_str()).await?;
        let healthy: Vec<IgnoredAny> = agent.get(query.pair("passing", "").as_str()).await?;
        Ok(Self {
            source: source.into(),
            destination: destination.into(),
            decision,
            // An instance may be registered between the two requests.
            instances: all.len().max(healthy.len()),
            healthy_instances: healthy.len(),
            may_lack_instances: agent.may_lack_rows(),
        })
    }

    pub fn is_possible(&self) -> bool {
        self.decision.allowed && self.healthy_instances > 0
    }

    pub fn text(&self, http: &HttpFlags) -> String {
        let lines = [self.permission(http), vec![String::new()], self.health(http)].concat();
        lines.iter().map(|line| one_line(line) + "\n").collect()
    }

    fn permission(&self, http: &HttpFlags) -> Vec<String> {
        let Self { source, destination, decision, .. } = self;
        let (verdict, opposite) = if decision.allowed { ("may", "deny") } else { ("may NOT", "allow") };
        let mut lines = vec![format!("{source} {verdict} call {destination}"), format!("    {}", decision.reason)];

        let description = decision.intention["Description"].as_str().unwrap_or_default();
        lines.extend(description.lines().map(|line| format!("      | {line}")));

        // An intention with both names has the highest precedence, so this command changes any decision.
        let command = http.command_line(&format!("intention create -replace -{opposite}"));
        lines.push(format!("      -> To {opposite} it: {command} {} {}", shell_word(source), shell_word(destination)));
        lines
    }

    fn health(&self, http: &HttpFlags) -> Vec<String> {
        let Self { destination, instances, healthy_instances, .. } = self;
        let limit = if self.may_lack_instances { " that your token may see" } else { "" };
        match (instances, healthy_instances) {
            (0, _) => vec![
                format!("{destination} has NO instance in the mesh{limit}"),
                "      -> Check the name. Register the service with connect { sidecar_service {} }, and run its proxy."
                    .into(),
            ],
            (_, 0) => vec![
                format!("{destination} has NO healthy instance in the mesh{limit} (0 of {instances})"),
                format!("      -> Check the service and its proxy: {}", http.command_line("status -failing")),
            ],
            (_, 1) => vec![format!("{destination} has a healthy instance in the mesh (1 of {instances})")],
            _ => vec![format!("{destination} has healthy instances in the mesh ({healthy_instances} of {instances})")],
        }
    }
}
