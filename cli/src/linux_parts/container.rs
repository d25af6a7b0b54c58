//! Entry point of the container image, compatible with the entry script of Consul's official image: `agent` gets the
//! image's directories, `CONSUL_LOCAL_CONFIG` is written to a configuration file, and a process that starts as root
//! drops to an unprivileged user. Another program of the image, such as `sh`, runs as the user that started it.
//!
//! This module acts only if the program is invoked as [`ENTRY_POINT`], as the image does. `docker exec NAME consul
//! members` and installations on a host use other names. The environment variables are those of the script:
//!
//! | variable | meaning |
//! |---|---|
//! | `CONSUL_DATA_DIR`, `CONSUL_CONFIG_DIR` | the directories; default `/consul/data` and `/consul/config` |
//! | `CONSUL_LOCAL_CONFIG` | settings in JSON, written to the private file `local.json` in the configuration directory |
//! | `CONSUL_BIND`, `CONSUL_CLIENT` | additional flags for `agent`, such as `-bind=10.0.0.1` |
//! | `CONSUL_UID`, `CONSUL_GID` | user and group to run as, if started as root; default 65532 |
//! | `CONSUL_DISABLE_PERM_MGMT` | if set, a process that starts as root stays root |

use std::{
    env,
    ffi::{OsStr, OsString},
    fs,
    os::unix::{
        fs::{MetadataExt, chown},
        process::CommandExt,
    },
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Context;
use lictor_sys::durable_files;
use nix::unistd::Uid;

use crate::arguments::command_line;

/// The name under which the image invokes the program.
const ENTRY_POINT: &str = "docker-entrypoint.sh";
/// The name of the process that replaces this one.
const NAME: &str = "consul";
/// The unprivileged user and group.
const UNPRIVILEGED_ID: u32 = 65532;

/// Replaces this process with the command that the image runs. Returns if the program is not the image's entry point.
///
/// # Errors
/// A file cannot be written, the user cannot be changed, or the program cannot be executed.
pub fn enter() -> anyhow::Result<()> {
    let mut words = env::args_os().peekable();
    let called = words.next().unwrap_or_default();
    if Path::new(&called).file_name() != Some(ENTRY_POINT.as_ref()) {
        return Ok(());
    }

    // Before the user changes: the new one may not be permitted to read the path.
    let program = env::current_exe().context("cannot determine the path of this program")?;
    let image = Image::new(|name| env::var(name).ok().filter(|value| !value.is_empty()));
    let other = words.next_if(|word| is_other_program(word));
    if other.is_none() && Uid::effective().is_root() && env::var_os("CONSUL_DISABLE_PERM_MGMT").is_none() {
        image.drop_privileges()?;
    }
    // After the user has changed: only the owner can read the file.
    image.write_settings()?;

    if let Some(other) = other {
        return Err(Command::new(&other).args(words).exec()).with_context(|| other.display().to_string());
    }
    let error = Command::new(&program).arg0(NAME).args(image.arguments(words.collect())).exec();
    Err(error).with_context(|| program.display().to_string())
}

/// Commands take precedence, because the image also has programs named `watch`, `top` and `login`.
fn is_other_program(word: &OsStr) -> bool {
    let name = Path::new(word).file_name().unwrap_or_default();
    let path = env::var_os("PATH").unwrap_or_default();
    let exists = Path::new(word).is_file() || env::split_paths(&path).any(|directory| directory.join(word).is_file());
    exists && name != NAME && name != "lictor" && command_line().find_subcommand(word).is_none()
}

/// The image's settings, from the environment.
struct Image {
    data: PathBuf,
    config: PathBuf,
    settings: Option<String>,
    flags: Vec<OsString>,
    user: Option<String>,
    group: Option<String>,
}

impl Image {
    fn new(variable: impl Fn(&str) -> Option<String>) -> Self {
        let directory = |name: &str, otherwise: &str| variable(name).unwrap_or_else(|| otherwise.into()).into();
        let flags = ["CONSUL_BIND", "CONSUL_CLIENT"].into_iter().filter_map(&variable);
        Self {
            data: directory("CONSUL_DATA_DIR", "/consul/data"),
            config: directory("CONSUL_CONFIG_DIR", "/consul/config"),
            settings: variable("CONSUL_LOCAL_CONFIG"),
            flags: flags.flat_map(|text| text.split_whitespace().map(OsString::from).collect::<Vec<_>>()).collect(),
            user: variable("CONSUL_UID"),
            group: variable("CONSUL_GID"),
        }
    }

    /// The arguments of the command: the given ones without a leading program name, and for `agent` those of the image.
    fn arguments(&self, mut given: Vec<OsString>) -> Vec<OsString> {
        if given.first().is_some_and(|word| word == NAME || word == "lictor") {
            given.remove(0);
            return given;
        }
        if given.first().is_some_and(|word| word == "agent") {
            let flag = |name: &str, path: &Path| {
                let mut flag = OsString::from(name);
                flag.push(path);
                flag
            };
            let added = [flag("-data-dir=", &self.data), flag("-config-dir=", &self.config)];
            given.splice(1..1, added.into_iter().chain(self.flags.iter().cloned()));
        }
        given
    }

    fn write_settings(&self) -> anyhow::Result<()> {
        let Some(settings) = &self.settings else { return Ok(()) };
        let file = self.config.join("local.json");
        // The file of an earlier start may have another owner and mode, so it is not reused.
        durable_files::replace(&file, settings)
            .with_context(|| format!("CONSUL_LOCAL_CONFIG: cannot write {}", file.display()))
    }

    /// Changes to the unprivileged user and makes it the owner of both directories.
    fn drop_privileges(&self) -> anyhow::Result<()> {
        let id = |name: &str, text: Option<&str>| match text {
            Some(text) => text.parse::<u32>().with_context(|| format!("{name}: invalid number {text:?}")),
            None => Ok(UNPRIVILEGED_ID),
        };
        let user = id("CONSUL_UID", self.user.as_deref())?;
        let group = id("CONSUL_GID", self.group.as_deref())?;

        for directory in [&self.data, &self.config] {
            if fs::metadata(directory).is_ok_and(|found| found.uid() != user) {
                // Fails on a read-only mount, which can still be used. The agent reports a directory that cannot.
                let _ = chown(directory, Some(user), Some(group));
            }
        }

        lictor_sys::user::change_to(user, group)
            .with_context(|| format!("cannot change to user {user} (set CONSUL_DISABLE_PERM_MGMT=1 to stay root)"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_gets_the_arguments_of_the_image() {
        let variable = |name: &str| match name {
            "CONSUL_BIND" => Some("-bind=10.0.0.1 -advertise=10.0.0.2".to_string()),
            "CONSUL_DATA_DIR" => Some("/d".to_string()),
            _ => None,
        };
        let image = Image::new(variable);
        for (given, expected) in [
            (
                "agent -server -ui",
                "agent -data-dir=/d -config-dir=/consul/config -bind=10.0.0.1 -advertise=10.0.0.2 -server -ui",
            ),
            ("consul agent -dev", "agent -dev"),
            ("lictor members", "members"),
            ("version", "version"),
            ("-v", "-v"),
            ("", ""),
        ] {
            let given = given.split_whitespace().map(OsString::from).collect();
            let expected: Vec<OsString> = expected.split_whitespace().map(OsString::from).collect();
            assert_eq!(image.arguments(given), expected);
        }
    }

    #[test]
    fn local_config_is_written_to_a_private_file() {
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().to_string_lossy().into_owned();
        let image = |config: String| {
            Image::new(move |name| match name {
                "CONSUL_CONFIG_DIR" => Some(config.clone()),
                "CONSUL_LOCAL_CONFIG" => Some("{\"datacenter\": \"west\"}".into()),
                _ => None,
            })
        };
        let file = directory.path().join("local.json");
        lictor_sys::files::create_public(&file).unwrap();
        image(config).write_settings().unwrap();
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o600);
        let kept = fs::read_to_string(file).unwrap();
        assert_eq!(kept, "{\"datacenter\": \"west\"}");
        let error = image("/nowhere".into()).write_settings().unwrap_err().to_string();
        assert!(error.contains("CONSUL_LOCAL_CONFIG: cannot write /nowhere/local.json"), "{error}");
    }
}
