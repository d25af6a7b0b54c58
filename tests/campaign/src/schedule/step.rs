//! One step of a schedule, such as `freeze dc1 leader 2500ms`: an action, where it happens, and the pause after it.

use std::{fmt, time::Duration};

use super::{Action, name, parse_name};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    pub action: Action,
    /// From 0.
    pub datacenter: usize,
    pub target: Target,
    pub pause: Duration,
}

/// The agents of a datacenter that a step is about. Numbers start at 0 (in files at 1) and wrap around.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Leader,
    Follower,
    Server(usize),
    Sidecar(usize),
    Servers,
    Agents,
}

impl Step {
    /// A step with the values that a file may omit.
    pub fn of(action: Action) -> Self {
        Self { action, datacenter: 0, target: Target::Leader, pause: Duration::ZERO }
    }

    pub(super) fn parse(words: &[&str]) -> Result<Self, String> {
        match words {
            [action] => Ok(Self::of(parse_name(action)?)),
            [action, datacenter, target, pause] => Ok(Self {
                action: parse_name(action)?,
                datacenter: numbered(datacenter, "dc")
                    .ok_or_else(|| format!("{datacenter:?} is not a datacenter such as dc1"))?,
                target: Target::parse(target)?,
                pause: (pause.strip_suffix("ms").and_then(|number| number.parse::<u32>().ok()))
                    .map(|number| Duration::from_millis(number.into()))
                    .ok_or_else(|| format!("{pause:?} is not a time such as 1500ms"))?,
            }),
            _ => Err(format!("{:?} is not a step such as `kill dc1 leader 1500ms`", words.join(" "))),
        }
    }
}

impl Target {
    fn parse(text: &str) -> Result<Self, String> {
        let named = [Self::Leader, Self::Follower, Self::Servers, Self::Agents];
        (named.into_iter().find(|target| target.to_string() == text))
            .or_else(|| numbered(text, "server-").map(Self::Server))
            .or_else(|| numbered(text, "sidecar-").map(Self::Sidecar))
            .ok_or_else(|| format!("{text:?} is not a target: leader, follower, server-N, sidecar-N, servers, agents"))
    }
}

fn numbered(text: &str, prefix: &str) -> Option<usize> {
    text.strip_prefix(prefix)?.parse::<usize>().ok()?.checked_sub(1)
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&name(&self.action))?;
        if *self == Self::of(self.action) {
            return Ok(());
        }
        write!(f, " dc{} {} {}ms", self.datacenter + 1, self.target, self.pause.as_millis())
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader => f.write_str("leader"),
            Self::Follower => f.write_str("follower"),
            Self::Server(number) => write!(f, "server-{}", number + 1),
            Self::Sidecar(number) => write!(f, "sidecar-{}", number + 1),
            Self::Servers => f.write_str("servers"),
            Self::Agents => f.write_str("agents"),
        }
    }
}
