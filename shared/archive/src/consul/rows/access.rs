//! Consul's records of tokens, policies, roles, auth methods and binding rules.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::fields::{Moment, Text, Texts};

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct TokenRow {
    #[serde(rename = "AccessorID")]
    pub accessor: Text,
    #[serde(rename = "SecretID")]
    pub secret: Text,
    pub description: Text,
    pub policies: Option<Vec<Link>>,
    pub roles: Option<Vec<Link>>,
    pub service_identities: Option<Vec<ServiceRow>>,
    pub node_identities: Option<Vec<NodeRow>>,
    pub templated_policies: Option<Vec<TemplatedRow>>,
    #[serde(rename = "Type")]
    pub kind: Text,
    pub rules: Text,
    pub local: bool,
    pub auth_method: Text,
    pub expiration_time: Moment,
    pub create_time: Moment,
    #[serde(skip_serializing)]
    pub namespace: Text,
    #[serde(skip_serializing)]
    pub partition: Text,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct RoleRow {
    #[serde(rename = "ID")]
    pub id: Text,
    pub name: Text,
    pub description: Text,
    pub policies: Option<Vec<Link>>,
    pub service_identities: Option<Vec<ServiceRow>>,
    pub node_identities: Option<Vec<NodeRow>>,
    pub templated_policies: Option<Vec<TemplatedRow>>,
    #[serde(skip_serializing)]
    pub namespace: Text,
    #[serde(skip_serializing)]
    pub partition: Text,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub struct Link {
    #[serde(rename = "ID")]
    pub id: Text,
    #[serde(rename = "Name")]
    pub name: Text,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceRow {
    pub service_name: Text,
    pub datacenters: Texts,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeRow {
    pub node_name: Text,
    pub datacenter: Text,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct TemplatedRow {
    pub template_name: Text,
    pub template_variables: Option<VariablesRow>,
    pub datacenters: Texts,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct VariablesRow {
    pub name: Text,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct PolicyRow {
    #[serde(rename = "ID")]
    pub id: Text,
    pub name: Text,
    pub description: Text,
    pub rules: Text,
    pub datacenters: Texts,
    #[serde(skip_serializing)]
    pub namespace: Text,
    #[serde(skip_serializing)]
    pub partition: Text,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct MethodRow {
    pub name: Text,
    #[serde(rename = "Type")]
    pub kind: Text,
    pub display_name: Text,
    pub description: Text,
    #[serde(rename = "MaxTokenTTL")]
    pub max_token_ttl: i64,
    pub token_locality: Text,
    pub config: Value,
    #[serde(skip_serializing)]
    pub namespace: Text,
    #[serde(skip_serializing)]
    pub partition: Text,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct RuleRow {
    #[serde(rename = "ID")]
    pub id: Text,
    pub description: Text,
    pub auth_method: Text,
    pub selector: Text,
    pub bind_type: Text,
    pub bind_name: Text,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bind_vars: Option<VariablesRow>,
    #[serde(skip_serializing)]
    pub namespace: Text,
    #[serde(skip_serializing)]
    pub partition: Text,
    pub create_index: u64,
    pub modify_index: u64,
}
