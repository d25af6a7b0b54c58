//! The subcommands and their flags.

use std::path::PathBuf;

use clap::{ArgAction, Args, Subcommand, ValueEnum};
use lictor_api_client::target::HttpFlags;

const DEFAULT_TAG: &str = "k8s";
const ALL_NAMESPACES: &str = "*";

const SYNC_EXAMPLES: &str = "\
The Service web in the namespace shop becomes web-shop.service.consul. Of several replicas, one writes.

Examples:
  In a pod:
    lictor kubernetes sync -cluster=prod
  From outside, for one namespace:
    lictor kubernetes sync -cluster=prod -kubeconfig=prod.yaml -allow-namespace=shop";

const UNBLOCK_EXAMPLES: &str = "\
A rollout waits until its first server is ready, which needs a quorum. If the new pods run, this command
deletes the outdated pods that do not run, or else one that does. Repeat it until the servers are ready.

Example:
  lictor kubernetes unblock -namespace=lictor lictor-server";

#[derive(Debug, Subcommand)]
pub enum KubernetesCommand {
    /// Keep the Services of a Kubernetes cluster in the catalog
    #[command(after_long_help = SYNC_EXAMPLES)]
    Sync(Box<SyncFlags>),
    /// Remove all instances of a cluster whose sync has stopped
    #[command(after_long_help = "Example:\n  lictor kubernetes purge -cluster=prod")]
    Purge(Box<CatalogFlags>),
    /// Store the files of a directory as a Secret, unless it exists
    #[command(
        after_long_help = "Example:\n  lictor kubernetes secret -from=credentials -namespace=lictor lictor-admin"
    )]
    Secret(StoreFlags),
    /// Store the files of a directory as a ConfigMap, unless it exists
    #[command(after_long_help = "Example:\n  lictor kubernetes config-map -from=results -update lictor-setup")]
    ConfigMap(StoreFlags),
    /// Continue the rollout of a StatefulSet of servers that has no ready pod
    #[command(after_long_help = UNBLOCK_EXAMPLES)]
    Unblock(ObjectFlags),
}

#[derive(Args, Debug)]
pub struct SyncFlags {
    #[command(flatten)]
    pub api: ApiFlags,
    #[command(flatten)]
    pub selection: Selection,
    /// Replace another Kubernetes cluster with the same name, as soon as no sync of it holds the lock
    #[arg(long)]
    pub take_over: bool,
    #[command(flatten)]
    pub catalog: CatalogFlags,
}

#[derive(Args, Debug)]
pub struct ApiFlags {
    /// Credentials for Kubernetes [env: KUBECONFIG] [default: those of the pod, or ~/.kube/config]
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<String>,
}

#[derive(Args, Debug)]
pub struct CatalogFlags {
    /// Name of the Kubernetes cluster; each one needs its own
    #[arg(long, value_name = "NAME", value_parser = label)]
    pub cluster: String,
    /// Node in the catalog for the instances [default: k8s-sync-CLUSTER]
    #[arg(long, value_name = "NAME", value_parser = label)]
    pub node: Option<String>,
    #[command(flatten)]
    pub http: HttpFlags,
}

#[derive(Args, Clone, Debug)]
pub struct Selection {
    /// Sync only Services with the annotation consul.hashicorp.com/service-sync: "true"
    #[arg(long)]
    pub annotated_only: bool,
    /// Sync only this namespace; repeatable [default: all but kube-system and kube-public]
    #[arg(long, value_name = "NAME", value_parser = label)]
    pub allow_namespace: Vec<String>,
    /// Never sync this namespace; repeatable
    #[arg(long, value_name = "NAME", value_parser = label)]
    pub deny_namespace: Vec<String>,
    /// Let this namespace choose names by annotation, and add instances to services of others; * for all; repeatable
    #[arg(long, value_name = "NAME", value_parser = label_or_all)]
    pub trusted_namespace: Vec<String>,
    /// Name services NAME instead of NAME-NAMESPACE
    #[arg(long)]
    pub no_namespace_suffix: bool,
    /// Text before the name of each service
    #[arg(long, value_name = "TEXT")]
    pub service_prefix: Option<String>,
    /// Register the pods of a LoadBalancer instead of its own addresses
    #[arg(long)]
    pub load_balancer_pods: bool,
    /// Sync Services of the type ClusterIP
    #[arg(long, default_value_t = true, action = ArgAction::Set)]
    pub sync_clusterip_services: bool,
    /// Which address of its node a pod of a NodePort gets
    #[arg(long, value_name = "TYPE", value_enum, default_value_t)]
    pub node_port_sync_type: NodePortSyncType,
    /// Tag of every instance; empty for none
    #[arg(long, value_name = "TAG", default_value = DEFAULT_TAG)]
    pub consul_k8s_tag: String,
}

impl Selection {
    pub fn trusts(&self, namespace: &str) -> bool {
        self.trusted_namespace.iter().any(|trusted| trusted == namespace || trusted == ALL_NAMESPACES)
    }
}

impl Default for Selection {
    fn default() -> Self {
        Self {
            annotated_only: false,
            allow_namespace: Vec::new(),
            deny_namespace: Vec::new(),
            trusted_namespace: Vec::new(),
            no_namespace_suffix: false,
            service_prefix: None,
            load_balancer_pods: false,
            sync_clusterip_services: true,
            node_port_sync_type: NodePortSyncType::default(),
            consul_k8s_tag: DEFAULT_TAG.into(),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
#[value(rename_all = "PascalCase")]
pub enum NodePortSyncType {
    ExternalOnly,
    InternalOnly,
    #[default]
    ExternalFirst,
}

#[derive(Args, Debug)]
pub struct StoreFlags {
    /// Directory with the files
    #[arg(long, value_name = "DIR")]
    pub from: PathBuf,
    /// Overwrite an existing one
    #[arg(long)]
    pub replace: bool,
    /// Write these files into an existing one, and keep its labels and other keys
    #[arg(long, conflicts_with = "replace")]
    pub update: bool,
    #[command(flatten)]
    pub object: ObjectFlags,
}

#[derive(Args, Debug)]
pub struct ObjectFlags {
    /// Name in Kubernetes
    pub name: String,
    /// Namespace [default: that of the pod, or of the current context]
    #[arg(long, value_name = "NAME", value_parser = label)]
    pub namespace: Option<String>,
    #[command(flatten)]
    pub api: ApiFlags,
}

fn label_or_all(text: &str) -> Result<String, &'static str> {
    if text == ALL_NAMESPACES { Ok(text.into()) } else { label(text) }
}

/// Names of nodes ignore letter case, and keys do not. With capitals, two locks could guard one node.
fn label(text: &str) -> Result<String, &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if (1..=63).contains(&text.len()) && text.bytes().all(is_allowed) {
        Ok(text.into())
    } else {
        Err("use 1 to 63 lowercase letters, digits and hyphens")
    }
}
