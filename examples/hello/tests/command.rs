//! The `hello` command: its output, signals and exit codes.

#![allow(clippy::unwrap_used, reason = "clippy does not take the functions that tests call for tests")]

use std::{
    process::{ExitStatus, Stdio},
    time::Duration,
};

use lictor_test_support::child;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    process::{Child, Command},
    time::timeout,
};

const LIMIT: Duration = Duration::from_secs(20);

fn command(arguments: &[&str]) -> Child {
    Command::from(child::command(env!("CARGO_BIN_EXE_hello")))
        .args(arguments)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

async fn signal(child: &mut Child, name: &str) -> ExitStatus {
    child::signal(child.id().unwrap(), name);
    timeout(LIMIT, child.wait()).await.unwrap().unwrap()
}

#[tokio::test]
async fn the_command_prints_its_address_and_ends_cleanly_on_a_signal() {
    for name in ["INT", "TERM"] {
        let mut child = command(&["--name", "two"]);
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let address = timeout(LIMIT, lines.next_line()).await.unwrap().unwrap().unwrap();
        let mut stream = BufReader::new(TcpStream::connect(address).await.unwrap());
        stream.write_all(b"x\n").await.unwrap();
        assert_eq!(timeout(LIMIT, stream.lines().next_line()).await.unwrap().unwrap().unwrap(), "hello from two: x");
        assert_eq!(signal(&mut child, name).await.code(), Some(0), "{name}");
        assert_eq!(lines.next_line().await.unwrap(), None);
    }
}

#[tokio::test]
async fn a_port_in_use_and_a_bad_flag_are_named_with_exit_code_1() {
    let taken = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = taken.local_addr().unwrap().to_string();
    for (arguments, needle) in [(["--listen", &address], address.as_str()), (["--listen", "nowhere"], "nowhere")] {
        let output = timeout(LIMIT, command(&arguments).wait_with_output()).await.unwrap().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{text}");
        assert!(text.lines().next().unwrap().contains(needle), "{text}");
        assert!(output.stdout.is_empty());
    }
}
