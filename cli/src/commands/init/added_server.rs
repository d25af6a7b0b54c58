//! The files for a further server of a datacenter.
//!
//! The server gets the settings of an existing one, with the operator's changes. It has no `bootstrap_expect`, so it never begins a
//! cluster. The other folders get its address, so that servers which have lost their disks find it instead of forming a new cluster.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use lictor_base::hcl;
use lictor_sys::files::is_desktop_metadata;
use regex::Regex;

use super::{
    contents::SERVER_FILE,
    existing::{ExistingDatacenter, list},
    output::Entry,
    servers::{Address, LAN_PORT, join_list, node_name},
};

/// The name of the file with the server's address in the other folders.
pub fn join_file(server: &Address) -> String {
    format!("join-{server}.hcl")
}

/// Creates the server's folder, and the files for the other folders.
pub fn files(existing: &ExistingDatacenter, server: &Address) -> anyhow::Result<Vec<Entry>> {
    ensure!(
        !existing.has_folder(server),
        "-add-server: the folder {server} already exists (start a new host or disk at this address with it, and with \
         -hcl='bootstrap_expect = 0')"
    );
    existing.check_reachable(server)?;

    let template = existing.template();
    let settings = configuration(existing, server).with_context(|| {
        format!("{}: cannot be adapted for another server", template.path.join(SERVER_FILE).display())
    })?;
    let node = node_name(existing.next_number());
    let mut own = existing.authority()?.server_files(&node, server, template.require("datacenter")?)?;
    own.push(Entry::File(SERVER_FILE.into(), settings));

    let mut entries = vec![Entry::Folder(server.to_string(), own)];
    let join = format!(
        "# A server that was added later. With an empty data directory, this server also looks for its cluster there.\n\
         retry_join = [{}]\n",
        join_list([server], LAN_PORT)
    );
    for folder in existing.folders.iter().filter(|folder| !folder.joins.contains(server)) {
        entries.push(Entry::File(format!("{}/{}", folder.address, join_file(server)), join.clone()));
    }
    Ok(entries)
}

/// The operator's files in the first server's folder that the new folder lacks. They may be meant for only that server.
pub fn omitted_files(existing: &ExistingDatacenter, server: &Address, folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let join_files: Vec<String> = existing.addresses().iter().chain([server]).map(join_file).collect();
    let mut files = list(&existing.template().path)?;
    files.retain(|file| {
        let name = file.file_name().unwrap_or_default();
        !folder.join(name).exists()
            && !is_desktop_metadata(name)
            && !join_files.iter().any(|join| name == join.as_str())
    });
    Ok(files)
}

fn configuration(existing: &ExistingDatacenter, server: &Address) -> anyhow::Result<String> {
    let number = existing.next_number();
    let others = existing.addresses();
    let join = join_list(others.iter().filter(|other| *other != server), LAN_PORT);

    let not_inherited = r"(?m)^[ \t]*(bootstrap|bootstrap_expect|node_id|advertise_addr\w*)\s*=.*\n?";
    let text = Regex::new(not_inherited)?.replace_all(&existing.template().text, "");
    let mut text = Regex::new(r"^# Server [^.\n]*")?.replace(&text, format!("# Server {number}")).into_owned();
    for (key, value) in [
        ("node_name", format!("\"{}\"", node_name(number))),
        ("retry_join", format!("[{join}]")),
        ("bind_addr", format!("\"{}\"", server.bind())),
        ("https", format!("\"{}\"", server.bind())),
        ("client_addr", format!("\"{}\"", server.client())),
    ] {
        // The key outside a comment, and then a text or a list of texts.
        let setting = Regex::new(&format!(r#"(?m)^([^#\n]*\b{key}\s*=\s*)("(\\.|[^"\\])*"|\[("[^"]*"|[^\]"])*\])"#))?;
        ensure!(setting.is_match(&text), "it does not set {key} (add it)");
        text = setting.replace_all(&text, format!("${{1}}{value}")).into_owned();
    }
    hcl::parse(&text)?;
    Ok(text)
}
