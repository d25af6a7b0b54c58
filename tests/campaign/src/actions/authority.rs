//! Replaces the CA of the servers, as `replace-ca.md` says.

use std::{fs, path::Path, thread, time::Duration};

use lictor_tests::command::attempt;

use super::{Outcome, Performed, gather, settle};
use crate::{
    installation::{Installation, Node, datacenter_name, init_files::read, node::write},
    oracles::Violation,
    timeline::now,
};

const CA: &str = "consul-agent-ca.pem";
const CA_KEY: &str = "consul-agent-ca-key.pem";
/// The manual's pause after the first step.
const SPREAD: Duration = Duration::from_secs(10);

pub fn replace(installation: &mut Installation) -> Performed {
    installation.datacenters().try_for_each(|datacenter| settle(installation, datacenter))?;
    // `hosts.md`: a server cannot prove the new CA with a token from a backup.
    if installation.was_rebuilt {
        gather(installation)?;
    }
    let new = installation.directory.join(format!("ca-{}", now().as_millis()));
    fs::create_dir(&new).map_err(|error| format!("{}: {error}", new.display()))?;
    attempt(installation.programs.command().current_dir(&new).args(["tls", "ca", "create", "-days=3650"]))?;

    let authority = read(&new.join(CA))?;
    let both = read(&installation.init_directory(0).join(CA))? + &authority;
    publish(installation, &both)?;
    thread::sleep(SPREAD);

    for at in installation.select(|node| node.is_server) {
        certify(installation, &installation.nodes[at], &new)?;
    }
    publish(installation, &both)?;

    for directory in installation.datacenters().map(|datacenter| installation.init_directory(datacenter)) {
        write(&directory.join(CA), &authority)?;
        write(&directory.join(CA_KEY), read(&new.join(CA_KEY))?)?;
    }
    publish(installation, &authority)?;
    installation.ca_replaced = now();
    Ok(Outcome::Done)
}

fn certify(installation: &Installation, server: &Node, authority: &Path) -> Result<(), String> {
    let datacenter = datacenter_name(server.datacenter);
    let mut create = installation.programs.command();
    create.current_dir(authority).args(["tls", "cert", "create", "-server", "-dc", &datacenter]);
    attempt(create.args(["-node", &server.name, "-additional-ipaddress", &server.address().to_string()]))?;

    let folder = installation.folder(server).unwrap_or_default();
    [".pem", "-key.pem"].iter().try_for_each(|end| {
        let file = authority.join(format!("{datacenter}-server-consul-0{end}"));
        fs::rename(&file, folder.join(format!("server{end}"))).map_err(|error| format!("{}: {error}", file.display()))
    })
}

/// Gives every server these CAs, and reloads it.
fn publish(installation: &mut Installation, authorities: &str) -> Result<(), Violation> {
    for at in installation.select(|node| node.is_server) {
        write(&installation.folder(&installation.nodes[at]).unwrap_or_default().join("ca.pem"), authorities)?;
        installation
            .retry(|installation| Ok(installation.nodes[at].http().require("PUT", "/v1/agent/reload", b"")?))?;
    }
    Ok(())
}
