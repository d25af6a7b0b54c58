//! A tiny web server that stands in for a service. It returns a configurable status for `/health`, and 200 for all
//! other paths, always with the same body, which a test can replace. A test can stop it at any time.

use std::{
    io::{Read, Write},
    net::{Ipv4Addr, TcpStream},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU16, Ordering},
    },
    thread,
    time::Duration,
};

use crate::ports;

/// Longest time that a client may block the server with an incomplete request.
const REQUEST_LIMIT: Duration = Duration::from_secs(5);

/// The server. Dropping it closes its port.
#[derive(Debug)]
pub struct Web {
    /// Its port on 127.0.0.1.
    pub port: u16,
    health: Arc<AtomicU16>,
    body: Arc<Mutex<String>>,
    ended: Arc<AtomicBool>,
}

impl Web {
    /// Starts a healthy server that responds with `body`.
    ///
    /// # Panics
    /// No port can be bound.
    pub fn start(body: &str) -> Self {
        let (port, listener, _) = ports::bound();
        let health = Arc::new(AtomicU16::new(200));
        let ended = Arc::new(AtomicBool::new(false));
        let answer = Arc::clone(&health);
        let last = Arc::clone(&ended);
        let body = Arc::new(Mutex::new(body.to_owned()));
        let sent = Arc::clone(&body);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if last.load(Ordering::Relaxed) {
                    return;
                }
                let body = sent.lock().unwrap_or_else(PoisonError::into_inner).clone();
                // A client that disconnects early is not an error.
                reply(stream, answer.load(Ordering::Relaxed), &body).unwrap_or_default();
            }
        });
        Self { port, health, body, ended }
    }

    /// Sets the status code of `/health`.
    pub fn set_health(&self, code: u16) {
        self.health.store(code, Ordering::Relaxed);
    }

    /// Replaces the body of all responses.
    pub fn set_body(&self, body: &str) {
        body.clone_into(&mut self.body.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

impl Drop for Web {
    fn drop(&mut self) {
        self.ended.store(true, Ordering::Relaxed);
        // Wakes the thread, which closes the listener.
        drop(TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)));
    }
}

fn reply(mut stream: TcpStream, health: u16, body: &str) -> std::io::Result<()> {
    stream.set_read_timeout(Some(REQUEST_LIMIT))?;
    let mut request = Vec::new();
    let mut part = [0; 1024];
    while !request.windows(4).any(|window| window == b"\r\n\r\n") && request.len() < 16 * part.len() {
        match stream.read(&mut part)? {
            0 => return Ok(()),
            length => request.extend_from_slice(&part[..length]),
        }
    }
    let code = if request.starts_with(b"GET /health ") { health } else { 200 };
    let length = body.len();
    let head = format!("HTTP/1.1 {code} Status\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\n");
    write!(stream, "{head}Connection: close\r\n\r\n{body}")
}
