//! The commands, with a file or a folder for each. It has the flags, the examples and `run`.

pub mod acl;
pub mod agent;
pub mod bootstrap;
pub mod catalog;
pub mod completion;
pub mod config;
pub mod connect;
pub mod debug;
pub mod doctor;
mod documents;
pub mod drain;
pub mod event;
mod flush_dns;
mod force;
pub mod forward;
pub mod history;
pub mod hosts;
pub mod info;
pub mod init;
pub mod intention;
pub mod invite;
pub mod keyring;
pub mod kv;
pub mod lock;
pub mod maint;
pub mod man;
pub mod members;
pub mod membership;
mod mesh;
pub mod monitor;
pub mod operator;
pub mod ready;
pub mod rtt;
pub mod services;
pub mod snapshot;
pub mod status;
pub mod tls;
pub mod troubleshoot;
pub mod usage;
pub mod validate;
pub mod version;
pub mod watch;
pub mod why;

use std::{io, process::ExitCode};

use crate::arguments::Command;

/// Runs a command, and returns its exit code.
pub async fn run(command: Command) -> anyhow::Result<ExitCode> {
    let out = &mut io::stdout();
    match command {
        Command::Acl(command) => acl::run(*command, out).await,
        Command::Agent(flags) => agent::run(*flags).await,
        Command::Catalog(command) => catalog::run(command, out).await,
        Command::Completion(flags) => completion::run(&flags, out),
        Command::Config(command) => config::run(*command, out).await,
        Command::Connect(command) => connect::run(*command, out).await,
        Command::Consumers(flags) => usage::consumers::run(flags, out).await,
        Command::Debug(flags) => debug::run(*flags, out).await,
        Command::Doctor(flags) => doctor::run(flags, out).await,
        Command::Drain(flags) => drain::drain(flags, out).await,
        Command::Envoy(command) => bootstrap::envoy(&command, out),
        Command::Event(flags) => event::run(flags, out).await,
        Command::ForceLeave(flags) => membership::force_leave(flags).await,
        Command::Grpc(command) => bootstrap::grpc(&command, out),
        Command::History(flags) => history::run(flags, out).await,
        Command::Hosts(command) => hosts::run(command, out).await,
        Command::Info(flags) => info::run(flags, out).await,
        Command::Init(flags) => init::run(&flags, out),
        Command::Intention(command) => intention::run(*command, out).await,
        Command::Invite(flags) => invite::run(flags, out).await,
        Command::Join(flags) => membership::join(flags, out).await,
        Command::Keygen => keyring::generate(out),
        Command::Keyring(flags) => keyring::run(flags, out).await,
        Command::Kv(command) => kv::run(command, out).await,
        Command::Leave(flags) => membership::leave(flags, out).await,
        Command::Lock(flags) => lock::run(*flags).await,
        Command::Login(flags) => acl::login(*flags).await,
        Command::Logout(flags) => acl::logout(&flags).await,
        Command::Maint(flags) => maint::run(flags, out).await,
        Command::Man(flags) => man::run(&flags, out),
        Command::Members(flags) => members::run(flags, out).await,
        Command::Kubernetes(command) => lictor_kubernetes::run(command, out).await,
        Command::Mirror(command) => lictor_mirror::run(*command, out).await,
        Command::Monitor(flags) => monitor::run(flags, out).await,
        Command::Operator(command) => operator::run(command, out).await,
        Command::Reload(flags) => membership::reload(flags, out).await,
        Command::FlushDns(flags) => flush_dns::run(flags, out).await,
        Command::Forward(flags) => forward::run(flags, out).await,
        Command::Ready(flags) => ready::run(flags, out).await,
        Command::Rtt(flags) => rtt::run(flags, out).await,
        Command::Services(command) => services::run(command, out).await,
        Command::Snapshot(command) => snapshot::run(command, out).await,
        Command::Status(flags) => status::run(flags, out).await,
        Command::Tls(command) => tls::run(command, out),
        Command::Top(flags) => usage::top::run(flags, out).await,
        Command::Troubleshoot(command) => troubleshoot::run(command, out).await,
        Command::Undrain(flags) => drain::undrain(flags, out).await,
        Command::Validate(flags) => validate::run(flags, out, &mut io::stderr()),
        Command::Version(flags) => version::run(&flags, out),
        Command::Watch(flags) => watch::run(*flags, out).await,
        Command::Why(flags) => why::run(flags, out).await,
        Command::Demo(options) => lictor_demo::run(options).await,
        Command::Hello(options) => hello::run(options).await.map(|()| ExitCode::SUCCESS),
    }
}
