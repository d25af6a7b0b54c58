//! The members that an agent knows, and Consul's tables of them.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use lictor_terminal::table::aligned;
use serde::{Deserialize, Serialize};

use crate::json::nullable;

/// A member in the response of `/v1/agent/members`, without the fields that no table shows.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Member {
    /// The node name, followed by the datacenter in the WAN pool.
    pub name: String,
    addr: String,
    port: u16,
    #[serde(default, deserialize_with = "nullable")]
    tags: BTreeMap<String, String>,
    status: u8,
}

impl Member {
    /// The name of the status (Serf's `MemberStatus`).
    pub fn status(&self) -> &'static str {
        match self.status {
            0 => "none",
            1 => "alive",
            2 => "leaving",
            3 => "left",
            4 => "failed",
            _ => "unknown",
        }
    }

    fn tag(&self, name: &str) -> &str {
        self.tags.get(name).map_or("", String::as_str)
    }

    /// `IP:PORT`, with brackets around an IPv6 address.
    fn address(&self) -> String {
        match self.addr.parse::<IpAddr>() {
            Ok(address) => SocketAddr::new(address, self.port).to_string(),
            Err(_) => format!(":{}", self.port),
        }
    }

    /// Servers belong to all segments; sidecars without a segment to the default one.
    fn segment(&self) -> &str {
        match (self.tag("role"), self.tag("segment")) {
            ("consul", _) => "<all>",
            (_, "") => "<default>",
            (_, segment) => segment,
        }
    }

    fn row(&self) -> Vec<String> {
        let agent_type = match self.tag("role") {
            "consul" => "server",
            "node" => "client",
            _ => {
                return [&self.name, &self.address(), self.status(), "unknown", "", "", "", ""]
                    .map(String::from)
                    .into();
            }
        };
        let build = match self.tag("build") {
            "" => "< 0.3",
            build => build.split(':').next().unwrap_or(build),
        };
        [&self.name, &self.address(), self.status(), agent_type, build, self.tag("vsn"), self.tag("dc"), self.segment()]
            .map(String::from)
            .into()
    }

    fn detailed_row(&self) -> Vec<String> {
        let mut tags = self.tags.clone();
        tags.insert("segment".into(), self.segment().into());
        let tags: Vec<String> = tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
        vec![self.name.clone(), self.address(), self.status().into(), tags.join(",")]
    }
}

/// Consul's table: servers first, then by name.
pub fn table(members: Vec<Member>) -> String {
    let header = ["Node", "Address", "Status", "Type", "Build", "Protocol", "DC", "Segment"];
    aligned(&header, sorted(members).iter().map(Member::row))
}

/// Like [`table`], but with all tags.
pub fn detailed_table(members: Vec<Member>) -> String {
    aligned(&["Node", "Address", "Status", "Tags"], sorted(members).iter().map(Member::detailed_row))
}

/// The members in the order of the tables.
pub fn sorted(mut members: Vec<Member>) -> Vec<Member> {
    members.sort_by(|one, other| (one.segment(), &one.name).cmp(&(other.segment(), &other.name)));
    members
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members() -> Vec<Member> {
        let answer = r#"[
            {"Name": "web-1", "Addr": "10.0.0.21", "Port": 8301, "Status": 4,
             "Tags": {"build": "1.10.12:deadbeef", "dc": "dc1", "role": "node", "segment": "", "vsn": "2"}},
            {"Name": "server-2", "Addr": "fd00::2", "Port": 8301, "Status": 1,
             "Tags": {"build": "1.10.12", "dc": "dc1", "role": "consul", "segment": "", "vsn": "2"}},
            {"Name": "server-1", "Addr": "10.0.0.1", "Port": 8301, "Status": 1,
             "Tags": {"build": "1.10.12", "dc": "dc1", "role": "consul", "segment": "", "vsn": "2"}},
            {"Name": "stranger", "Addr": "10.0.0.9", "Port": 7946, "Status": 3, "Tags": null}
        ]"#;
        serde_json::from_str(answer).unwrap()
    }

    #[test]
    fn the_table_is_consuls() {
        let expected = [
            "Node      Address         Status  Type     Build    Protocol  DC   Segment",
            "server-1  10.0.0.1:8301   alive   server   1.10.12  2         dc1  <all>",
            "server-2  [fd00::2]:8301  alive   server   1.10.12  2         dc1  <all>",
            "stranger  10.0.0.9:7946   left    unknown                          ",
            "web-1     10.0.0.21:8301  failed  client   1.10.12  2         dc1  <default>",
        ];
        assert_eq!(table(members()).lines().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn the_detailed_table_has_every_tag() {
        let table = detailed_table(members());
        assert!(table.starts_with("Node      Address"));
        assert!(table.contains("  failed  build=1.10.12:deadbeef,dc=dc1,role=node,segment=<default>,vsn=2\n"));
        assert!(table.contains("  left    segment=<default>\n"));
    }
}
