//! The tests that `.ci/run --since-green` selects for a changed file.

use lictor_tests::{child, command::succeeded, source};

#[test]
fn a_changed_file_selects_its_tests() {
    for (file, expected) in [
        ("cli/src/commands/rtt.rs", "package(=lictor)"),
        ("cli/mirror/src/deleted/file.rs", "package(=lictor-mirror)"),
        ("sidecar/Cargo.toml", "package(=lictor-sidecar)"),
        ("proto/levels.txt", "package(=lictor-proto)"),
        ("tests/system/operating/why.rs", "binary(system) & test(/^operating::why::/)"),
        ("tests/system/servers/upgrade/mod.rs", "binary(system) & test(/^servers::upgrade::/)"),
        ("tests/page/edits.py", "test(/page::/)"),
        ("shared/interfaces/ui/page/main.js", "test(/page::/)"),
        ("tests/campaign/schedules/upgrade.schedule", "test(/upgrade.schedule__/)"),
        ("docs/src/a (new) page.md", "test(/docs.src.a..new..page.md__/)"),
        ("docs/src/reference/settings.md", "package(=lictor-config)"),
        ("tests/system/proxy/wire.rs", "binary(system) & test(/^proxy::/)"),
        ("tests/src/former.rs", "binary(system) & test(/^servers::upgrade::/)"),
        ("tests/third-party/patroni.yaml", "binary(system) & test(/^integrations::patroni::/)"),
        ("examples/watch-python/protocol.py", "binary(system) & test(/^interfaces::python_watch::/)"),
        ("LICENSE-MIT", "test(/__quick$/)"),
    ] {
        let mut shell = child::command("sh");
        shell.current_dir(source::root()).args(["-c", r#"echo "$0" | .ci/affected-tests"#, file]);
        let filters = succeeded(&mut shell);
        assert!(filters.lines().any(|filter| filter == expected), "{file}: {filters}");
        assert!(!filters.contains("package(=lictor-tests)"), "{file} selects all system tests");
    }
}
