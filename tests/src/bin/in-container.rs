//! The only program in the images of the tests with Docker. It is linked statically, and uses only the standard library.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "checks record its output")]

use std::{
    env, fs,
    io::{self, Read, Write},
    net::TcpListener,
    process::{Command, ExitCode},
    thread,
    time::Duration,
};

fn main() -> io::Result<ExitCode> {
    match env::args().nth(1).unwrap_or_default().as_str() {
        "wait" => thread::sleep(Duration::from_secs(600)),
        "child" => {
            // The child keeps the output open.
            Command::new("/program").arg("wait").spawn()?;
            println!("a child waits");
        }
        "much" => print!("{}the end", "many words\n".repeat(20_000)),
        "serve" => {
            for mut stream in TcpListener::bind("0.0.0.0:80")?.incoming().flatten() {
                let _ = stream.read(&mut [0; 4096]);
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
            }
        }
        "health" => return Ok(u8::from(!fs::exists("/healthy")?).into()),
        "heal" => fs::write("/healthy", "")?,
        code => {
            println!("out {code}");
            eprintln!("err {code}");
            return code.parse::<u8>().map(ExitCode::from).map_err(io::Error::other);
        }
    }
    Ok(ExitCode::SUCCESS)
}
