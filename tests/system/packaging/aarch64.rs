//! The files that `examples/deploy/release.sh` writes for aarch64. Their program runs under qemu-user, which shows
//! neither the speed nor the memory ordering of an Arm processor.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use lictor_tests::{binary, child, cluster::Cluster, command::succeeded, installed, tier, wait};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::notices;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const NAME: &str = concat!("lictor-", env!("CARGO_PKG_VERSION"), "-linux-aarch64");
const EMULATOR: &str = "qemu-aarch64";
/// Time limit for each condition.
const LIMIT: Duration = Duration::from_secs(60);

/// The directory of the release. `None` if `tests/run` lacks the tools to build it.
fn release() -> Option<PathBuf> {
    installed::find(EMULATOR, "qemu-user")?;
    installed::find("aarch64-linux-gnu-gcc", "gcc-aarch64-linux-gnu")?;
    Some(binary::optimized("tmp", "release-aarch64"))
}

fn unpack(archive: &Path) -> TempDir {
    let directory = TempDir::new().unwrap();
    succeeded(child::command("tar").arg("-xf").arg(archive).arg("-C").arg(directory.path()));
    directory
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

#[tier(release)]
#[test]
fn the_program_works_in_a_cluster_with_native_agents() {
    let Some(release) = release() else { return };
    let archive = unpack(&release.join(format!("{NAME}.tar.gz")));
    let emulated = archive.path().join("emulated");
    fs::write(&emulated, format!("#!/bin/sh\nexec {EMULATOR} \"${{0%/*}}/{NAME}/lictor\" \"$@\"\n")).unwrap();
    fs::set_permissions(&emulated, Permissions::from_mode(0o755)).unwrap();

    let mut cluster = Cluster::init_with(&emulated, 1, 1, |agent| agent.of_program(&emulated));
    let native = cluster.files().invite("native").started();
    let sidecar = &cluster.sidecars[0];

    let check = json!({"TCP": native.address(8500).to_string(), "Interval": "1s"});
    let service = json!({"Name": "web", "Port": 8080, "Check": check});
    sidecar.http().put("/v1/agent/service/register", &service).unwrap();
    for agent in [sidecar, &native] {
        wait::until("DNS returns the checked service", LIMIT, || {
            let ports = agent.dns().ports("web.service.consul")?;
            wait::ensure(ports == [8080], || format!("{ports:?}"))
        });
    }

    native.http().put("/v1/kv/answer", &json!(42)).unwrap();
    cluster.kill_servers();
    cluster.servers[0].start();
    let value =
        wait::until("the key is read after a crash", LIMIT, || cluster.sidecars[0].http().json("/v1/kv/answer?raw"));
    assert_eq!(value, json!(42));
}

#[tier(release)]
#[test]
fn archive_package_and_image_have_the_program_and_its_notices() {
    let Some(release) = release() else { return };
    let verified = succeeded(child::command("sha256sum").args(["--check", "SHA256SUMS"]).current_dir(&release));
    assert_eq!(verified.lines().count(), 3, "{verified}");

    let archive = unpack(&release.join(format!("{NAME}.tar.gz")));
    let package = unpack_package(&release.join(format!("lictor_{VERSION}-1_arm64.deb")));
    let image = unpack_image(&release.join(format!("{NAME}.image.tar.gz")));
    let installed_notices = notices::INSTALLED.trim_start_matches('/');

    for (root, program, file) in [
        (archive.path().join(NAME).as_path(), "lictor", "THIRD-PARTY-NOTICES"),
        (package.path(), "usr/bin/lictor", installed_notices),
        (image.path(), "lictor", installed_notices),
    ] {
        let version = succeeded(child::command(EMULATOR).arg(root.join(program)).arg("version"));
        assert!(version.contains(VERSION), "{version}");
        notices::assert_complete(&fs::read_to_string(root.join(file)).unwrap(), "aarch64");
    }

    let busybox = image.path().join("bin/busybox");
    assert_eq!(succeeded(child::command(EMULATOR).arg(busybox).args(["uname", "-m"])), "aarch64");
}

/// Verifies the package's description, and returns its files.
fn unpack_package(package: &Path) -> TempDir {
    let field = |name| succeeded(child::command("dpkg-deb").arg("--field").arg(package).arg(name));
    assert_eq!(field("Architecture"), "arm64");
    assert_eq!(field("Depends"), "ca-certificates, passwd");

    let directory = TempDir::new().unwrap();
    succeeded(child::command("dpkg-deb").arg("--extract").arg(package).arg(directory.path()));
    directory
}

/// Verifies the image's description, and returns its files.
fn unpack_image(archive: &Path) -> TempDir {
    let saved = unpack(archive);
    let manifest = &read_json(&saved.path().join("manifest.json"))[0];
    let blob = |name: &Value| saved.path().join(name.as_str().unwrap());
    assert_eq!(read_json(&blob(&manifest["Config"]))["architecture"], "arm64");
    unpack(&blob(&manifest["Layers"][0]))
}
