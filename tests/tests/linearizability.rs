//! Keys are linearizable while servers are killed, paused, cut off or lose their connections. A longer campaign:
//! `cargo run --release -p lictor-tests --bin linearizability -- --seconds 60`.

use std::{env, time::Duration};

use lictor_tests::{
    linear::campaign,
    namespaces::{Entered, Network, enter_test},
};

/// Duration of the fault injection.
const DURATION: Duration = Duration::from_secs(15);
/// Fewer operations would prove little.
const LEAST_OPERATIONS: usize = 100;

#[test]
fn keys_are_linearizable_whatever_fails() {
    let network = match enter_test(module_path!(), "keys_are_linearizable_whatever_fails") {
        Entered::Inside => Some(Network::of(5)),
        Entered::Ran(status) => {
            assert!(status.success(), "inside namespaces: {status}");
            return;
        }
        Entered::Impossible(reason) => {
            eprintln!("nothing is cut off: {reason}");
            None
        }
    };
    let seed = rand::random();
    eprintln!("seed {seed}");
    let report = campaign::run(seed, DURATION, network.as_ref(), &env::temp_dir());
    eprintln!("{report}");
    assert!(report.violations.is_empty(), "seed {seed}: {report}");
    assert!(report.counts.iter().sum::<usize>() >= LEAST_OPERATIONS, "seed {seed}: too little was done");
}
