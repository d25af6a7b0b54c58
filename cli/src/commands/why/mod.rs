//! `lictor why`: explains why this agent's DNS serves each instance of a service, or not. With `-from`, [`call`] explains a call
//! in the service mesh instead.

mod call;

use std::{io, process::ExitCode};

use anyhow::bail;
use clap::{Args, builder::NonEmptyStringValueParser};
use lictor_api_client::{
    own_endpoints::explain,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_http::json::why::{Reason, WhyRow};
use lictor_terminal::{
    age::relative,
    format::{self, FormatFlags},
    text::one_line,
};

use self::call::Call;
use crate::consul_syntax::Selector;

const EXAMPLES: &str = "\
Run it on the host whose lookups fail: every agent answers from its own copy, with its own token for DNS.
It exits with 0 if the name has an answer, with 2 if it has none, and with 1 if the agent cannot be asked.
With -from, it exits with 2 if the call is denied, or if the service has no healthy instance in the mesh.

Examples:
  A service:
    lictor why web
  A DNS name with a tag, in another datacenter:
    lictor why primary.db.service.dc2.consul
  May web call db in the service mesh?
    lictor why db -from=web";

/// The exit code for a name without an answer, and for a call that cannot succeed.
const NO_ANSWER: u8 = 2;
/// The most lines of a check's output.
const OUTPUT_LINES: usize = 5;

/// Flags of `why`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct WhyFlags {
    /// The name of a service, a DNS name, or a URL
    #[arg(value_parser = NonEmptyStringValueParser::new(), required_unless_present = "service")]
    name: Option<String>,
    /// The same as NAME
    #[arg(long, value_name = "NAME", conflicts_with = "name")]
    service: Option<String>,
    /// Explain whether this service can call the service NAME in the service mesh
    #[arg(long, value_name = "SERVICE")]
    from: Option<Selector>,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Prints the explanation.
pub async fn run(flags: WhyFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let name = flags.name.as_deref().or(flags.service.as_deref()).unwrap_or_default();
    let (text, is_good) = match &flags.from {
        Some(source) => explain_call(source, name, &flags).await?,
        None => explain_lookup(name, &flags).await?,
    };
    // A closed output must not turn the exit code into success.
    let _ = write!(out, "{text}");
    Ok(if is_good { ExitCode::SUCCESS } else { ExitCode::from(NO_ANSWER) })
}

/// The output, and whether the call can succeed.
async fn explain_call(source: &str, destination: &str, flags: &WhyFlags) -> anyhow::Result<(String, bool)> {
    let agent = target::agent(&flags.http)?;
    let call = Call::read(&agent, source, destination, &flags.http).await?;
    let text = if flags.format.is_json() { format::json(&call)? } else { call.text(&flags.http) };
    Ok((text, call.is_possible()))
}

/// The output, and whether the name has an answer.
async fn explain_lookup(name: &str, flags: &WhyFlags) -> anyhow::Result<(String, bool)> {
    if let Some(datacenter) = &flags.http.datacenter {
        bail!("-datacenter: name it as DNS clients do, such as NAME.service.{datacenter}.consul");
    }
    let agent = target::agent(&flags.http)?;
    let query = Query::of("/v1/lictor/why", &behind_proxy(host_of(name)));
    let why: WhyRow = agent.get(query.as_str()).await.map_err(explain)?;
    let text = if flags.format.is_json() { format::json(&why)? } else { text(&why) };
    Ok((text, why.has_answer))
}

/// The host of a URL, or of a DNS name with a port. The name of a service stays as it is.
fn host_of(text: &str) -> &str {
    let rest = match text.split_once("://") {
        Some((_, rest)) => rest.trim_start_matches('/'),
        None if text.contains('.') => text,
        None => return text,
    };
    let authority = rest.split(['/', '?', '#']).next().unwrap_or(rest);
    let host_and_port = authority.rsplit('@').next().unwrap_or(authority);
    host_and_port.split(':').next().unwrap_or(host_and_port)
}

/// The name that the service proxy looks up for `[TAG.]SERVICE.localhost`.
fn behind_proxy(host: &str) -> String {
    match host.strip_suffix(".localhost") {
        Some(tagged) if tagged.contains('.') => format!("{tagged}.service.consul"),
        service => service.unwrap_or(host).into(),
    }
}

fn text(why: &WhyRow) -> String {
    let served = why.instances.iter().filter(|instance| instance.served).count();
    let code = if why.has_answer || why.code.is_empty() { String::new() } else { format!(" ({})", why.code) };
    let count = match why.instances.len() {
        0 => String::new(),
        1 => format!(": {served} of 1 instance is served"),
        all => format!(": {served} of {all} instances are served"),
    };
    let verdict = match why.has_answer {
        true => "an answer",
        false if why.findings.iter().any(|finding| finding.kind == "rights") => "no answer that your token may see",
        false => "no answer",
    };
    let mut lines = vec![format!("{} has {verdict} at {}{code}{count}", why.name, why.agent)];

    for finding in &why.findings {
        lines.push(String::new());
        lines.extend(describe(finding, ""));
    }
    if !why.similar.is_empty() {
        lines.push(format!("Similar names: {}", why.similar.join(", ")));
    }

    let mut instances: Vec<_> = why.instances.iter().collect();
    // The last lines of a long list are those that stay on the screen.
    instances.sort_by_key(|instance| (!instance.served, !instance.reasons.is_empty()));
    for (position, instance) in instances.into_iter().enumerate() {
        lines.extend((position == 0 || !instance.reasons.is_empty()).then(String::new));
        let state = if instance.served { "served    " } else { "NOT SERVED" };
        let address = &instance.address;
        let host = if address.contains(':') { format!("[{address}]") } else { address.clone() };
        lines.push(format!("{state}  {} on {}, {host}:{}", instance.id, instance.node, instance.port));
        lines.extend(instance.reasons.iter().flat_map(|reason| describe(reason, "    ")));
    }
    lines.iter().map(|line| one_line(line) + "\n").collect()
}

fn describe(reason: &Reason, indent: &str) -> Vec<String> {
    let since = reason.since.as_ref().map_or_default(|since| format!(" (since {since}, {})", relative(since)));
    let output = reason.output.lines().take(OUTPUT_LINES).map(|line| format!("{indent}  | {line}"));
    let more =
        (reason.output.lines().count() > OUTPUT_LINES).then(|| format!("{indent}  | ... (-format=json has the rest)"));
    let remedy = (!reason.remedy.is_empty()).then(|| format!("{indent}  -> {}", reason.remedy));
    [format!("{indent}{}{since}", reason.summary)].into_iter().chain(output).chain(more).chain(remedy).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_its_host() {
        for (text, expected) in [
            ("team/web:1", "team/web:1"),
            ("web.service.consul:8080", "web.service.consul"),
            ("http://web.service.consul:8080/a?b=c", "web.service.consul"),
            ("postgres://user:secret@db.service.consul/shop", "db.service.consul"),
            ("xds:///web", "web"),
            ("http://web.localhost:8580/", "web"),
            ("blue.web.localhost", "blue.web.service.consul"),
        ] {
            assert_eq!(behind_proxy(host_of(text)), expected);
        }
    }
}
