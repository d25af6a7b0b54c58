//! `lictor kv get`: prints one key, the names of keys below a prefix, or all keys below it with their values.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use anyhow::bail;
use clap::Args;
use lictor_api_client::{
    client::Agent,
    history::{self, PAGE_LIMIT, Page, key_path},
    keys::{Entry, from_argument, path},
    permission_advice::explain_empty_list,
    target::{self, HttpFlags},
};
use lictor_terminal::{
    table,
    text::{self, field},
    warning::warn,
};

use super::{entries, required_key};

const EXAMPLES: &str = "\
Examples:
  The value of a key:
    lictor kv get web/limit
  With its indexes and the session that locks it:
    lictor kv get -detailed web/limit
  All keys with a prefix, one per line:
    lictor kv get -recurse web/
  The keys of one level:
    lictor kv get -keys -separator=/ web/
  The value ten minutes ago:
    lictor kv get -at=10m web/limit";

/// Flags of `kv get`.
#[derive(Args, Debug, Default)]
#[command(after_long_help = EXAMPLES)]
pub struct GetFlags {
    /// The key; with -keys or -recurse, a prefix
    #[arg(value_name = "KEY", default_value = "", hide_default_value = true)]
    key: String,
    /// The state at an earlier point: an index, a time in RFC 3339, or a duration such as 10m
    #[arg(long, value_name = "POINT", conflicts_with = "keys")]
    at: Option<String>,
    /// Print values in Base64
    #[arg(long)]
    base64: bool,
    /// Also print the metadata of each key
    #[arg(long)]
    detailed: bool,
    /// Print the keys below the prefix
    #[arg(long)]
    keys: bool,
    /// Print the keys below the prefix with their values
    #[arg(long)]
    recurse: bool,
    /// With -keys, list names only up to the next separator after the prefix
    #[arg(long, value_name = "TEXT", default_value = "/")]
    separator: String,
    #[command(flatten)]
    http: HttpFlags,
}

/// Prints the keys.
///
/// # Errors
/// The key is missing or does not exist, or the request fails.
pub async fn run(flags: GetFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let key = if flags.keys || flags.recurse { &flags.key } else { required_key(&flags.key)? };
    if flags.keys {
        let query = path(from_argument(key)).pair("keys", "").pair("separator", &flags.separator).read(&flags.http);
        let answer = agent.find(query.as_str()).await?;
        let keys: Vec<String> = if answer.found { agent.decode(query.as_str(), &answer.body)? } else { Vec::new() };
        if keys.is_empty() {
            explain_empty_list(&agent);
        }
        keys.iter().try_for_each(|key| writeln!(out, "{}", field(key)))?;
        return Ok(ExitCode::SUCCESS);
    }

    let found = match &flags.at {
        Some(at) => entries_at(&agent, &flags, at).await?,
        None => entries(&agent, key, flags.recurse, &flags.http).await?,
    };

    if !flags.recurse {
        let Some(entry) = found.first() else { bail!("Error! No key exists at: {}", flags.key) };
        if flags.detailed {
            print_detailed(&flags, entry, out)?;
        } else {
            out.write_all(&value(&flags, entry)?)?;
            writeln!(out)?;
        }
        return Ok(ExitCode::SUCCESS);
    }

    if found.is_empty() && flags.at.is_none() {
        explain_empty_list(&agent);
    }
    for (number, entry) in found.iter().enumerate() {
        if flags.detailed {
            print_detailed(&flags, entry, out)?;
            if number + 1 < found.len() {
                writeln!(out)?;
            }
            continue;
        }
        write!(out, "{}:", field(&entry.key))?;
        out.write_all(&text::bytes(&value(&flags, entry)?, field))?;
        writeln!(out)?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn entries_at(agent: &Agent, flags: &GetFlags, at: &str) -> anyhow::Result<Vec<Entry>> {
    let query = key_path("values", &flags.key, flags.recurse).pair("limit", &PAGE_LIMIT.to_string()).read(&flags.http);
    let mut found = Vec::new();
    let mut next = query.clone().pair("at", at);
    loop {
        let page: Page<Entry> = history::page(agent, &next).await?;
        page.omissions().for_each(|message| warn(&message));
        found.extend(page.entries);
        if page.next.is_empty() {
            return Ok(found);
        }
        next = query.clone().pair("at", &page.index.to_string()).pair("after", &page.next);
    }
}

fn value(flags: &GetFlags, entry: &Entry) -> anyhow::Result<Vec<u8>> {
    if flags.base64 { Ok(entry.encoded().into()) } else { entry.value() }
}

fn print_detailed(flags: &GetFlags, entry: &Entry, out: &mut impl Write) -> anyhow::Result<()> {
    let session = entry.session.as_deref().filter(|session| !session.is_empty()).unwrap_or("-");
    let rows: Vec<Vec<String>> = [
        ("CreateIndex", entry.create_index.to_string()),
        ("Flags", entry.flags.to_string()),
        ("Key", entry.key.clone()),
        ("LockIndex", entry.lock_index.to_string()),
        ("ModifyIndex", entry.modify_index.to_string()),
        ("Session", session.into()),
        ("Value", String::from_utf8_lossy_owned(value(flags, entry)?)),
    ]
    .map(|(name, value)| vec![name.into(), value])
    .into();
    write!(out, "{}", table::lines(&rows, "      "))?;
    Ok(())
}
