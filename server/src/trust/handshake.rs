//! Both ends of the handshake of `wire`.

use std::{io, net::SocketAddr, time::Duration};

use futures_util::future::BoxFuture;
use lictor_net::{peers, tls::Holder};
use lictor_proto::{
    client::preamble::{Exchange, Preamble, Socket},
    connection::Connection,
};
use lictor_registry::model::SecretDigest;
use tokio::time::timeout;
use tokio_util::{either::Either, sync::CancellationToken};
use tonic::transport::server::Connected;

use super::{
    Trust,
    keys::{Key, OPEN_KEY, Standing},
    refusals::Refusal,
    wire::{self, Hello, MAGIC, Proof, Side, Transcript},
};
use crate::raft::ServerAddress;

/// The time for a handshake. The caller may have a shorter one.
const LIMIT: Duration = Duration::from_secs(5);

/// A new server has the certificate of the member at this address.
#[derive(Debug, thiserror::Error)]
#[error(
    "it has the certificate of the server at {0}, but neither its address nor its data directory: stop this copy, or, if it \
     is to replace that server, run `lictor operator raft remove-peer -address={0}`"
)]
struct CopiedServer(String);

impl Preamble for Trust {
    fn exchange<'a>(&'a self, socket: &'a mut Socket, address: &'a str) -> BoxFuture<'a, io::Result<Exchange>> {
        Box::pin(async move {
            match timeout(LIMIT, self.call(socket, address)).await?? {
                Some(_) => Ok(Exchange::Complete),
                // COMPAT(0.5.0): it has no handshake. Delete this arm, and let `call` fail without the magic.
                None if matches!(socket, Either::Right(_)) || self.admits_without_handshake() => {
                    Ok(Exchange::Unsupported)
                }
                // Not reported, because a server that stops also closes its connections.
                None => Err(Refusal::NoHandshake.into()),
            }
        })
    }
}

impl Trust {
    /// Answers the handshake of a client. The connection may carry Raft's requests until the token is cancelled.
    pub async fn answer(&self, connection: &mut Connection) -> io::Result<CancellationToken> {
        // Taken first, so that a change during the handshake ends the connection too.
        let provisional = self.provisional();
        let standing = timeout(LIMIT, self.answer_messages(connection)).await??;
        Ok(if standing == Standing::Proven { CancellationToken::new() } else { provisional })
    }

    /// Opens a connection only for the handshake. Returns `None` if the server does not know that.
    pub(super) async fn meet(&self, address: &str) -> io::Result<Option<Standing>> {
        timeout(LIMIT, async { self.call(&mut self.connect(address).await?, address).await }).await?
    }

    /// Checks that the certificate at the claimed address names no other server, and is no copy of a member's.
    pub(super) async fn check_certificate(&self, raft_id: u64, claimed: &ServerAddress) -> io::Result<()> {
        let Either::Right(stream) = timeout(LIMIT, self.connect(&claimed.rpc)).await?? else { return Ok(()) };
        let holder = Holder { node_name: claimed.name.to_string(), rpc: claimed.rpc.parse().ok() };
        self.tls.check_node(&stream, &holder).map_err(io::Error::other)?;

        // A member may move with its data directory, and may lose that at its address. A copy of its files does both.
        let members = self.members().addresses();
        let namesake = members.values().find(|member| member.name.key() == claimed.name.key());
        match namesake.filter(|member| !self.members().contains(raft_id) && !is_same(&member.rpc, &claimed.rpc)) {
            Some(member) if holder.rpc.is_some_and(|rpc| self.tls.is_for_other_host(&stream, rpc.ip())) => {
                Err(io::Error::other(CopiedServer(member.rpc.clone())))
            }
            _ => Ok(()),
        }
    }

    async fn connect(&self, address: &str) -> io::Result<Socket> {
        let stream = peers::connect_to(address).await?;
        Ok(match self.tls.connects_with_tls() {
            true => Either::Right(self.tls.connect(stream, &self.acl.settings.datacenter).await?),
            false => Either::Left(stream),
        })
    }

    async fn call(&self, socket: &mut Socket, address: &str) -> io::Result<Option<Standing>> {
        if self.members.get().is_none() {
            return Err(io::Error::other("this server is starting"));
        }
        let client = wire::send(socket, &MAGIC, &self.hello(address)).await?;
        if !wire::receive_magic(socket).await? {
            return Ok(None);
        }
        let (peer, server) = wire::receive::<Hello>(socket).await?;
        let transcript = Transcript { client, server };

        let keys = self.keys(&peer);
        wire::send(socket, &[], &transcript.prove(Side::Client, keys.iter().map(|key| key.text.as_str()))).await?;
        let refusal = if is_same(address, &peer.address) { Refusal::NoProof } else { Refusal::OtherAddress };
        let (Some(proof), _) = wire::receive::<Option<Proof>>(socket).await? else {
            return Err(self.refuse(&peer.name, address, refusal));
        };

        let shared: Vec<Key> =
            keys.into_iter().filter(|key| transcript.shows(Side::Server, &proof, &key.text)).collect();
        let standing = standing(matches!(socket, Either::Right(_)), &shared);
        let accepts = self.accepts(&peer, standing);
        wire::send(socket, &[], &accepts).await?;
        if !accepts {
            return Err(self.refuse(&peer.name, address, refusal));
        }
        self.record(peer, &shared);
        Ok(Some(standing))
    }

    async fn answer_messages(&self, connection: &mut Connection) -> io::Result<Standing> {
        if !wire::receive_magic(connection).await? {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let (peer, client) = wire::receive::<Hello>(connection).await?;
        let server = wire::send(connection, &MAGIC, &self.hello(&self.address.rpc)).await?;
        let transcript = Transcript { client, server };
        let (proof, _) = wire::receive::<Proof>(connection).await?;

        // The host at another address could have relayed the client's messages.
        let is_called = is_same(&peer.address, &self.address.rpc);
        let mut shared = if is_called { self.keys(&peer) } else { Vec::new() };
        shared.retain(|key| transcript.shows(Side::Client, &proof, &key.text));
        let info = connection.connect_info();
        let standing = standing(self.is_certified(&info), &shared);

        // Only for keys that the client has, so that no stranger can test guesses at home.
        let own_proof = transcript.prove(Side::Server, shared.iter().map(|key| key.text.as_str()));
        let accepts = self.accepts(&peer, standing);
        wire::send(connection, &[], &accepts.then_some(own_proof)).await?;
        if !accepts || !wire::receive::<bool>(connection).await?.0 {
            let address = info.remote.map_or_default(|remote| remote.ip().to_string());
            let refusal = if is_called { Refusal::NoProof } else { Refusal::OtherAddress };
            return Err(self.refuse(&peer.name, &address, refusal));
        }
        self.record(peer, &shared);
        Ok(standing)
    }

    fn hello(&self, address: &str) -> Hello {
        // Before that, the leader may run without access control, and has created no token.
        let has_secret = !self.known.lock().memory.keys.is_empty();
        Hello {
            nonce: rand::random(),
            raft_id: self.raft_id,
            name: self.address.name.to_string(),
            address: address.to_owned(),
            tokens: self.own_tokens().iter().map(|token| SecretDigest::of(token.expose())).collect(),
            settings: has_secret.then(|| self.acl.settings.for_sidecars()),
        }
    }

    fn accepts(&self, peer: &Hello, standing: Standing) -> bool {
        // COMPAT(0.5.0): it has kept no former secret for a member that has missed a new one. Delete this exception.
        let may_lack_secret = || !self.is_upgraded() && self.members().contains(peer.raft_id);
        standing > Standing::Unproven || !self.requires_proof() || may_lack_secret()
    }

    /// Notes the settings of an accepted peer, and whether it has the current secret.
    fn record(&self, peer: Hello, shared: &[Key]) {
        self.refusals.clear(&peer.name);
        let Some(settings) = peer.settings else { return };
        let members = self.members();
        let is_joining = !members.contains(self.raft_id);
        if peer.raft_id == self.raft_id || !(is_joining || members.contains(peer.raft_id)) {
            return;
        }

        let mut known = self.known.lock();
        if is_joining && !known.memory.settings.contains_key(&peer.raft_id) {
            if known.memory.settings.len() >= super::MAX_PEERS {
                return;
            }
            // A new server must not open the cluster that has demanded its proof.
            known.memory.is_open &= shared.is_empty() || shared.iter().any(|key| key.text == OPEN_KEY);
        }
        if shared.iter().any(|key| known.memory.keys.last() == Some(&key.text)) {
            known.confirmed.insert(peer.raft_id);
        }
        known.memory.settings.insert(peer.raft_id, settings);
        self.apply_settings(&known.memory);
        self.changed.notify_one();
    }
}

fn standing(is_certified: bool, shared: &[Key]) -> Standing {
    if is_certified {
        return Standing::Proven;
    }
    shared.iter().map(|key| key.standing).max().unwrap_or(Standing::Unproven)
}

/// Whether two texts are the same socket address. `peers.json` may spell it differently.
fn is_same(one: &str, other: &str) -> bool {
    let parse = |text: &str| text.parse().ok().map(|address: SocketAddr| (address.ip().to_canonical(), address.port()));
    parse(one).is_some_and(|one| Some(one) == parse(other))
}
