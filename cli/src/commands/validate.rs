//! `lictor validate`: checks whether an agent accepts these
//! configuration files. It does not start, bind or write anything.

use std::{io::Write, path::PathBuf, process::ExitCode};

use anyhow::{Context, bail};
use clap::Args;
use lictor_config::{AgentFlags, Config};
use lictor_dns::{FileEffect, FileKind, LoadedSettings};
use lictor_net::tls::Tls;
use lictor_node::DataDirLock;
use lictor_registry::level::{BelowFloor, ClusterLevel};
use lictor_server::raft::data_dir::DataDir;

/// Flags of `validate`.
#[derive(Args, Debug)]
pub struct ValidateFlags {
    /// Format of files without the extension .json or .hcl: json or hcl
    #[arg(long, value_name = "FORMAT")]
    pub config_format: Option<String>,
    /// The agent's data directory, in which an invited host has further settings [default: data_dir of the files]
    #[arg(long, value_name = "PATH")]
    pub data_dir: Option<PathBuf>,
    /// Do not open the certificates, zones and other files that the settings name
    #[arg(long)]
    pub settings_only: bool,
    /// Print nothing if the configuration is valid
    #[arg(long)]
    pub quiet: bool,
    /// Files, or directories whose files are read in the order of their names
    #[arg(value_name = "PATH", required = true)]
    pub paths: Vec<PathBuf>,
}

/// Reads the files like `agent` does and prints Consul's message
/// if they are valid. Writes the agent's warnings to `warnings`.
///
/// # Errors
/// The first error: the file, the position, and a correction.
pub fn run(flags: ValidateFlags, out: &mut impl Write, warnings: &mut impl Write) -> anyhow::Result<ExitCode> {
    let failed = "Config validation failed";
    let agent = AgentFlags::of_files(flags.paths, flags.config_format.as_deref()).context(failed)?;
    // First, because the file may have the settings whose absence the next step would report.
    if let Some(problem) = agent.unread_file() {
        bail!("{failed}: {problem}");
    }
    let mut agent = agent.with_data_dir(flags.data_dir);
    let mut config = lictor_sidecar::load_config(&mut agent).context(failed)?;
    if agent.present_files().is_empty() {
        writeln!(warnings, "No file was read: those in a directory must end in .json or .hcl")?;
    }

    if !flags.settings_only {
        check_named_files(&mut config).context(failed)?;
        check_level(&mut config).context(failed)?;
    }
    lictor_node::exposure::check(&config).context(failed)?;
    lictor_agent::validate_files(&config.services, &config.checks, config.script_checks).context(failed)?;

    if !flags.quiet {
        if !config.ignored.is_empty() {
            writeln!(warnings, "No effect: {}", config.ignored.join(", "))?;
        }
        for warning in &config.warnings {
            writeln!(warnings, "{warning}")?;
        }
        let changes = config.changed_defaults.iter().map(ToString::to_string);
        for change in changes.chain(lictor_node::exposure::changed_defaults(&config)) {
            writeln!(warnings, "Changed in {}: {change}", env!("CARGO_PKG_VERSION"))?;
        }
        writeln!(out, "Configuration is valid!")?;
    }
    Ok(ExitCode::SUCCESS)
}

fn check_named_files(config: &mut Config) -> anyhow::Result<()> {
    lictor_node::check_duplicate(config)?;
    Tls::open(&config.tls)?;
    for problem in LoadedSettings::read(config.dns.clone()).problems() {
        // BIND accepts such a zone, too.
        if (problem.kind, problem.effect) != (FileKind::Zone, FileEffect::SkippedLines) {
            bail!("{}", problem.message);
        }
        config.warnings.push(problem.message.clone());
    }
    Ok(())
}

/// Fails if a server runs on the data directory, in a cluster that this release would not join.
fn check_level(config: &mut Config) -> Result<(), BelowFloor> {
    let Some(path) = &config.data_dir else { return Ok(()) };
    let Some(level) = DataDir::level(path).filter(|level| *level < ClusterLevel::FLOOR) else { return Ok(()) };
    if DataDirLock::is_held(path) {
        return Err(BelowFloor(level));
    }
    config.warnings.push(format!("Unless all servers are stopped, this one cannot start: {}", BelowFloor(level)));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the command and returns both outputs.
    fn validate(text: &str, name: &str, format: Option<&str>, quiet: bool) -> Result<String, String> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(name);
        std::fs::write(&file, text).unwrap();
        let mut out = Vec::new();
        let mut warnings = Vec::new();
        let flags = ValidateFlags {
            config_format: format.map(String::from),
            data_dir: None,
            settings_only: false,
            quiet,
            paths: vec![file],
        };
        let code = run(flags, &mut out, &mut warnings).map_err(|error| format!("{error:#}"))?;
        assert_eq!(code, ExitCode::SUCCESS);
        out.extend(warnings);
        Ok(String::from_utf8(out).unwrap())
    }

    /// The settings that the output names as changed.
    fn changed(text: &str) -> Result<String, String> {
        let output = validate(text, "a.hcl", None, false)?;
        let changes = output.lines().filter_map(|line| line.strip_prefix("Changed in ")?.split(": ").nth(1));
        Ok(changes.collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn changed_defaults_are_named_where_they_apply() {
        for (text, expected) in [
            ("", "consul_version"),
            (r#"data_dir = "/""#, "consul_version"),
            (r#"data_dir = "/missing/new""#, ""),
            (r#"consul_version = "1.10" enable_script_checks = true"#, ""),
            (r#"consul_version = "1.10" client_addr = "10.0.0.1" ports { grpc = 8502 }"#, ""),
            (r#"consul_version = "1.10" client_addr = "0.0.0.0""#, "ports.grpc allowed_cidrs"),
            (
                r#"consul_version = "1.10" addresses { http = "10.0.0.1" } enable_script_checks = true"#,
                "enable_script_checks",
            ),
            (r#"consul_version = "1.10" ui = true"#, "http_config.allowed_hosts"),
            (r#"consul_version = "1.10" dns_config { allow_stale = true max_stale = "87600h" }"#, ""),
            (r#"consul_version = "1.10" dns_config { allow_stale = false }"#, "dns_config.allow_stale, max_stale"),
        ] {
            assert_eq!(changed(&format!("bind_addr = \"127.0.0.1\" {text}")).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_public_address_needs_a_protection_at_each_port() {
        const KEY: &str = r#"encrypt = "MDEyMzQ1Njc4OWFiY2RlZg==""#;
        const SERVER: &str = r#"server = true data_dir = "/missing/new""#;
        const TLS: &str = r#"verify_incoming = true ca_file = "/ca" cert_file = "/c" key_file = "/k""#;
        const DENY: &str = r#"acl { enabled = true default_policy = "deny" }"#;
        const HTTP: &str = r#"addresses { http = "0.0.0.0" }"#;
        const LAN: &str = r#"serf_lan_allowed_cidrs = ["203.0.113.0/24"]"#;
        const ISSUING: &str = "auto_encrypt { allow_tls = true }";

        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.hcl");
        let problem = |advertised: &str, settings: &[&str]| {
            std::fs::write(&file, format!("advertise_addr = {advertised:?} {}", settings.join(" "))).unwrap();
            let paths = vec![file.clone()];
            let flags = ValidateFlags { config_format: None, data_dir: None, settings_only: true, quiet: true, paths };
            run(flags, &mut Vec::new(), &mut Vec::new()).err().map_or_default(|error| format!("{error:#}"))
        };

        for (settings, port) in [
            (&[][..], "its gossip port"),
            (&[KEY], ""),
            (&[KEY, "encrypt_verify_incoming = false"], "its gossip port"),
            (&[r#"allowed_cidrs = ["203.0.113.0/24"]"#, SERVER, HTTP], ""),
            (&[r#"allowed_cidrs = ["198.51.100.0/24"]"#], "its gossip port"),
            (&[LAN], ""),
            (&[LAN, SERVER], "its WAN gossip port"),
            (&[LAN, SERVER, r#"serf_wan_allowed_cidrs = ["203.0.113.1/32"]"#], ""),
            (&[KEY, r#"serf_lan_allowed_cidrs = ["10.0.0.0/8"]"#], "is not in serf_lan_allowed_cidrs"),
            (&[KEY, SERVER, DENY], "its RPC port"),
            (&[KEY, SERVER, TLS], ""),
            (&[KEY, SERVER, TLS, ISSUING], "its RPC port"),
            (&[KEY, SERVER, TLS, ISSUING, DENY], ""),
            (&[KEY, HTTP], "its HTTP port"),
            (&[KEY, HTTP, DENY], ""),
            (&[KEY, HTTP, DENY, r#"acl_token = "lent""#], "its HTTP port"),
            (&[KEY, HTTP, DENY, r#"acl_down_policy = "allow""#], "its HTTP port"),
            (&[KEY, TLS, r#"addresses { https = "::" } ports { https = 8501 }"#], ""),
            (&[KEY, r#"client_addr = "172.17.0.1""#], ""),
            (&[KEY, DENY, r#"client_addr = "0.0.0.0""#], "its DNS port"),
            (&[KEY, r#"service_proxy { forward { "0.0.0.0:5432" = "db" } }"#], "its service proxy port"),
        ] {
            let found = problem("203.0.113.1", settings);
            assert!(found.contains(port) && found.is_empty() == port.is_empty(), "{settings:?}: {found}");
        }

        let wan = r#"advertise_addr_wan = "2001:db8::1""#;
        assert_eq!(problem("10.0.0.1", &[wan, HTTP]), "");
        assert!(problem("10.0.0.1", &[wan, SERVER]).contains("2001:db8::1, but its WAN gossip port"));
        assert!(problem("10.0.0.1", &[wan, SERVER, KEY]).contains("2001:db8::1, but its RPC port"));
    }

    #[test]
    fn warnings_of_the_agent_are_printed() {
        let text = "bind_addr = \"127.0.0.1\" consul_version = \"1.21\" connect {} ports { https = 8501 }";
        let said = validate(text, "a.hcl", None, false).unwrap();
        let lines: Vec<&str> = said.lines().collect();
        assert_eq!(lines[..2], ["Configuration is valid!", "No effect: connect"]);
        assert!(lines[2].starts_with("ports.https: ") && lines.len() == 3, "{said}");
        assert_eq!(validate(text, "a.hcl", None, true).as_deref(), Ok(""));
        let other = validate("{}", "a.conf", None, false).unwrap_err();
        assert!(other.contains("a.conf: not read (the file name must end in .json or .hcl"), "{other}");
    }

    #[test]
    fn the_settings_can_be_checked_without_the_files_that_they_name() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.hcl");
        for (text, settings_only, is_valid) in [
            (r#"dns_config { hosts_file = "/missing/hosts" }"#, false, false),
            (r#"dns_config { hosts_file = "/missing/hosts" }"#, true, true),
            (r#"log_levle = "debug""#, true, false),
            (r#"expected_cluster_id = "first""#, true, false),
        ] {
            std::fs::write(&file, format!("bind_addr = \"127.0.0.1\"\n{text}")).unwrap();
            let paths = vec![file.clone()];
            let flags = ValidateFlags { config_format: None, data_dir: None, settings_only, quiet: true, paths };
            assert_eq!(run(flags, &mut Vec::new(), &mut Vec::new()).is_ok(), is_valid, "{text}");
        }
    }

    #[test]
    fn files_are_judged_as_an_agent_would() {
        let valid = Ok("Configuration is valid!\n".to_string());
        let hcl = "bind_addr = \"127.0.0.1\" consul_version = \"1.21\" service { name = \"web\" }";
        assert_eq!(validate(hcl, "a.hcl", None, false), valid);
        assert_eq!(validate(hcl, "a.conf", Some("hcl"), false), valid);
        assert_eq!(validate(hcl, "a.hcl", None, true), Ok(String::new()));
        for (text, name, format, expected) in [
            ("bind_addr = ", "a.hcl", None, "a.hcl:1:13: expected a value, found the end of the file"),
            ("bind = 1", "a.hcl", None, "a.hcl: unknown key \"bind\""),
            (
                "bind_addr = \"127.0.0.1\" check { name = \"x\" args = [\"true\"] interval = \"1s\" }",
                "a.hcl",
                None,
                "a.hcl: check \"x\": Scripts are disabled on this agent",
            ),
            (
                "bind_addr = \"127.0.0.1\" check { name = \"x\" service_id = \"web\" ttl = \"1s\" }",
                "a.hcl",
                None,
                "a.hcl: check \"x\": ",
            ),
            ("{}", "a.json", Some("yaml"), "-config-format: invalid format \"yaml\""),
            (
                "{\"server\": true, \"bind_addr\": \"127.0.0.1\"}",
                "a.json",
                None,
                "-data-dir: a server needs a data directory",
            ),
        ] {
            let error = validate(text, name, format, false).unwrap_err();
            assert!(error.starts_with("Config validation failed: ") && error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn the_data_directory_of_a_copy_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let id = "11111111-2222-3333-4444-555555555555";
        let encounter = serde_json::json!({"node": "copy", "node_id": id, "duplicate": "127.0.0.2:8301"});
        std::fs::write(dir.path().join("duplicate.json"), encounter.to_string()).unwrap();
        let validate_as = |id: &str| {
            let settings = serde_json::json!({"bind_addr": "127.0.0.1", "data_dir": dir.path(), "node_name": "copy", "node_id": id});
            validate(&settings.to_string(), "a.json", None, true)
        };

        let error = validate_as(id).unwrap_err();
        assert!(error.contains("duplicate.json"), "{error}");
        assert_eq!(validate_as(&id.replace('1', "9")), Ok(String::new()));
    }
}
