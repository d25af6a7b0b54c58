//! A line echo service over TCP, used as the service in examples, tests and `lictor demo`.
//!
//! It responds to every line with `hello from INSTANCE: LINE`, so clients see which
//! instance they reached. It does not use the registry itself: its host registers it
//! (with a file in `-config-dir`, or over HTTP). `examples/hello-client` is a client.

use std::{
    io::{self, ErrorKind, Write},
    net::SocketAddr,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use anyhow::Context;
use lictor_sys::signals::Signals;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    task::JoinSet,
};

/// Maximum number of concurrent connections. Others wait in the kernel's queue.
pub const CONNECTIONS_MAX: usize = 512;
/// Maximum length of a line in bytes, without its end. A longer
/// line gets an error response, and the connection is closed.
pub const LINE_MAX_BYTES: usize = 8 * 1024;
/// Timeout for receiving a line and sending its response. It also closes idle connections.
pub const IDLE_LIMIT: Duration = Duration::from_mins(5);

/// The command line of the service.
#[derive(clap::Args, Clone, Debug)]
pub struct Options {
    /// Address to listen on; port 0 selects a free port
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:0")]
    pub listen: SocketAddr,
    /// Name of this instance, which every response contains
    #[arg(long, value_name = "INSTANCE", default_value = "hello-1")]
    pub name: String,
}

/// Binds, prints the bound address as one line on stdout and serves until SIGINT or SIGTERM.
///
/// # Errors
/// The address cannot be bound (the message names it and a remedy), stdout is closed, or [`serve`] fails.
pub async fn run(options: Options) -> anyhow::Result<()> {
    let mut signals = Signals::termination().context("cannot listen for signals")?;
    let listener = TcpListener::bind(options.listen).await.with_context(|| {
        format!(
            "cannot listen on {}; stop the process that uses it, or choose another address with --listen",
            options.listen
        )
    })?;
    let mut stdout = io::stdout();
    writeln!(stdout, "{}", listener.local_addr()?).and_then(|()| stdout.flush()).context("stdout")?;
    let stop = async {
        signals.next().await;
    };
    serve(listener, options.name, stop).await.context("the listener failed")
}

/// Responds to every line on every connection of `listener` until `stop` resolves. Then
/// closes the listener and all connections, so the port is free when this returns. Clients
/// that wait for a response see a closed connection and can retry at another instance.
///
/// # Errors
/// The listener fails. An error on a connection closes only that connection.
pub async fn serve(listener: TcpListener, instance: String, stop: impl Future<Output = ()>) -> io::Result<()> {
    let instance: Arc<str> = instance.into();
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut connections = JoinSet::new();
    let mut stop = pin!(stop);
    let accept = async || {
        let permit = Arc::clone(&permits).acquire_owned().await.map_err(io::Error::other)?;
        listener.accept().await.map(|(stream, _)| (stream, permit))
    };
    let ended = loop {
        tokio::select! {
            () = &mut stop => break Ok(()),
            Some(_) = connections.join_next() => (),
            accepted = accept() => match accepted {
                Ok((stream, permit)) => {
                    let instance = Arc::clone(&instance);
                    connections.spawn(async move {
                        let _permit = permit;
                        // The error of a connection concerns only its client.
                        let _ = answer_lines(stream, &instance).await;
                    });
                }
                Err(error) if is_of_the_peer(&error) => (),
                Err(error) => break Err(error),
            },
        }
    };
    connections.shutdown().await;
    ended
}

/// Whether `accept` failed because of the connection, not the listener: accept(2), "Errors".
fn is_of_the_peer(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ConnectionAborted
            | ErrorKind::ConnectionReset
            | ErrorKind::ConnectionRefused
            | ErrorKind::Interrupted
            | ErrorKind::NetworkDown
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
    )
}

/// Serves one connection until its end, an error, a line that is too long, or [`IDLE_LIMIT`].
async fn answer_lines(stream: TcpStream, instance: &str) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut stream = BufReader::new(stream);
    let mut line = Vec::new();
    while tokio::time::timeout(IDLE_LIMIT, answer_line(&mut stream, &mut line, instance)).await?? {}
    Ok(())
}

/// Reads one line and responds to it. Returns false at the end of the stream.
async fn answer_line(stream: &mut BufReader<TcpStream>, line: &mut Vec<u8>, instance: &str) -> io::Result<bool> {
    line.clear();
    let most = LINE_MAX_BYTES as u64 + 2;
    if (&mut *stream).take(most).read_until(b'\n', line).await? == 0 {
        return Ok(false);
    }
    let text = line.strip_suffix(b"\n").map_or(&line[..], |text| text.trim_suffix(b"\r"));
    if text.len() > LINE_MAX_BYTES {
        let refusal = format!("error: the line is longer than {LINE_MAX_BYTES} bytes\n");
        stream.get_mut().write_all(refusal.as_bytes()).await?;
        return Ok(false);
    }
    let answer = [b"hello from ", instance.as_bytes(), b": ", text, b"\n"].concat();
    stream.get_mut().write_all(&answer).await?;
    Ok(true)
}
