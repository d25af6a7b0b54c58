//! Changes the encryption keys of all alive members, or of none if any member is not ready.
//!
//! One exchange consists of hello, challenge, request and reply, each bound to the previous message (`envelope`). The
//! challenge prevents the replay of a recorded request, which could reinstall a removed key.
//!
//! Before a key is used or removed, all members are asked for their keys. If one lacks the key, still encrypts with the
//! key to remove, or does not answer, nothing is changed, because that member would be cut off. Failed and absent
//! members are not asked. They return with their old keys and can join while any of these is still installed here.

use std::{collections::BTreeMap, net::SocketAddr};

use futures_util::{StreamExt, stream};
use lictor_net::peers;
use serde::{Deserialize, Serialize};
use tokio::{net::TcpStream, time::timeout};

use super::{
    Pool,
    envelope::{Envelope, MessageKind, OpenError},
    keyring::{GossipKey, Keyring, KeyringError},
    limits::{KEY_REQUEST_TIMEOUT, MAX_KEY_FRAME_BYTES, MAX_KEY_REQUESTS},
    member::Member,
    transport::{read_frame, write_frame},
    wire,
};

/// A change to the keys of a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyringChange {
    /// Add a key for decryption.
    Install(GossipKey),
    /// Encrypt with an installed key.
    Use(GossipKey),
    /// Remove a key that is not used for encryption.
    Remove(GossipKey),
}

/// The result of a request to all members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyringReport {
    /// Number of members asked: all alive ones, including this node.
    pub members: usize,
    /// Errors by node name.
    pub errors: BTreeMap<String, String>,
    /// Number of members that have each key, by the key in base64.
    pub keys: BTreeMap<String, usize>,
    /// Number of members that encrypt with each key.
    pub primary: BTreeMap<String, usize>,
}

/// A request to one member. Keys are in base64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum KeyRequest {
    List,
    Install(String),
    Use(String),
    Remove(String),
}

/// The member's reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum KeyReply {
    /// The member's keys, with the encryption key first.
    Keys(Vec<String>),
    Done,
    Failed(String),
}

/// Why a member has given no reply.
#[derive(Debug, thiserror::Error)]
pub(super) enum KeyExchangeError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("it closed the connection: it may not have any of our keys")]
    Closed,
    #[error("no response within {} s", KEY_REQUEST_TIMEOUT.as_secs())]
    TimedOut,
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Decode(#[from] wire::FormatError),
    #[error(transparent)]
    Keyring(#[from] KeyringError),
}

impl KeyringChange {
    fn request(&self) -> KeyRequest {
        match self {
            Self::Install(key) => KeyRequest::Install(key.reveal()),
            Self::Use(key) => KeyRequest::Use(key.reveal()),
            Self::Remove(key) => KeyRequest::Remove(key.reveal()),
        }
    }

    /// Returns the reason why a member with these keys is not ready for the change.
    fn refusal_reason(&self, keys: &[String]) -> Option<KeyringError> {
        match self {
            Self::Install(_) => None,
            Self::Use(key) => (!keys.contains(&key.reveal())).then_some(KeyringError::Absent),
            Self::Remove(key) => (keys.first() == Some(&key.reveal())).then_some(KeyringError::Primary),
        }
    }
}

/// Executes a request on this member. Blocks if the keyring has a file.
fn execute(keyring: &Keyring, request: &KeyRequest) -> KeyReply {
    let change = |text: &String, change: &dyn Fn(GossipKey) -> Result<(), KeyringError>| {
        GossipKey::parse(text).map_err(KeyringError::from).and_then(change)
    };
    let changed = match request {
        KeyRequest::List if !keyring.is_encrypted() => Err(KeyringError::Empty),
        KeyRequest::List => return KeyReply::Keys(keyring.reveal()),
        KeyRequest::Install(key) => change(key, &|key| keyring.install(key)),
        KeyRequest::Use(key) => change(key, &|key| keyring.use_key(&key)),
        KeyRequest::Remove(key) => change(key, &|key| keyring.remove(&key)),
    };
    match changed {
        Ok(()) => KeyReply::Done,
        Err(error) => KeyReply::Failed(error.to_string()),
    }
}

async fn apply_to_own_keyring(keyring: Keyring, request: KeyRequest) -> KeyReply {
    let task = tokio::task::spawn_blocking(move || {
        let reply = execute(&keyring, &request);
        if reply == KeyReply::Done {
            let what = match request {
                KeyRequest::List => "listed",
                KeyRequest::Install(_) => "installed",
                KeyRequest::Use(_) => "now in use",
                KeyRequest::Remove(_) => "removed",
            };
            tracing::info!("operator changed a gossip key: {what}");
        }
        reply
    });
    task.await.unwrap_or_else(|error| KeyReply::Failed(error.to_string()))
}

/// Serves one exchange, whose first frame was already read.
pub(super) async fn serve(stream: &mut TcpStream, envelope: &Envelope, hello: &[u8]) -> std::io::Result<()> {
    let Ok(opened) = envelope.open(MessageKind::Keys, hello) else {
        // A peer whose message cannot be opened gets no information about keys. Only a node
        // without keys replies, to report that.
        let reply = KeyReply::Failed(KeyringError::Empty.to_string());
        if !envelope.keyring.is_encrypted() {
            write_frame(stream, envelope.seal(MessageKind::KeysReply, &wire::encode(&reply))).await?;
        }
        return Ok(());
    };

    let challenge = envelope.seal_reply(MessageKind::KeysReply, opened.nonce, &[]);
    let challenge_nonce = Envelope::nonce_of(&challenge);
    write_frame(stream, challenge).await?;

    let frame = read_frame(stream, MAX_KEY_FRAME_BYTES).await?;
    let invalid_data = |reason: String| std::io::Error::new(std::io::ErrorKind::InvalidData, reason);
    let opened = envelope
        .open_reply(MessageKind::Keys, challenge_nonce, &frame)
        .map_err(|error| invalid_data(error.to_string()))?;
    let request = postcard::from_bytes(&opened.payload).map_err(|error| invalid_data(error.to_string()))?;
    let reply = apply_to_own_keyring(envelope.keyring.clone(), request).await;
    write_frame(stream, envelope.seal_reply(MessageKind::KeysReply, opened.nonce, &wire::encode(&reply))).await
}

/// Sends a request to the member at `address`.
pub(super) async fn ask(
    address: SocketAddr,
    envelope: &Envelope,
    request: &KeyRequest,
) -> Result<KeyReply, KeyExchangeError> {
    let exchange = async {
        let mut stream = peers::connect(address).await?;
        let hello = envelope.seal(MessageKind::Keys, &[]);
        let hello_nonce = Envelope::nonce_of(&hello);
        write_frame(&mut stream, hello).await?;
        let challenge = read_frame(&mut stream, MAX_KEY_FRAME_BYTES).await.map_err(|_| KeyExchangeError::Closed)?;
        let opened = envelope.open_reply(MessageKind::KeysReply, hello_nonce, &challenge)?;

        let sealed = envelope.seal_reply(MessageKind::Keys, opened.nonce, &wire::encode(request));
        let nonce = Envelope::nonce_of(&sealed);
        write_frame(&mut stream, sealed).await?;

        let reply = read_frame(&mut stream, MAX_KEY_FRAME_BYTES).await?;
        let opened = envelope.open_reply(MessageKind::KeysReply, nonce, &reply)?;
        Ok(postcard::from_bytes(&opened.payload)?)
    };
    timeout(KEY_REQUEST_TIMEOUT, exchange).await.unwrap_or(Err(KeyExchangeError::TimedOut))
}

impl Pool {
    /// Returns the keys of every alive member, or of this one only.
    pub async fn keys(&self, local_only: bool) -> KeyringReport {
        let members = self.recipients(local_only);
        let mut report = KeyringReport { members: members.len(), ..KeyringReport::default() };
        for (name, reply) in self.ask_all(members, &KeyRequest::List).await {
            match reply {
                Ok(KeyReply::Keys(keys)) => {
                    if let Some(first) = keys.first() {
                        *report.primary.entry(first.clone()).or_default() += 1;
                    }
                    keys.into_iter().for_each(|key| *report.keys.entry(key).or_default() += 1);
                }
                reply => drop(report.errors.insert(name, failure(reply))),
            }
        }
        report
    }

    /// Changes the keys of every alive member, including this one. Changes nothing if any member is not ready.
    pub async fn change_keys(&self, change: KeyringChange) -> KeyringReport {
        let members = self.recipients(false);
        let mut report = KeyringReport { members: members.len(), ..KeyringReport::default() };
        if !matches!(change, KeyringChange::Install(_)) {
            for (name, reply) in self.ask_all(members.clone(), &KeyRequest::List).await {
                let refusal_reason = match reply {
                    Ok(KeyReply::Keys(keys)) => change.refusal_reason(&keys).map(|error| error.to_string()),
                    reply => Some(failure(reply)),
                };
                report.errors.extend(refusal_reason.map(|refusal_reason| (name, refusal_reason)));
            }
        }

        if report.errors.is_empty() {
            let replies = self.ask_all(members, &change.request()).await;
            let failed = replies.into_iter().filter(|(_, reply)| !matches!(reply, Ok(KeyReply::Done)));
            report.errors.extend(failed.map(|(name, reply)| (name, failure(reply))));
        }
        report
    }

    fn recipients(&self, local_only: bool) -> Vec<Member> {
        let own = self.own().name;
        let is_recipient = |member: &Member| member.status.is_running() && (!local_only || member.name == own);
        self.members().into_iter().filter(is_recipient).collect()
    }

    async fn ask_all(
        &self,
        members: Vec<Member>,
        request: &KeyRequest,
    ) -> Vec<(String, Result<KeyReply, KeyExchangeError>)> {
        let own = self.own().name;
        let envelope = &self.shared.envelope;
        let requests = members.into_iter().map(|member| {
            let is_local = member.name == own;
            async move {
                let reply = match is_local {
                    _ if !envelope.keyring.is_encrypted() => Err(KeyringError::Empty.into()),
                    true => Ok(apply_to_own_keyring(envelope.keyring.clone(), request.clone()).await),
                    false => ask(member.address, envelope, request).await,
                };
                (member.name, reply)
            }
        });
        stream::iter(requests).buffer_unordered(MAX_KEY_REQUESTS).collect().await
    }
}

fn failure(reply: Result<KeyReply, KeyExchangeError>) -> String {
    match reply {
        Ok(KeyReply::Failed(reason)) => reason,
        Err(error) => error.to_string(),
        Ok(KeyReply::Keys(_) | KeyReply::Done) => "unexpected response".into(),
    }
}
