//! The results that the gate keeps, and the tests that it repeats for a changed file.

use std::{fs, os::unix::fs::symlink};

use lictor_tests::{child, command::succeeded, source};
use tempfile::TempDir;

const PRODUCT: &str = "binary(system) - test(/__(programs|release)$|^access::capacity::/)";

fn affected(file: &str, flag: &str) -> String {
    let mut shell = child::command("sh");
    shell.current_dir(source::root()).args(["-c", r#"echo "$1" | "$0" $2"#, ".ci/affected-tests", file, flag]);
    succeeded(&mut shell)
}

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
        ("tests/system/servers/upgrade/mod.rs", "binary(system) & test(/^operating::drains::/)"),
        ("shared/model/registry/src/level.rs", PRODUCT),
        ("shared/model/registry/src/level.rs", "part counts"),
        ("shared/interfaces/dns/src/records.rs", "part fuzz-dns"),
        ("shared/foundation/sys/src/lib.rs", "part windows"),
        ("tests/src/agent.rs", PRODUCT),
        ("Cargo.lock", "all()"),
    ] {
        let filters = affected(file, "");
        assert!(filters.lines().any(|filter| filter == expected), "{file}: {filters}");
        assert!(!filters.contains("package(=lictor-tests)"), "{file} selects all system tests");
    }
}

#[test]
fn a_changed_file_leaves_other_results_alone() {
    for (file, flag, kept) in [
        ("docs/src/guides/nginx.md", "", "part "),
        ("shared/model/registry/src/state/tests/mod.rs", "", PRODUCT),
        ("shared/interfaces/ui/page/main.js", "", PRODUCT),
        ("shared/interfaces/dns/src/records.rs", "", "part windows"),
        ("shared/interfaces/dns/src/records.rs", "", "part fuzz-hcl"),
        ("tests/src/agent.rs", "--direct", PRODUCT),
    ] {
        let filters = affected(file, flag);
        assert!(!filters.contains(kept), "{file}: {filters}");
    }
}

/// A stand-in for `tests/run`, whose tests are three pages. `run TEST...` prints the tests without a result, and lets the named ones pass.
const RUNNER: &str = r#"
    set -euo pipefail
    source "$0"
    results=.git/results
    list() { for page in a b c; do [[ $* != *__release* && $* != *$page.md__* ]] || echo "manual $page"; done; }
    run() {
        records=$(mktemp -d -p .git)
        touch "$records"/{ran,unpassed,skipped}
        list_files >"$records/files"
        update_results
        printf 'manual %s\n' a b c | without_results | tee "$records/ran" | cut -d' ' -f2 | paste -sd' ' | sed 's/.*/[&]/'
        for page in a b c; do [[ $* = *$page* ]] || grep -x "manual $page" "$records/ran" >>"$records/unpassed" || true; done
        [ -z "${SKIP:-}" ] || echo "[docker] $SKIP: it is missing" >"$records/skipped"
        keep_results
    }
    git init --quiet && git add --all && git -c user.name=test -c user.email=test@example.test commit --quiet --message=base
"#;

#[test]
fn a_result_holds_until_a_change_affects_it() {
    for (steps, expected) in [
        ("run a c; run b; run", "[a b c] [b] []"),
        ("run a b c; echo more >>b.md; run; run b; run", "[a b c] [b] [b] []"),
        ("run a b c; rm a.md; touch b.md c.md; run", "[a b c] [a c]"),
        ("SKIP=c run a b c; run", "[a b c] [c]"),
        ("echo more >>a.md; LICTOR_BASE=HEAD run a; run", "[a] []"),
    ] {
        let checkout = TempDir::new().unwrap();
        symlink(source::root().join(".ci"), checkout.path().join(".ci")).unwrap();
        for page in ["a.md", "b.md"] {
            fs::write(checkout.path().join(page), "text").unwrap();
        }

        let mut shell = child::command("bash");
        shell
            .current_dir(&checkout)
            .arg("-c")
            .arg(format!("{RUNNER}{steps}"))
            .arg(source::root().join("tests/results.sh"));
        assert_eq!(succeeded(&mut shell).replace('\n', " "), expected, "{steps}");
    }
}
