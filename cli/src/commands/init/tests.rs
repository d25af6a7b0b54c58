//! `init` with the files of an earlier run.

use std::fs;

use clap::Parser;
use lictor_base::hcl;
use serde_json::json;
use tempfile::TempDir;

use super::*;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    flags: InitFlags,
}

/// Runs `init`. In the flags, `~` stands for `home`.
fn init(home: &TempDir, flags: &str) -> Result<(), String> {
    let words =
        ["init"].into_iter().chain(flags.split(' ')).map(|word| word.replace('~', home.path().to_str().unwrap()));
    let line = Line::try_parse_from(words).map_err(|error| error.to_string())?;
    run(&line.flags, &mut io::sink()).map(drop).map_err(|error| format!("{error:#}"))
}

fn edit(file: &Path, old: &str, new: &str) {
    fs::write(file, fs::read_to_string(file).unwrap().replace(old, new)).unwrap();
}

#[test]
fn an_added_server_has_the_operators_settings_and_an_identity_of_its_own() {
    let home = TempDir::new().unwrap();
    init(&home, "--servers=10.0.0.1,2001:db8::2,c.example --out=~").unwrap();
    let template = home.path().join("10.0.0.1/server.hcl");
    edit(&template, "\"1h\"", "\"2h\"");
    edit(&template, "ui_config", "advertise_addr = \"192.0.2.1\"\nui_config");
    let further = template.with_file_name("agentless.json");
    fs::write(&further, "{}").unwrap();
    init(&home, "--add-server=10.0.0.4 --out=~").unwrap();
    fs::remove_dir_all(home.path().join("10.0.0.4")).unwrap();
    let before = ExistingDatacenter::load(home.path()).unwrap();
    init(&home, "--add-server=10.0.0.5 --out=~").unwrap();

    let existing = ExistingDatacenter::load(home.path()).unwrap();
    let added = existing.folders.last().unwrap();
    for (key, expected) in [
        ("node_name", Some("server-5")),
        ("bind_addr", Some("10.0.0.5")),
        ("addresses.https", Some("10.0.0.5")),
        ("backup.interval", Some("2h")),
        ("advertise_addr", None),
    ] {
        assert_eq!(added.get(key), expected, "{key}");
    }
    assert_eq!(added_server::omitted_files(&before, &added.address, &added.path).unwrap(), [further]);
    assert!(!added.text.contains("bootstrap"));
    assert_eq!(existing.folders.iter().map(|folder| folder.joins.len()).collect::<Vec<_>>(), [5, 5, 5, 4]);
}

#[test]
fn files_that_would_not_work_are_not_written() {
    let home = TempDir::new().unwrap();
    let path = |name: &str| home.path().join(name);
    for name in ["one", "keyless", "rotated", "replaced"] {
        init(&home, &format!("--servers=a,b,c --out=~/{name}")).unwrap();
    }
    init(&home, "--servers=d,e,f --datacenter=dc2 --primary=~/one --out=~/two").unwrap();
    fs::remove_file(path("keyless").join(CA_KEY_FILE)).unwrap();
    edit(&path("rotated/b/server.hcl"), "encrypt = \"", "encrypt = \"x");
    fs::copy(path("one/a/ca.pem"), path("replaced/a/ca.pem")).unwrap();

    for (flags, expected) in [
        ("--add-server=a --out=~/one", "already exists"),
        ("--add-server=x,y --out=~/one", "-add-server: invalid address"),
        ("--add-server=127.0.0.2 --out=~/one", "loopback"),
        ("--add-server=x --datacenter=dc2 --out=~/one", "cannot be used with"),
        ("--add-server=x --out=~/new", "cannot be read"),
        ("--add-server=x --out=~/one/a", "has no folder of a server"),
        ("--add-server=x --out=~/keyless", "put it back"),
        ("--add-server=x --out=~/rotated", "differ in encrypt"),
        ("--add-server=x --out=~/replaced", "this CA is not in"),
        ("--add-server=x --mesh --out=~/one", "cannot be used with"),
        ("--servers=x --primary=~/one --out=~/new", "is the name of the primary"),
        ("--servers=a --datacenter=dc3 --primary=~/one --out=~/new", "is a server of dc1"),
        ("--servers=x --datacenter=dc3 --primary=~/two --out=~/new", "give the directory of dc1"),
        ("--servers=x --datacenter=dc3 --primary=~/one --out=~/one", "already exists"),
    ] {
        let error = init(&home, flags).unwrap_err();
        assert!(error.contains(expected), "{flags}: {error}");
    }
    assert!(!path("new").exists() && !path("one/x").exists());
}

#[test]
fn the_mesh_is_on_at_all_servers_or_at_none() {
    let home = TempDir::new().unwrap();
    for flags in [
        "--servers=a,b --mesh --out=~/mesh",
        "--add-server=c --out=~/mesh",
        "--servers=d --datacenter=dc2 --primary=~/mesh --out=~/second",
        "--servers=a --out=~/plain",
        "--add-server=b --out=~/plain",
    ] {
        init(&home, flags).unwrap();
    }

    let mesh = json!([{"enabled": true}, {"ca_config": {"leaf_cert_ttl": "96h"}}]);
    let none = json!([null, null]);
    for (folder, expected) in [
        ("mesh/a", &mesh),
        ("mesh/b", &mesh),
        ("mesh/c", &mesh),
        ("second/d", &mesh),
        ("plain/a", &none),
        ("plain/b", &none),
    ] {
        let text = fs::read_to_string(home.path().join(folder).join("server.hcl")).unwrap();
        let settings = hcl::parse(&text).unwrap();
        assert_eq!(&json!([settings.get("mesh"), settings.get("connect")]), expected, "{folder}");
    }
}

#[test]
fn all_keys_are_on_p256() {
    let home = TempDir::new().unwrap();
    init(&home, "--servers=10.0.0.1 --out=~").unwrap();
    let files = [home.path(), &home.path().join("10.0.0.1")].map(|folder| existing::list(folder).unwrap()).concat();
    let keys = files.iter().filter_map(|file| rcgen::KeyPair::from_pem(&fs::read_to_string(file).ok()?).ok());
    assert_eq!(Vec::from_iter(keys.map(|key| key.algorithm())), [&rcgen::PKCS_ECDSA_P256_SHA256; 2]);
}
