//! ZooKeeper: three servers that store each write on disk, as Lictor's do, and clients that write to them.
//!
//! The clients speak the part of ZooKeeper's protocol that they need. A message is its length in four bytes, then its
//! fields; numbers are big-endian.

use std::{
    fs, io,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    time::{Duration, Instant},
};

use bytes::{Buf, BufMut};
use futures_util::future::try_join_all;
use lictor_tests::{ports, process::Process, wait};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{
    command,
    store::{self, SERVERS, Store, VALUE},
    wrk::Answers,
};
use crate::processor::Processes;

/// Enough for a million nodes.
const JAVA_OPTIONS: [&str; 3] = ["-Xmx2g", "-cp", "/usr/share/java/zookeeper.jar"];
/// Longest time until a leader is elected.
const ELECTION_LIMIT: Duration = Duration::from_secs(30);
/// Connections that create nodes, and requests that each sends concurrently.
const CREATORS: usize = 16;
const CREATED_AT_ONCE: usize = 50;
const CREATE: i32 = 1;
const SET: i32 = 5;

/// Running servers, killed when dropped.
#[derive(Debug)]
pub struct ZooKeeper {
    /// The client port of each server.
    ports: [u16; SERVERS],
    servers: Vec<Process>,
}

impl ZooKeeper {
    /// Starts the servers and waits for a leader.
    ///
    /// # Panics
    /// A server does not start.
    pub fn start(directory: &Path) -> Self {
        let [ports, peers, elections] =
            std::array::from_fn(|_| std::array::from_fn::<_, SERVERS, _>(|_| ports::free()));
        let members: String = (0..SERVERS)
            .map(|server| format!("server.{server}=127.0.0.1:{}:{}\n", peers[server], elections[server]))
            .collect();
        let start = |server: usize| {
            let name = format!("zookeeper-{server}");
            let data = directory.join(&name);
            let settings = format!(
                "tickTime=2000\ninitLimit=10\nsyncLimit=5\nmaxClientCnxns=0\nadmin.enableServer=false\n\
                 4lw.commands.whitelist=srvr\nclientPortAddress=127.0.0.1\nclientPort={}\ndataDir={}\n{members}",
                ports[server],
                data.display()
            );
            let file = data.join("zoo.cfg");
            let written = fs::create_dir(&data)
                .and_then(|()| fs::write(data.join("myid"), server.to_string()))
                .and_then(|()| fs::write(&file, settings));
            written.unwrap_or_else(|error| panic!("{}: {error}", data.display()));
            let main = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
            Process::start(&name, directory, command("java").args(JAVA_OPTIONS).arg(main).arg(&file))
        };
        let zookeeper = Self { ports, servers: (0..SERVERS).map(start).collect() };
        wait::until("a leader of ZooKeeper", ELECTION_LIMIT, || {
            zookeeper.leader().ok_or_else(|| zookeeper.servers.iter().map(Process::log).collect::<String>())
        });
        zookeeper
    }

    /// The client port of the leader.
    fn leader(&self) -> Option<u16> {
        self.ports.into_iter().find(|port| state(*port).is_ok_and(|state| state.contains("Mode: leader")))
    }

    /// Runs clients of the leader on one thread, and returns their results.
    fn clients<T>(&self, count: usize, work: impl AsyncFn(&mut Client, usize) -> io::Result<T>) -> Vec<T> {
        let leader = self.leader().expect("ZooKeeper has a leader");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let work = &work;
        let clients = (0..count).map(|number| async move {
            let mut client = Client::connect(leader).await?;
            work(&mut client, number).await
        });
        runtime.block_on(try_join_all(clients)).unwrap_or_else(|error| panic!("ZooKeeper: {error}"))
    }
}

impl Store for ZooKeeper {
    fn fill(&self, count: usize) {
        self.clients(CREATORS, async |client, creator| {
            let numbers: Vec<usize> = (0..count).skip(creator).step_by(CREATORS).collect();
            for numbers in numbers.chunks(CREATED_AT_ONCE) {
                let requests: Vec<Vec<u8>> = numbers.iter().map(|number| create(&store::key(*number))).collect();
                client.send(&requests.concat()).await?;
                for _ in numbers {
                    client.receive().await?;
                }
            }
            Ok(())
        });
    }

    fn write(&self, callers: usize, seconds: u64) -> Answers {
        let end = Instant::now() + Duration::from_secs(seconds);
        store::answers(&self.clients(callers, async |client, caller| {
            let write = async |key: String| {
                client.send(&set(&key)).await?;
                client.receive().await
            };
            store::write_until(end, caller, callers, write).await
        }))
    }

    fn processes(&self) -> Processes {
        Processes::all(&self.servers.iter().map(|server| ("zookeeper", server.id())).collect::<Vec<_>>())
    }
}

/// A server's description of its state.
fn state(port: u16) -> io::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.write_all(b"srvr")?;
    let mut state = String::new();
    stream.read_to_string(&mut state).map(|_| state)
}

/// A connection to a server.
struct Client(tokio::net::TcpStream);

impl Client {
    async fn connect(port: u16) -> io::Result<Self> {
        let stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        let mut client = Self(stream);
        // The version, the last transaction seen, the session's timeout in milliseconds, its number and its password.
        client
            .send(&message(|fields| {
                fields.put_i32(0);
                fields.put_i64(0);
                fields.put_i32(30_000);
                fields.put_i64(0);
                text(fields, &[0; 16]);
            }))
            .await?;
        client.message().await?;
        Ok(client)
    }

    async fn send(&mut self, requests: &[u8]) -> io::Result<()> {
        self.0.write_all(requests).await
    }

    /// Receives the response to a request.
    async fn receive(&mut self) -> io::Result<()> {
        let response = self.message().await?;
        // The number of the request, the transaction, and the error.
        match response.get(12..).map(|mut rest| rest.get_i32()) {
            Some(0) => Ok(()),
            error => Err(io::Error::other(format!("error {error:?}"))),
        }
    }

    async fn message(&mut self) -> io::Result<Vec<u8>> {
        let length = self.0.read_u32().await?;
        let mut message = vec![0; length as usize];
        self.0.read_exact(&mut message).await?;
        Ok(message)
    }
}

fn create(path: &str) -> Vec<u8> {
    request(CREATE, path, |fields| {
        // All permissions for all clients, and no flags.
        fields.put_i32(1);
        fields.put_i32(31);
        text(fields, b"world");
        text(fields, b"anyone");
        fields.put_i32(0);
    })
}

fn set(path: &str) -> Vec<u8> {
    // Any version.
    request(SET, path, |fields| fields.put_i32(-1))
}

fn request(kind: i32, path: &str, rest: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    message(|fields| {
        fields.put_i32(1);
        fields.put_i32(kind);
        text(fields, path.as_bytes());
        text(fields, &VALUE);
        rest(fields);
    })
}

fn message(put: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut fields = Vec::new();
    put(&mut fields);
    let mut message = Vec::with_capacity(4 + fields.len());
    text(&mut message, &fields);
    message
}

/// Puts a length and the bytes.
fn text(fields: &mut Vec<u8>, bytes: &[u8]) {
    fields.put_u32(bytes.len() as u32);
    fields.extend_from_slice(bytes);
}
