//! Whatever ends an owner ends its children: the job of `lock`, the handler of `watch`, and the checks and handlers of an agent.

use std::{fs, os::unix::process::CommandExt, path::Path, time::Duration};

use lictor_tests::{agent::Agent, binary, child, process::Process, tier, wait};
use rustix::process::Signal;
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(20);

/// A line for a shell, whose own child writes its ID to a file and then waits.
fn job(file: &Path) -> String {
    format!("sh -c 'echo $$ >{}; exec sleep 120'; true", file.display())
}

fn started_job(file: &Path) -> u32 {
    wait::until("the job runs", LIMIT, || fs::read_to_string(file).unwrap_or_default().trim().parse())
}

fn has_ended(pid: u32) -> Result<(), String> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    wait::ensure(stat.is_empty() || stat.contains(") Z "), || stat)
}

/// Starts a command without a terminal. `disposition` is an option of `env`.
fn start(agent: &Agent, disposition: &str, arguments: &[&str]) -> Process {
    let mut command = child::command("setsid");
    command.args(["env", disposition]).arg(binary::path("lictor")).args(arguments);
    command.env("CONSUL_HTTP_ADDR", agent.address(agent.ports.http).to_string());
    Process::start("command", agent.directory(), &mut command)
}

#[test]
fn no_job_outlives_its_command() {
    let agent = Agent::dev("node").started();
    for signal in [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::KILL] {
        let commands: [&[&str]; 3] = [&["lock"], &["lock", "-pass-stdin"], &["watch", "-type=nodes"]];
        for (number, words) in commands.into_iter().enumerate() {
            let name = format!("job-{}-{number}", signal.as_raw());
            let file = agent.directory().join(&name);
            let prefix = if words[0] == "lock" { vec![name.as_str()] } else { Vec::new() };
            let mut command = start(&agent, "--default-signal", &[words, &prefix, &[&job(&file)]].concat());
            let pid = started_job(&file);

            command.signal(signal);
            let is_orderly = ![Signal::USR1, Signal::KILL].contains(&signal);
            assert_eq!(command.wait(LIMIT).success(), is_orderly, "{words:?} {signal:?}: {}", command.log());
            wait::until(&format!("the job of {words:?} ends after {signal:?}"), LIMIT, || has_ended(pid));
        }
    }
}

#[test]
fn under_nohup_both_go_on() {
    let agent = Agent::dev("node").started();
    let file = agent.directory().join("job");
    let mut command = start(&agent, "--ignore-signal=HUP", &["lock", "deploy", &job(&file)]);
    let pid = started_job(&file);

    command.signal(Signal::HUP);
    child::signal(pid, "HUP");
    wait::hold("both run", Duration::from_secs(2), || {
        wait::ensure(command.exit_status().is_none() && has_ended(pid).is_err(), || command.log())
    });
}

#[test]
fn a_suspension_does_not_cost_the_lock() {
    let agent = Agent::dev("node").started();
    let file = agent.directory().join("job");
    // The kernel would discard the signal in a session of its own.
    let mut command = child::command(binary::path("lictor"));
    command.args(["lock", "deploy", &job(&file)]).env("CONSUL_HTTP_ADDR", agent.address(agent.ports.http).to_string());
    let mut command = Process::start("command", agent.directory(), command.process_group(0));
    started_job(&file);

    command.signal(Signal::TSTP);
    wait::hold("it runs", Duration::from_secs(1), || {
        let stat = fs::read_to_string(format!("/proc/{}/stat", command.id())).unwrap();
        wait::ensure(!stat.contains(") T "), || stat)
    });
}

#[test]
fn descendants_have_time_to_end_also_in_a_terminal() {
    let agent = Agent::dev("node").started();
    let [script, owner, running, cleaned] =
        ["job.sh", "owner", "running", "cleaned"].map(|name| agent.directory().join(name));
    let clean_up = format!("trap 'sleep 1; echo 1 >{}; exit' TERM", cleaned.display());
    fs::write(&script, format!("{clean_up}\nsleep 120 &\necho $! >{}\nwait", running.display())).unwrap();

    for flags in ["", "-pass-stdin"] {
        let lock = format!("{} lock {flags} deploy 'sh {}; true'", binary::path("lictor").display(), script.display());
        // The shell outlasts the command, because the end of the terminal would end the job, too.
        let line = format!("{lock} & echo $! >{}; wait; sleep 120", owner.display());
        let mut terminal = child::command("script");
        terminal.args(["-qc", &line, "/dev/null"]).env("CONSUL_HTTP_ADDR", agent.address(agent.ports.http).to_string());
        let _terminal = Process::start("terminal", agent.directory(), &mut terminal);
        let [command, grandchild] = [&owner, &running].map(|file| started_job(file));

        child::signal(command, "TERM");
        wait::until("the command ends", LIMIT, || has_ended(command));
        assert_eq!(has_ended(grandchild), Ok(()), "{flags}");
        for file in [&owner, &running, &cleaned] {
            fs::remove_file(file).unwrap();
        }
    }
}

#[test]
fn what_a_finished_job_has_left_behind_stays() {
    let agent = Agent::dev("node").started();
    let file = agent.directory().join("job");
    let mut command = start(&agent, "--default-signal", &["lock", "deploy", &format!("({}) &", job(&file))]);
    assert!(command.wait(LIMIT).success());
    let pid = started_job(&file);
    wait::hold("it runs", Duration::from_secs(1), || wait::ensure(has_ended(pid).is_err(), String::new));
    child::signal(pid, "KILL");
}

#[tier(quick)]
#[test]
fn no_check_or_handler_outlives_a_killed_agent() {
    let agent = Agent::dev("node").with_config_directory();
    let files = ["check", "handler"].map(|name| agent.directory().join(name));
    let settings = json!({
        "enable_local_script_checks": true,
        "check": {"name": "slow", "args": ["sh", "-c", job(&files[0])], "interval": "1s", "timeout": "2m"},
        "watches": [{"type": "nodes", "args": ["sh", "-c", job(&files[1])]}],
    });
    agent.write_file("children.json", &settings.to_string());
    let mut agent = agent.started();
    let pids = files.map(|file| started_job(&file));

    agent.kill();
    for pid in pids {
        wait::until("the child ends", LIMIT, || has_ended(pid));
    }
}
