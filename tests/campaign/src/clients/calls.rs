//! Calls through the service proxy. None hangs, no POST is processed twice, and no half body looks complete.
//!
//! The application runs in this process, which every host reaches. So that instances vanish with their hosts, each agent forwards a port to
//! it, and that port is an instance of `relay`. A call thus passes two agents: one with HTTP, and one with TCP.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, BufRead, BufReader, Read, Write},
    net::{Ipv4Addr, TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

use rand::{RngExt, seq::IndexedRandom};
use serde_json::json;

use super::{Workload, caller::Caller, locked, taken};
use crate::{
    installation::{FORWARDED_PORT, Installation, PROXY_PORT, tokens},
    oracles::{Oracle, Violation},
    timeline::{Span, Timeline, Trouble, now},
};

const PROMISED: Duration = Duration::from_secs(60);
/// Between the halves of a body, so that faults hit open messages.
const PAUSE: Duration = Duration::from_millis(150);
const MAX_OPEN_OF_AGENT: usize = 6;
/// The second half of each body. No other part of a message has it.
const LAST: &str = "$";
const LAST_CHUNK: &str = "\r\n0\r\n\r\n";

pub struct Calls {
    application_port: u16,
    records: Arc<Mutex<Records>>,
}

#[derive(Default)]
struct Records {
    /// The agent of each call that has not ended.
    open: BTreeMap<u64, usize>,
    /// The request lines of the POSTs that the application has got.
    processed: BTreeSet<String>,
    answered: usize,
    late: Vec<(usize, Span)>,
    faults: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Request {
    Get,
    Post,
    AbortedPost,
}

impl Calls {
    pub fn start() -> Self {
        let listener = TcpListener::bind("0.0.0.0:0").unwrap_or_else(|error| panic!("a port for calls: {error}"));
        let application_port = listener.local_addr().map_or(0, |address| address.port());
        let records = Arc::<Mutex<Records>>::default();
        let shared = records.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let records = shared.clone();
                thread::spawn(move || serve(&stream, &records));
            }
        });
        Self { application_port, records }
    }
}

/// Answers the requests of a connection.
fn serve(mut stream: &TcpStream, records: &Mutex<Records>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let head = read_until(&mut reader, "\r\n\r\n")?;
        let line = head.lines().next().unwrap_or_default();
        if line.starts_with("POST") {
            let body = read_until(&mut reader, LAST_CHUNK)?;
            let mut records = locked(records);
            if !body.contains(LAST) {
                records.faults.push(format!("{line} has arrived with half of its body"));
            } else if !records.processed.insert(line.into()) {
                records.faults.push(format!("{line} was processed twice"));
            }
        }

        if line.contains("closes=true") {
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\na")?;
            thread::sleep(PAUSE);
            return stream.write_all(LAST.as_bytes());
        }
        stream.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n")?;
        finish_chunks(stream)?;
    }
}

fn finish_chunks(mut stream: &TcpStream) -> io::Result<()> {
    thread::sleep(PAUSE);
    stream.write_all(format!("1\r\n{LAST}{LAST_CHUNK}").as_bytes())
}

fn read_until(reader: &mut impl BufRead, end: &str) -> io::Result<String> {
    let mut text = String::new();
    while !text.ends_with(end) {
        if reader.read_line(&mut text)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(text)
}

/// Returns all that the proxy sends.
fn call(agent: Ipv4Addr, request: Request, target: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect((agent, PROXY_PORT))?;
    stream.set_read_timeout(Some(PROMISED + PAUSE))?;
    let head = format!("{target} HTTP/1.1\r\nHost: relay.service.consul\r\nConnection: close\r\n");
    let start = match request {
        Request::Get => format!("GET {head}\r\n"),
        Request::Post | Request::AbortedPost => format!("POST {head}Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n"),
    };
    stream.write_all(start.as_bytes())?;

    let mut response = String::new();
    match request {
        Request::Get => {}
        Request::Post => finish_chunks(&stream)?,
        Request::AbortedPost => {
            thread::sleep(PAUSE);
            return Ok(response);
        }
    }
    stream.read_to_string(&mut response)?;
    Ok(response)
}

impl Records {
    fn finish(&mut self, number: u64, span: Span, response: &str) {
        let agent = self.open.remove(&number).unwrap_or_default();
        if span.length() > PROMISED {
            self.late.push((agent, span));
        } else if response.starts_with("HTTP/1.1 200") && response.ends_with(LAST_CHUNK) {
            self.answered += 1;
            if !response.contains(LAST) {
                self.faults.push(format!("call {number} at {span} has got half of a body: {response:?}"));
            }
        }
    }
}

impl Workload for Calls {
    fn write(&self, caller: &mut Caller) {
        let Some(ip) = caller.own_ip() else { return };
        let application = json!({"Name": "application", "Address": ip, "Port": self.application_port});
        for service in [application, json!({"Name": "relay", "Port": FORWARDED_PORT})] {
            caller.send(Some(tokens::WRITER), "PUT", "/v1/agent/service/register", &service.to_string());
        }
    }

    fn read(&self, caller: &mut Caller) {
        let number = caller.unique();
        let mut records = locked(&self.records);
        if records.open.values().filter(|agent| **agent == caller.agent).count() >= MAX_OPEN_OF_AGENT {
            return;
        }
        records.open.insert(number, caller.agent);
        drop(records);

        caller.sent += 1;
        let requests = [Request::Get, Request::Get, Request::Post, Request::Post, Request::AbortedPost];
        let request = requests.choose(&mut caller.random).copied().unwrap_or(Request::Get);
        let target = format!("/{number}?closes={}", caller.random.random_ratio(1, 4));
        let address = caller.address;
        let records = self.records.clone();
        // A call may take long, and must not delay the other workloads.
        thread::spawn(move || {
            let start = now();
            let response = call(address, request, &target).unwrap_or_default();
            locked(&records).finish(number, Span::since(start), &response);
        });
    }

    fn converged(&self, _: &Installation) -> Result<(), Violation> {
        match locked(&self.records).open.len() {
            0 => Ok(()),
            open => Err(Oracle::Calls.violated(format!("{open} calls are still open"))),
        }
    }

    fn judge(&self, _: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let Records { answered, late, faults, .. } = taken(&self.records);
        // A peer that is only slow keeps its connection.
        let has_slow_peer = |span| timeline.during(span).any(|(trouble, _)| matches!(trouble, Trouble::Frozen(_)));
        if let Some((agent, span)) = late.iter().find(|(_, span)| !has_slow_peer(*span)) {
            return Err(Oracle::Calls.violated(format!("a call at {} hung at {span}", timeline.members[*agent].name)));
        }
        faults.first().map_or(Ok(answered), |fault| Err(Oracle::Calls.violated(fault)))
    }
}
