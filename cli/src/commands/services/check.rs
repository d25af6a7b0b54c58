//! The flags for the check of a service that `services register` defines.

use std::{collections::BTreeMap, time::Duration};

use anyhow::Context;
use clap::{ArgGroup, Args};
use lictor_base::duration;
use lictor_net::outbound::{HttpUrl, host_and_port};
use serde_json::{Map, Value, json};

use crate::arguments::{pair, positive_duration};

const DEFAULT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Args, Debug, Default)]
#[command(group = ArgGroup::new("target").conflicts_with("files"))]
pub struct CheckFlags {
    /// Check the instance by requesting this URL
    #[arg(long, value_name = "URL", group = "target")]
    check_http: Option<String>,
    /// Check the instance by connecting to this address
    #[arg(long, value_name = "HOST:PORT", group = "target")]
    check_tcp: Option<String>,
    /// Check the instance by calling gRPC's health service at this address
    #[arg(long, value_name = "HOST:PORT[/SERVICE]", group = "target")]
    check_grpc: Option<String>,
    /// Header of the check's HTTP request; repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair, requires = "check_http", conflicts_with_all = ["check_tcp", "check_grpc"])]
    check_header: Vec<(String, String)>,
    /// Time between two runs of the check [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = positive_duration, requires = "target")]
    check_interval: Option<Duration>,
    /// Time limit of a run [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = positive_duration, requires = "target")]
    check_timeout: Option<Duration>,
    /// Consecutive failures that make the check critical [default: 1]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..), requires = "target")]
    check_failures: Option<u32>,
    /// Deregister the instance when its check has been critical for this long; less than 1m counts as 1m
    #[arg(long, value_name = "TIME", value_parser = positive_duration, requires = "target")]
    check_deregister_after: Option<Duration>,
}

impl CheckFlags {
    /// The check's definition, if there is one.
    pub fn definition(&self) -> anyhow::Result<Option<Value>> {
        let (kind, target) = match (&self.check_http, &self.check_tcp, &self.check_grpc) {
            (Some(url), ..) => HttpUrl::parse(url).map(|_| ("HTTP", url)).context("Invalid -check-http")?,
            (_, Some(address), _) => host_and_port(address).map(|_| ("TCP", address)).context("Invalid -check-tcp")?,
            (.., Some(target)) => {
                let address = target.split('/').next().unwrap_or_default();
                host_and_port(address).map(|_| ("GRPC", target)).context("Invalid -check-grpc")?
            }
            _ => return Ok(None),
        };
        let mut headers: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, value) in &self.check_header {
            headers.entry(name).or_default().push(value);
        }

        let fields = [
            (kind, json!(target)),
            ("Header", json!(Some(headers).filter(|headers| !headers.is_empty()))),
            ("Interval", json!(duration::show(self.check_interval.unwrap_or(DEFAULT_INTERVAL)))),
            ("Timeout", json!(self.check_timeout.map(duration::show))),
            ("FailuresBeforeCritical", json!(self.check_failures)),
            ("DeregisterCriticalServiceAfter", json!(self.check_deregister_after.map(duration::show))),
        ];
        let given = fields.into_iter().filter(|(_, value)| !value.is_null());
        Ok(Some(given.map(|(name, value)| (name.to_owned(), value)).collect::<Map<_, _>>().into()))
    }
}
