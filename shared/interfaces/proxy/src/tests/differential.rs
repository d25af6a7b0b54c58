//! Runs each exchange directly and through the proxy, and compares what both ends see.
//!
//! A message has three parts: its head, data, and the last data. The response begins after any part of the request, and either side has
//! a fault after any part. In the direct run, both ends have the protocol of that side. `PROPTEST_RNG_SEED` selects the bodies, their
//! framing, and the order of the parts after an early response.

use bytes::Bytes;
use h2::Reason;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};

use super::{
    peers::{Abort, End, Peer, Protocol, peer},
    *,
};

const CLIENT: usize = 0;
const INSTANCE: usize = 1;
const PARTS: usize = 3;

/// The exceptions in this file, in the words of the manual.
const DIFFERENCES: [&str; 2] = ["an instance fails before its response", "a response that ends with its connection"];

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The side pauses, and then goes on.
    Stall,
    Abort(Abort),
}

#[derive(Debug)]
struct Case {
    /// By side.
    protocols: [Protocol; 2],
    has_length: [bool; 2],
    /// The size of both parts with data.
    piece_bytes: usize,
    /// The sender of each part.
    order: Vec<usize>,
    faulty_side: usize,
    fault: Fault,
    parts_before_fault: usize,
}

/// What one end has received.
#[derive(Debug, Default, PartialEq, Eq)]
struct Seen {
    has_head: bool,
    bytes: usize,
    end: Option<End>,
}

impl Seen {
    /// Receives the head and this much of the body, or until the message ends.
    async fn receive(&mut self, peer: &mut dyn Peer, body: &[u8], bytes: usize) {
        if !self.has_head {
            self.end = peer.receive_head().await.err();
            self.has_head = self.end.is_none();
        }
        while self.end.is_none() && self.bytes < bytes {
            match peer.receive_data().await {
                Ok(data) => {
                    assert!(body[self.bytes..].starts_with(&data), "other data after {} bytes", self.bytes);
                    self.bytes += data.len();
                }
                Err(end) => self.end = Some(end),
            }
        }
    }
}

impl Case {
    fn all(protocols: [Protocol; 2], random: &mut StdRng) -> Vec<Self> {
        let mut cases = Vec::new();
        for faulty_side in [CLIENT, INSTANCE] {
            let mut aborts = vec![Abort::Close, Abort::Reset];
            if protocols[faulty_side].has_streams() {
                aborts.extend([Reason::NO_ERROR, Reason::CANCEL].map(Abort::ResetStream));
            }
            for fault in aborts.into_iter().map(Fault::Abort).chain([Fault::Stall]) {
                for parts_before_fault in 1..2 * PARTS {
                    let plain = (1..=PARTS).map(|before_response| Self::plain(protocols, before_response, random));
                    cases.extend(plain.map(|plain| Self { faulty_side, fault, parts_before_fault, ..plain }));
                }
            }
        }
        cases
    }

    fn plain(protocols: [Protocol; 2], parts_before_response: usize, random: &mut StdRng) -> Self {
        let is_old = protocols.contains(&Protocol::Http10);
        let has_length = [is_old || random.random(), random.random()];
        let mut order = [[CLIENT; PARTS], [INSTANCE; PARTS]].concat();
        order.swap(parts_before_response, PARTS);
        // A response that ends with its connection cannot end before the upload.
        let movable = if is_old && !has_length[INSTANCE] { order.len() - 1 } else { order.len() };
        order[parts_before_response + 1..movable].shuffle(random);

        let max_bytes = if random.random_ratio(1, 8) { 400_000 } else { 100 };
        let piece_bytes = random.random_range(1..max_bytes);
        Self {
            protocols,
            has_length,
            piece_bytes,
            order,
            faulty_side: CLIENT,
            fault: Fault::Stall,
            parts_before_fault: 0,
        }
    }

    async fn run(&self, path: Path<'_>, content: &Bytes) -> [Seen; 2] {
        let Path { protocols, address, name, listener } = path;
        let body = content.slice(..2 * self.piece_bytes);
        let length = |side: usize| self.has_length[side].then_some(body.len());

        let mut client = peer(protocols[CLIENT], connect(address).await, Some(name.into())).await;
        client.send_head(length(CLIENT)).await;
        let mut peers = [client, peer(protocols[INSTANCE], accept(listener).await, None).await];
        let mut seen = [Seen::default(), Seen::default()];
        seen[INSTANCE].receive(&mut *peers[INSTANCE], &body, 0).await;

        for (place, &side) in self.order.iter().enumerate().skip(1) {
            let survivor = 1 - self.faulty_side;
            match self.fault {
                _ if place != self.parts_before_fault => {}
                Fault::Stall => assert!(seen[survivor].end.is_some() || peers[survivor].is_quiet().await, "{self:?}"),
                Fault::Abort(abort) => {
                    peers[self.faulty_side].abort(abort).await;
                    seen[survivor].receive(&mut *peers[survivor], &body, usize::MAX).await;
                    break;
                }
            }

            let [sender, receiver] = peers.get_disjoint_mut([side, 1 - side]).unwrap();
            let (sending, bytes) = match self.order[..place].iter().filter(|earlier| **earlier == side).count() {
                0 => (sender.send_head(length(side)), 0),
                1 => (sender.send_data(body.slice(..self.piece_bytes), false), self.piece_bytes),
                _ => (sender.send_data(body.slice(self.piece_bytes..), true), usize::MAX),
            };
            tokio::join!(sending, seen[1 - side].receive(&mut **receiver, &body, bytes));
        }
        seen
    }
}

/// How a client reaches its instance.
#[derive(Clone, Copy)]
struct Path<'a> {
    protocols: [Protocol; 2],
    address: SocketAddr,
    name: &'a str,
    listener: &'a TcpListener,
}

/// Returns the seed, its generator, and the content of the bodies.
fn random_input() -> (u64, StdRng, Bytes) {
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(77, |seed| seed.parse().unwrap());
    let mut random = StdRng::seed_from_u64(seed);
    let mut content = vec![0; 800_000];
    random.fill(&mut content[..]);
    (seed, random, content.into())
}

async fn compare(client: Protocol, instances: &[Protocol]) {
    let (seed, mut random, content) = random_input();
    let setup = Setup::start().await;
    let cases = instances.iter().flat_map(|instance| Case::all([client, *instance], &mut random));
    for (number, case) in cases.enumerate() {
        let name = &format!("case-{number}");
        let listener = &setup.instance(name, case.protocols[INSTANCE].has_streams()).await;
        let proxied = Path { protocols: case.protocols, address: setup.address, name, listener };
        let direct = Path {
            protocols: [case.protocols[case.faulty_side]; 2],
            address: listener.local_addr().unwrap(),
            ..proxied
        };

        let mut expected = soon(case.run(direct, &content)).await;
        if let Fault::Stall = case.fault {
            assert!(expected.iter().all(|seen| seen.end == Some(End::Complete)), "{case:?}");
        }
        // The instance fails before its response.
        if let Seen { has_head: false, end: Some(end @ End::Broken), .. } = &mut expected[CLIENT] {
            *end = End::BadGateway;
        }
        let found = timeout(LIMIT / 2, case.run(proxied, &content)).await;
        assert_eq!(found, Ok(expected), "seed {seed}: {case:?}");
    }
}

const HTTP: [Protocol; 3] = [Protocol::Http10, Protocol::Http11, Protocol::Http2];

#[tokio::test]
async fn clients_of_http_1_0() {
    compare(Protocol::Http10, &HTTP).await;
}

#[tokio::test]
async fn clients_of_http_1_1() {
    compare(Protocol::Http11, &HTTP).await;
}

#[tokio::test]
async fn clients_of_http_2() {
    compare(Protocol::Http2, &HTTP).await;
}

#[tokio::test]
async fn clients_of_grpc() {
    compare(Protocol::Grpc, &[Protocol::Grpc]).await;
}

/// They know no protocol, so nothing differs.
#[tokio::test]
async fn a_pair_of_mesh_proxies() {
    let (seed, mut random, content) = random_input();
    let pair = mesh::Pair::start().await;
    let listener = &pair.application;
    for case in HTTP.into_iter().flat_map(|protocol| Case::all([protocol; 2], &mut random)) {
        let proxied = Path { protocols: case.protocols, address: pair.address(), name: "db", listener };
        let direct = Path { address: listener.local_addr().unwrap(), ..proxied };

        let expected = soon(case.run(direct, &content)).await;
        let found = timeout(LIMIT / 2, case.run(proxied, &content)).await;
        assert_eq!(found, Ok(expected), "seed {seed}: {case:?}");
    }
}

#[test]
fn the_manual_has_the_differences() {
    assert_has(include_str!("../../../../../docs/src/reference/service-proxy.md"), &DIFFERENCES);
}
