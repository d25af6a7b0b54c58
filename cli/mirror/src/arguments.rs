//! The flags of `lictor mirror` and its subcommands.

use clap::{Args, Subcommand};
use lictor_api_client::target::{self, HttpFlags, TlsFlags};
use lictor_terminal::format::FormatFlags;

use super::{
    registry::Registry,
    side::{Pair, Side},
};

const EXAMPLES: &str = "\
Examples:
  Copy a running Consul into this cluster, and follow it:
    lictor mirror -from=http://10.0.0.1:8500
  The same in both directions, so that hosts can change over one at a time:
    lictor mirror -from=http://10.0.0.1:8500 -both
  Whether hosts can change over now (exit code 0), and what is still in Consul:
    lictor mirror status
  Every difference:
    lictor mirror diff -from=http://10.0.0.1:8500

One mirror runs at a time. It can be stopped and started again at any moment. Both registries need a token that allows
everything, such as one with the policy global-management; -token is used for both.";

/// `lictor mirror`, with or without a subcommand.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true, after_long_help = EXAMPLES)]
pub struct MirrorCommand {
    #[command(subcommand)]
    pub(crate) command: Option<Subcommands>,
    #[command(flatten)]
    pub(crate) flags: MirrorFlags,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Subcommands {
    /// List every difference between the two registries
    Diff(Box<DiffFlags>),
    /// Show how far the mirror is, and whether hosts can change over
    Status(Box<StatusFlags>),
    /// Move locks to this cluster when no client holds them in Consul
    MoveLocks(Box<MoveLocksFlags>),
    /// Remove what the mirror keeps in this cluster, after Consul was stopped
    Finish(Box<FinishFlags>),
}

/// Flags of `mirror`.
#[derive(Args, Debug)]
pub struct MirrorFlags {
    #[command(flatten)]
    pub consul: ConsulFlags,
    /// Copy changes of this cluster to Consul, too
    #[arg(long)]
    pub both: bool,
    /// This cluster was restored from a snapshot of that Consul: delete what Consul no longer has
    #[arg(long)]
    pub restored: bool,
    /// Even from a datacenter with another name, or with -restored although no data here is from its snapshot
    #[arg(long)]
    pub force: bool,
    /// Directory for the mirror's memory (else STATE_DIRECTORY, else ~/.local/state/lictor/mirror)
    #[arg(long, value_name = "DIR")]
    pub state_dir: Option<String>,
    #[command(flatten)]
    pub http: HttpFlags,
}

/// Flags of `mirror diff`.
#[derive(Args, Debug)]
pub struct DiffFlags {
    #[command(flatten)]
    pub consul: ConsulFlags,
    #[command(flatten)]
    pub format: FormatFlags,
    #[command(flatten)]
    pub http: HttpFlags,
}

/// Flags of `mirror status`.
#[derive(Args, Debug)]
pub struct StatusFlags {
    /// Exit with 0 only if nothing depends on Consul any more
    #[arg(long)]
    pub can_stop: bool,
    #[command(flatten)]
    pub format: FormatFlags,
    #[command(flatten)]
    pub http: HttpFlags,
}

/// Flags of `mirror move-locks`.
#[derive(Args, Debug)]
pub struct MoveLocksFlags {
    /// The beginning of the keys; empty for all
    #[arg(value_name = "PREFIX")]
    pub prefix: String,
    /// How long to wait until the locks are free, such as 10m; else without end
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<String>,
    #[command(flatten)]
    pub consul: ConsulFlags,
    #[command(flatten)]
    pub http: HttpFlags,
}

/// Flags of `mirror finish`.
#[derive(Args, Debug)]
pub struct FinishFlags {
    /// Also while hosts or locks are still in Consul
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub http: HttpFlags,
}

/// How Consul is reached. What is absent is the same as for this cluster.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Asking Consul")]
pub struct ConsulFlags {
    /// The address of a Consul agent: HOST:PORT or https://HOST:PORT
    #[arg(long, value_name = "ADDRESS", required = true)]
    from: Option<String>,
    /// Token for Consul (else that for this cluster)
    #[arg(long, value_name = "TOKEN")]
    from_token: Option<String>,
    /// File with the token for Consul
    #[arg(long, value_name = "FILE")]
    from_token_file: Option<String>,
    /// File with the CA that has issued Consul's certificate
    #[arg(long, value_name = "FILE")]
    from_ca_file: Option<String>,
    /// File with a certificate, where Consul wants one
    #[arg(long, value_name = "FILE")]
    from_client_cert: Option<String>,
    /// File with its key
    #[arg(long, value_name = "FILE")]
    from_client_key: Option<String>,
    /// The name in Consul's certificate
    #[arg(long, value_name = "NAME")]
    from_tls_server_name: Option<String>,
}

impl ConsulFlags {
    /// The flags for Consul, completed by those for this cluster.
    fn http(&self, lictor: &HttpFlags) -> HttpFlags {
        let has_token = self.from_token.is_some() || self.from_token_file.is_some();
        let (token, token_file) = match has_token {
            true => (self.from_token.clone(), self.from_token_file.clone()),
            false => (lictor.token.clone(), lictor.token_file.clone()),
        };
        let tls = TlsFlags {
            ca_file: self.from_ca_file.clone(),
            ca_path: None,
            client_cert: self.from_client_cert.clone(),
            client_key: self.from_client_key.clone(),
            tls_server_name: self.from_tls_server_name.clone(),
        };
        HttpFlags { http_addr: self.from.clone(), token, token_file, tls: tls.or(lictor.tls.clone()), ..lictor.clone() }
    }

    /// Both registries.
    ///
    /// # Errors
    /// An address, token or certificate is invalid.
    pub fn registries(&self, lictor: &HttpFlags) -> anyhow::Result<Pair<Registry>> {
        Ok(Pair { consul: registry(Side::Consul, &self.http(lictor))?, lictor: registry(Side::Lictor, lictor)? })
    }
}

/// The registry that the flags select.
///
/// # Errors
/// An address, token or certificate is invalid.
pub fn registry(side: Side, flags: &HttpFlags) -> anyhow::Result<Registry> {
    let agent = target::agent(flags)?;
    let agent = match &flags.datacenter {
        Some(datacenter) => agent.with_parameter("dc", datacenter),
        None => agent,
    };
    Ok(Registry::new(side, agent))
}
