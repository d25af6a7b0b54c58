//! The unit in `examples/deploy`: systemd accepts every setting and rates its sandbox well.

use std::fs;

use lictor_tests::{binary, child, installed, tier};

/// The maximum exposure level, on systemd's scale to 10. The rest is due to network access.
const MOST_EXPOSURE: f64 = 2.0;

#[tier(programs)]
#[test]
fn systemd_accepts_and_rates_the_unit() {
    let Some(analyzer) = installed::find("systemd-analyze", "systemd") else { return };
    let unit = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/deploy/lictor.service")).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("lictor.service");
    // The binary need not be installed on the test machine.
    let program = binary::path("lictor").display().to_string();
    fs::write(&path, unit.replace("/usr/bin/lictor", &program)).unwrap();
    let analyze = |arguments: &[&str]| child::command(&analyzer).args(arguments).arg(&path).output();
    let verified = analyze(&["verify", "--man=no"]).unwrap();
    let printed = String::from_utf8_lossy(&verified.stderr);
    let about_it: Vec<&str> = printed.lines().filter(|line| line.contains("lictor.service")).collect();
    assert!(verified.status.success() && about_it.is_empty(), "{printed}");
    let security = analyze(&["security", "--offline=true"]).unwrap();
    let printed = String::from_utf8_lossy(&security.stdout);
    let level = printed.lines().find_map(|line| line.split_once("exposure level for lictor.service: "));
    let level = level.and_then(|(_, level)| level.split(' ').next()?.parse::<f64>().ok());
    assert!(level.is_some_and(|level| level <= MOST_EXPOSURE), "{printed}");
}
