//! The harness of the system tests: real processes of the real binaries on loopback.
//!
//! - [`binary`] finds the binaries, and [`source`] the files of the project;
//! - [`ports`] finds free ports, [`command`] runs a program, [`process`] owns one child,
//!   [`agent`] one `lictor agent`, [`cluster`] several;
//! - [`cluster::init`] has the files that users run, and [`barrier`] waits until agents have settled;
//! - [`mocks`] stand in for other servers, [`installed`] finds programs of the
//!   operating system, and [`debian`] is a container to install packages in;
//! - [`namespaces`] gives every agent its own host with a network that can be cut, if the kernel allows it;
//! - [`hanging_syncs`] and [`dead_disk`] let disks hang;
//! - [`large`] tests with many keys, [`cluster::fleet`] with many hosts, and [`former`] builds the previous release;
//! - [`released`] has the data of each release;
//! - [`abuse`] attacks an agent while a normal client uses it;
//! - [`mirror`] connects two registries with `lictor mirror`;
//! - [`patroni`] runs PostgreSQL servers that elect their leader through an agent, [`lock`] competes for a lock;
//! - [`skips`] is the only way for a test not to run;
//! - [`http`] and [`dns`] are clients, [`wait`] waits for a condition with a deadline, [`stop`] ends threads;
//! - [`conformance`] replays recorded requests and compares the responses; [`bodies`] varies the fields of requests.
//!
//! The harness is blocking code on threads: a test reads from top to bottom, and no async runtime
//! competes with the processes under test. It never sleeps for a fixed time and hopes, never leaves
//! a child process behind, and never links the crates it tests: it uses only Lictor's flags, ports
//! and signals. Failures panic with a message that names the expectation and the process.

#![allow(clippy::print_stderr, reason = "the test runner's terminal is where its findings go")]

pub mod abuse;
pub mod agent;
pub mod barrier;
pub mod binary;
pub mod bodies;
pub mod cluster;
pub mod command;
pub mod conformance;
pub mod containers;
pub mod dead_disk;
pub mod debian;
pub mod dns;
pub mod doctor;
pub mod former;
pub mod former_tests;
pub mod hanging_syncs;
pub mod http;
pub mod installed;
pub mod kubernetes;
pub mod large;
pub mod lock;
pub mod mirror;
pub mod mocks;
pub mod namespaces;
pub mod patroni;
pub mod ports;
pub mod process;
pub mod python;
pub mod released;
pub mod source;
pub mod stop;
pub mod wait;

pub use lictor_test_support::{child, skips, tier};
