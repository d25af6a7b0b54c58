//! dnsperf: repeats one query with a hundred in flight.

use std::{fs, io, net::UdpSocket, path::Path, time::Duration};

use super::{command, output};

/// Queries in flight, and the sockets that send them.
const OUTSTANDING: usize = 100;
const CLIENTS: usize = 4;
/// The EDNS payload size that queries offer.
const PAYLOAD_BYTES: u16 = 1232;
/// Timeout for a single response.
const RESPONSE_LIMIT: Duration = Duration::from_secs(5);
/// The measurement is invalid if a larger share of queries gets no response.
const MAX_LOST_SHARE: f64 = 0.01;

/// A query to repeat.
#[derive(Clone, Copy, Debug)]
pub struct Question<'a> {
    /// The name, without a trailing dot.
    pub name: &'a str,
    /// `A` or `SRV`.
    pub kind: &'a str,
    /// Whether to offer EDNS with 1232 bytes. Otherwise responses are limited to 512 bytes.
    pub has_edns: bool,
}

impl Question<'_> {
    /// The message (RFC 1035 section 4.1, RFC 6891 section 6.1.2), with the length prefix of DNS over TCP. dnsperf's
    /// own EDNS queries offer 4096 bytes, which hardly any resolver does.
    fn encode(self) -> Vec<u8> {
        let additional = u8::from(self.has_edns);
        let kind = if self.kind == "SRV" { 33 } else { 1 };
        // dnsperf sets the ID. Recursion is requested, as by resolver clients.
        let mut message = vec![0, 0, 1, 0, 0, 1, 0, 0, 0, 0, 0, additional];
        for label in self.name.split('.') {
            message.push(label.len() as u8);
            message.extend_from_slice(label.as_bytes());
        }
        message.extend_from_slice(&[0, 0, kind, 0, 1]);
        if self.has_edns {
            message.extend_from_slice(&[0, 0, 41]);
            message.extend_from_slice(&PAYLOAD_BYTES.to_be_bytes());
            message.extend_from_slice(&[0; 6]);
        }
        let mut framed = (message.len() as u16).to_be_bytes().to_vec();
        framed.append(&mut message);
        framed
    }
}

/// The length of a response from the server at this port of loopback, in bytes.
///
/// # Errors
/// No response in time.
pub fn response_bytes(port: u16, question: Question<'_>) -> io::Result<usize> {
    let socket = UdpSocket::bind(("127.0.0.1", 0))?;
    socket.set_read_timeout(Some(RESPONSE_LIMIT))?;
    socket.send_to(&question.encode()[size_of::<u16>()..], ("127.0.0.1", port))?;
    socket.recv(&mut [0; PAYLOAD_BYTES as usize])
}

/// The number of responses from the server at this port of loopback within `seconds`.
///
/// # Panics
/// Responses are lost or invalid.
pub fn answers(port: u16, question: Question<'_>, seconds: u64, directory: &Path) -> f64 {
    answers_by("udp", port, question, seconds, directory)
}

/// The same over `protocol`: `udp`, `tcp`, or `dot` for TLS.
///
/// # Panics
/// Responses are lost or invalid.
pub fn answers_by(protocol: &str, port: u16, question: Question<'_>, seconds: u64, directory: &Path) -> f64 {
    let file = directory.join("questions");
    let written = fs::write(&file, question.encode());
    written.unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    let mut dnsperf = command("dnsperf");
    dnsperf.args(["-B", "-s", "127.0.0.1", "-t", "2", "-T", "1", "-d"]).arg(&file);
    for (option, value) in [
        ("-m", protocol.to_owned()),
        ("-p", port.to_string()),
        ("-l", seconds.to_string()),
        ("-q", OUTSTANDING.to_string()),
        ("-c", CLIENTS.to_string()),
    ] {
        dnsperf.arg(option).arg(value);
    }
    let text = output(&mut dnsperf);
    let sent = count(&text, "Queries sent:");
    let completed = count(&text, "Queries completed:");
    let good = text.lines().any(|line| line.trim().starts_with("Response codes:") && line.contains("NOERROR"));
    assert!(good && completed >= sent * (1.0 - MAX_LOST_SHARE), "{question:?}: not answered: {text}");
    completed
}

fn count(text: &str, label: &str) -> f64 {
    let found = text.lines().find_map(|line| line.trim().strip_prefix(label)?.split_whitespace().next()?.parse().ok());
    found.unwrap_or_else(|| panic!("dnsperf did not say {label:?}: {text}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions() {
        let question = Question { name: "a.b", kind: "SRV", has_edns: false };
        let plain = b"\x00\x15\0\0\x01\0\0\x01\0\0\0\0\0\0\x01a\x01b\0\0\x21\0\x01";
        assert_eq!(question.encode(), plain);
        let with_edns = Question { kind: "A", has_edns: true, ..question };
        let expected = b"\x00\x20\0\0\x01\0\0\x01\0\0\0\0\0\x01\x01a\x01b\0\0\x01\0\x01\0\0\x29\x04\xd0\0\0\0\0\0\0";
        assert_eq!(with_edns.encode(), expected);
    }
}
