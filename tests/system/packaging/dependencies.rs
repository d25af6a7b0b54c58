//! Checks the dependencies between the crates, and the licences and sources of external crates.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
};

use lictor_tests::{binary, tier};
use serde_json::{Value, json};

fn cargo(arguments: &[&str]) -> String {
    let mut cargo = binary::cargo();
    let output = cargo.current_dir(env!("CARGO_MANIFEST_DIR")).args(arguments).output().unwrap();
    assert!(output.status.success(), "cargo {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// The names of all crates that are linked into `package` or run during its build, including itself.
fn tree(package: &str) -> BTreeSet<String> {
    let text =
        cargo(&["tree", "--locked", "--package", package, "--edges=normal,build", "--prefix=none", "--format={p}"]);
    let names: BTreeSet<String> = text.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect();
    assert!(names.contains(package), "{names:?}");
    names
}

/// The layers, by the folders of their crates: a crate and its tests may use those of its own layer and of earlier ones.
const LAYERS: [&[&str]; 11] = [
    &["tests/features", "tests/linear", "tests/support", "tests/tier"],
    &["shared/foundation/*", "examples/hello"],
    &["shared/model/*"],
    &["shared/cluster/*"],
    &["shared/reads", "proto", "shared/archive"],
    &["shared/host/*"],
    &["shared/interfaces/*"],
    &["shared/node", "proto/client", "examples/hello-client"],
    &["server", "sidecar"],
    &["cli", "cli/*"],
    &["tests", "tests/bench", "tests/campaign", "tests/fuzz/subjects"],
];
/// The most links in a chain of this workspace's crates that a program is built from. They compile one after the other.
const LONGEST_CHAIN: usize = 9;

#[tier(quick)]
#[test]
fn crates_that_are_never_linked() {
    for (package, unwanted) in [
        ("lictor", vec!["lictor-features", "lictor-test-support"]),
        (
            "lictor-sidecar",
            vec!["openraft", "redb", "object_store", "lictor-server", "opentelemetry", "pprof", "backtrace"],
        ),
        ("lictor-server", vec!["lictor-sidecar", "lictor-linear", "lictor-test-support", "turmoil"]),
        ("lictor-proto", vec!["openraft", "redb"]),
        ("lictor-client", vec!["lictor-base", "lictor-registry", "lictor-grpc", "openraft"]),
        ("lictor-http", vec!["lictor-dns", "lictor-grpc", "lictor-ui", "lictor-proto"]),
        ("lictor-dns", vec!["lictor-http", "lictor-grpc", "lictor-ui", "lictor-proto"]),
        ("lictor-grpc", vec!["lictor-http", "lictor-dns", "lictor-ui"]),
        ("lictor-proxy", vec!["lictor-http", "lictor-dns", "lictor-grpc", "lictor-ui", "lictor-proto"]),
        ("lictor-ui", vec!["lictor-base"]),
        ("lictor-node", vec!["openraft", "pprof"]),
        ("lictor-registry", vec!["tracing", "rand", "hyper"]),
        ("hello", vec!["lictor-base"]),
        ("hello-client", vec!["lictor-base"]),
    ] {
        let tree = tree(package);
        for name in unwanted {
            assert!(
                !tree.contains(name),
                "{package} must not depend on {name}: see `cargo tree -p {package} -i {name}`"
            );
        }
    }
}

/// The crates of this workspace, by name.
fn workspace() -> BTreeMap<String, Value> {
    let metadata: Value =
        serde_json::from_str(&cargo(&["metadata", "--locked", "--no-deps", "--format-version=1"])).unwrap();
    let root = metadata["workspace_root"].as_str().unwrap();
    let named = |package: &Value| {
        let folder = package["manifest_path"].as_str().unwrap()[root.len() + 1..].trim_end_matches("/Cargo.toml");
        (
            package["name"].as_str().unwrap().to_owned(),
            json!({"folder": folder, "dependencies": package["dependencies"]}),
        )
    };
    metadata["packages"].as_array().unwrap().iter().map(named).collect()
}

#[tier(quick)]
#[test]
fn crates_depend_on_lower_layers_only() {
    let workspace = workspace();
    let layer = |name: &str| {
        let folder = workspace.get(name)?["folder"].as_str()?;
        let matches =
            |pattern: &&str| pattern.strip_suffix('*').map_or(*pattern == folder, |above| folder.starts_with(above));
        Some(
            LAYERS
                .iter()
                .position(|layer| layer.iter().any(matches))
                .unwrap_or_else(|| panic!("{folder} is in no layer")),
        )
    };
    for (name, package) in &workspace {
        for dependency in package["dependencies"].as_array().unwrap().iter().filter_map(|row| row["name"].as_str()) {
            assert!(layer(dependency) <= layer(name), "{name} must not depend on {dependency}");
        }
    }
}

#[tier(quick)]
#[test]
fn no_chain_of_crates_is_too_long() {
    fn chain(workspace: &BTreeMap<String, Value>, name: &str) -> Vec<String> {
        let linked = workspace[name]["dependencies"].as_array().unwrap().iter().filter(|row| row["kind"].is_null());
        let own = linked.filter_map(|row| row["name"].as_str()).filter(|name| workspace.contains_key(*name));
        let mut longest = own.map(|name| chain(workspace, name)).max_by_key(Vec::len).unwrap_or_default();
        longest.push(name.to_owned());
        longest
    }
    let longest = chain(&workspace(), "lictor");
    assert!(longest.len() - 1 <= LONGEST_CHAIN, "{longest:?}");
}

/// The crates that Cargo compiles for these arguments, each with its features.
fn compiled(arguments: &[&str]) -> BTreeSet<String> {
    // Without a target, the tree merges a macro's dependency with the program's, and omits the dependencies of one.
    let target = format!("--target={}-unknown-linux-gnu", std::env::consts::ARCH);
    let tree = ["tree", "--locked", "--manifest-path=../Cargo.toml", &target, "--prefix=none"];
    let text = cargo(&[&tree[..], &["--format={p} {f}"], arguments].concat());
    text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn the_demo_and_the_tests_of_each_crate_share_the_build_of_the_workspace() {
    let all = compiled(&["--workspace"]);
    let tests = workspace().into_keys().map(|name| format!("--package={name}"));
    for selection in tests.chain(["--edges=no-dev".into()]) {
        let again = &compiled(&[&selection]) - &all;
        assert!(
            again.is_empty(),
            "`cargo tree {selection}` has fewer features than the workspace: {again:#?}\n\
             The crate needs `lictor-features` in its dev-dependencies. Add missing features to \
             tests/features/Cargo.toml, or to these dev-dependencies if they belong to a crate of Lictor."
        );
    }
}

#[tier(quick)]
#[test]
fn one_library_has_all_cryptography() {
    let linked = tree("lictor");
    assert!(linked.contains("aws-lc-rs"));
    for other in ["ring", "openssl-sys", "hmac", "aes-gcm", "rsa", "p256"] {
        assert!(!linked.contains(other), "use aws-lc-rs alone: see `cargo tree -p lictor -i {other}`");
    }
}

/// Whether a licence expression (SPDX; a slash is the old form of OR) permits a choice of only allowed licences.
fn is_allowed(expression: &str, allowed: &BTreeSet<&str>) -> bool {
    let mut depth = 0_i32;
    let mut parts = vec![Vec::new()];
    let mut part = Vec::new();
    let spaced = expression.replace('/', " OR ").replace('(', " ( ").replace(')', " ) ");
    // The alternatives at the outermost level, each a list of terms that must all be allowed.
    for word in spaced.split_whitespace() {
        depth += i32::from(word == "(") - i32::from(word == ")");
        match word {
            "OR" if depth == 0 => {
                parts.last_mut().unwrap().push(part.join(" "));
                part.clear();
                parts.push(Vec::new());
            }
            "AND" if depth == 0 => {
                parts.last_mut().unwrap().push(part.join(" "));
                part.clear();
            }
            word => part.push(word),
        }
    }
    parts.last_mut().unwrap().push(part.join(" "));
    let holds = |term: &String| {
        let inner = term.strip_prefix("( ").and_then(|rest| rest.strip_suffix(" )"));
        inner.map_or_else(|| allowed.contains(term.trim_end_matches('+')), |inner| is_allowed(inner, allowed))
    };
    parts.iter().any(|alternative| alternative.iter().all(holds))
}

#[tier(quick)]
#[test]
fn licences_and_sources_are_those_of_deny_toml() {
    let deny = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../.ci/deny.toml")).unwrap();
    let (_, list) = deny.split_once("allow = [").unwrap();
    let (list, _) = list.split_once(']').unwrap();
    let allowed: BTreeSet<&str> = list.split('"').skip(1).step_by(2).collect();
    assert!(allowed.contains("MIT") && allowed.contains("Apache-2.0"), "{allowed:?}");
    for (expression, expected) in [
        ("MIT", true),
        ("GPL-3.0", false),
        ("GPL-3.0 OR MIT", true),
        ("GPL-3.0/MIT", true),
        ("MIT AND GPL-3.0", false),
        ("(MIT OR GPL-3.0) AND ISC", true),
        ("(MIT AND GPL-3.0) OR (GPL-2.0 AND ISC)", false),
        ("Apache-2.0 WITH LLVM-exception OR GPL-3.0", true),
    ] {
        assert_eq!(is_allowed(expression, &allowed), expected, "{expression}");
    }
    // Limited to this platform's dependencies, which are available offline.
    let metadata = cargo(&["metadata", "--locked", "--format-version=1", "--filter-platform=x86_64-unknown-linux-gnu"]);
    let metadata: Value = serde_json::from_str(&metadata).unwrap();
    let packages = metadata["packages"].as_array().unwrap();
    assert!(packages.len() > 100, "{}", packages.len());
    for package in packages {
        let name = &package["name"];
        let licence = package["license"].as_str().unwrap_or_default();
        assert!(is_allowed(licence, &allowed), "{name}: its licence {licence:?} is not in deny.toml");
        assert!(!deny.contains(&format!("{{ name = {name},")), "{name} is banned in deny.toml");
        let source = package["source"].as_str();
        let is_known = source.is_none_or(|source| source == "registry+https://github.com/rust-lang/crates.io-index");
        assert!(is_known, "{name} is from {source:?}, not from crates.io");
    }
}
