//! The audit log: one JSON line for each HTTP request, with the caller, the request and whether it was allowed.
//!
//! ```json
//! {"time":"2026-11-27T14:00:00Z","accessor":"...","address":"10.0.0.7","interface":"http","method":"PUT",
//!  "path":"/v1/kv/a","status":403,"allowed":false}
//! ```
//!
//! `accessor` is the accessor ID of the request's token, or null if the request has no valid token. `address` is that of
//! the connection. `forwarded_for` is present if the request has `X-Forwarded-For`, which any client can set. Secrets are
//! never logged (`redaction`), and neither is the query string, because it may contain one.
//!
//! A writer thread takes the lines from a bounded queue, so a slow disk does not delay requests. If the queue is
//! full, its oldest lines are dropped, counted in `lictor_audit_lost_total` and reported in the log. The file is rotated like the
//! log file (`audit.sink`: `path`, `rotate_bytes`, `rotate_duration`, `rotate_max_files`).

use std::{io::Write, net::IpAddr};

use lictor_base::time::{Time, moment};
use lictor_telemetry::{log_interval::LogInterval, log_queue::LogQueue, metrics::AUDIT_LOST};
use serde::Serialize;
use uuid::Uuid;

/// One request to record.
#[derive(Debug, Serialize)]
pub struct Entry<'a> {
    /// The accessor ID of the request's token, if the token is valid.
    pub accessor: Option<Uuid>,
    /// The address of the connection; `None` on a unix socket.
    pub address: Option<IpAddr>,
    /// The first address in `X-Forwarded-For`. It is not verified.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forwarded_for: Option<IpAddr>,
    /// `http`.
    pub interface: &'static str,
    pub method: &'a str,
    /// The path, without the query string and without secrets.
    pub path: &'a str,
    /// The status of the response.
    pub status: u16,
    /// False if the status is 401 or 403.
    pub allowed: bool,
}

#[derive(Serialize)]
struct Line<'a> {
    time: String,
    #[serde(flatten)]
    entry: Entry<'a>,
}

/// Writes requests to the audit log.
#[derive(Debug)]
pub struct Audit {
    lines: LogQueue,
}

impl Audit {
    /// Starts the writer thread, which writes to `file` until this value is dropped.
    ///
    /// # Errors
    /// The thread cannot be created.
    pub fn start(mut file: impl Write + Send + 'static) -> std::io::Result<Self> {
        let lines = LogQueue::start("audit", move |line| {
            if let Err(error) = file.write_all(line) {
                tracing::error!(%error, "cannot write the audit log");
                AUDIT_LOST.increment();
            }
        })?;
        Ok(Self { lines })
    }

    /// Queues a line for this request. Never blocks.
    pub fn record(&self, entry: Entry<'_>) {
        static REPORTS: LogInterval = LogInterval::seconds(60);

        let line = Line { time: moment(Time::now()), entry };
        let Ok(mut text) = serde_json::to_vec(&line) else { return };
        text.push(b'\n');
        let dropped = self.lines.push(text);
        AUDIT_LOST.increase(dropped);
        if dropped > 0 && REPORTS.is_over() {
            tracing::error!("audit log entries lost: the disk is too slow");
        }
    }

    /// Blocks until the queue is empty, unless the disk is slow.
    pub fn flush(&self) {
        self.lines.flush();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, Sender, channel};

    use serde_json::Value;

    use super::*;

    struct LineSender(Sender<Vec<u8>>);

    impl Write for LineSender {
        fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
            self.0.send(line.to_vec()).unwrap();
            Ok(line.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_request_is_a_line() {
        let (sender, lines): (_, Receiver<Vec<u8>>) = channel();
        let audit = Audit::start(LineSender(sender)).unwrap();
        let accessor = Some(Uuid::from_u128(7));
        let address = Some([10, 0, 0, 7].into());
        let entry = Entry {
            accessor,
            address,
            forwarded_for: None,
            interface: "http",
            method: "GET",
            path: "/a\n",
            status: 403,
            allowed: false,
        };
        audit.record(entry);
        let line = lines.recv().unwrap();
        assert_eq!(line.iter().filter(|byte| **byte == b'\n').count(), 1);
        let row: Value = serde_json::from_slice(&line).unwrap();
        assert_eq!((row["path"].as_str(), row["allowed"].as_bool()), (Some("/a\n"), Some(false)));
        assert_eq!(row["accessor"], "00000000-0000-0000-0000-000000000007");
        assert_eq!(row["time"].as_str().unwrap().len(), "2026-11-27T14:00:00Z".len());
    }
}
