//! Gets this node's certificate from the servers, and with an introduction its settings (`auto_encrypt` and `auto_config`
//! in Consul).
//!
//! A sidecar requests them before it joins, and waits until a server responds. They are `stored` in the data directory, so
//! that the next start needs no servers. The certificate is renewed after half of its life, after a reload of the
//! configuration, when the servers have another CA, and when they may have one: the node has changed its cluster, or can follow
//! no server.

mod stored;

use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use lictor_acl::{Authority, Credential, OwnTokens};
use lictor_backend::{Backend, forward::AskError};
use lictor_base::{
    backoff::Backoff,
    cluster::{ClusterId, OwnCluster},
    tasks::Tasks,
    time::Time,
};
use lictor_config::{Config, EnrollmentRequest, IntroToken};
use lictor_net::tls::{Issued, Tls, fingerprint};
use lictor_node::server_addresses;
use lictor_proto::{
    client::Client,
    internal::{self, EnrollRequest, NodeSettings, enroll_reply::Reply},
};
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair},
};
use serde_json::{Value, json};
use tokio::sync::{Notify, watch};

use self::stored::{Encoded, Enrolled};

/// Time limit for the response of a server. It may have to ask the issuer of introductions.
const RESPONSE_LIMIT: Duration = Duration::from_secs(10);
/// The pause after the first failed attempt; it doubles with each one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause.
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// How long no leader may be known before another certificate is requested.
const UNREACHABLE_LIMIT: Duration = Duration::from_secs(30);
/// That time doubles with each renewal after which no leader is known, up to this one. The CA may have changed again.
const UNREACHABLE_AGAIN_LIMIT: Duration = Duration::from_secs(600);
/// Sidecars spread their renewals over this time when the CA or the cluster has changed.
const RENEWAL_SPREAD: Duration = Duration::from_secs(10);

/// The parts of a running sidecar that renewals use.
pub struct RunningNode {
    /// Gets the new certificate.
    pub tls: Arc<Tls>,
    /// The known RPC addresses.
    pub servers: watch::Receiver<Vec<SocketAddr>>,
    /// Knows whether there is a leader.
    pub backend: Arc<dyn Backend>,
    pub cluster: OwnCluster,
    /// Has the node's token.
    pub access: Arc<Authority>,
    /// The fingerprint of the servers' CA for sidecars; empty if it is not known.
    pub current_authority: watch::Receiver<Bytes>,
}

/// The certificate of a running sidecar.
pub struct Enrollment {
    config: Arc<Config>,
    request: EnrollmentRequest,
    current: Enrolled,
    /// Requests a renewal now.
    pub renew: Arc<Notify>,
}

impl Enrollment {
    /// Loads what the servers have issued to this node, or requests it until a server responds. Returns `None` if the
    /// configuration requests nothing.
    pub async fn begin(config: &Config) -> Option<Self> {
        let request = config.enrollment.request.clone()?;
        let stored = config.data_dir.as_deref().and_then(|data_dir| Enrolled::load(data_dir, &config.node_name));
        // With another configuration, the node may need settings that it has not requested so far.
        let stored = stored.filter(|stored| stored.settings.is_some() == request.introduction.is_some());
        let current = match stored {
            Some(stored) => stored,
            None => request_until_issued(config, &request).await,
        };
        Some(Self { config: Arc::new(config.clone()), request, current, renew: Arc::default() })
    }

    /// The certificates to use.
    pub fn certificates(&self) -> Issued {
        self.current.certificates(now())
    }

    /// The settings that the servers have issued.
    pub fn settings(&self) -> Option<&Value> {
        self.current.settings.as_ref()
    }

    /// Starts to renew the certificate.
    pub fn start(self, node: RunningNode, tasks: &Tasks) {
        let stopping = tasks.stopping();
        tasks.spawn("this node's certificate", async move {
            stopping.run_until_cancelled(self.renew_regularly(node)).await;
            Ok::<(), String>(())
        });
    }

    async fn renew_regularly(mut self, node: RunningNode) {
        let RunningNode { tls, servers, backend, cluster, access, mut current_authority } = node;
        let mut issuing_cluster = cluster.get();
        let renew = self.renew.clone();
        let (mut unreachable_limit, mut issued_tokens) = (UNREACHABLE_LIMIT, Vec::new());
        let (mut backoff, mut reported) = (Backoff::new(FIRST_PAUSE, MAX_PAUSE), String::new());
        loop {
            tokio::select! {
                () = tokio::time::sleep(until_renewal(&self.current, now())) => {}
                () = renew.notified() => {}
                () = unreachable(&*backend, &mut unreachable_limit) => {}
                () = replaced(&self.current.authority, &mut current_authority) => {}
                () = changed(&cluster, &mut issuing_cluster) => {}
            }
            let asked_cluster = cluster.get();
            // A reload brings back the token that this process has started with.
            self.use_issued_token(&access, &mut issued_tokens);
            let known = servers.borrow().clone();
            match self.renew_once(known, &access.own_credential()).await {
                Ok(()) => {
                    backoff.reset();
                    unreachable_limit = (unreachable_limit * 2).min(UNREACHABLE_AGAIN_LIMIT);
                    issuing_cluster = asked_cluster;
                    self.use_issued_token(&access, &mut issued_tokens);
                    reported.clear();
                    match tls.set_issued(self.certificates()) {
                        Ok(()) => tracing::info!("certificate renewed"),
                        Err(error) => tracing::error!(%error, "cannot use the renewed certificate"),
                    }
                }
                Err(error) => {
                    // Each reason is logged once.
                    if error != reported {
                        let expires_in_s = self.current.expires - now();
                        tracing::warn!(%error, expires_in_s, "certificate not renewed; retrying");
                        reported = error;
                    }
                    tokio::time::sleep(backoff.pause().mul_f64(rand::random_range(0.5..1.5))).await;
                }
            }
        }
    }

    /// Replaces the agent's token if it is one that the servers have issued before. `issued` collects those.
    fn use_issued_token(&self, access: &Authority, issued: &mut Vec<Credential>) {
        let token = self.settings().and_then(|settings| settings["acl"]["tokens"]["agent"].as_str());
        let Some(token) = token.map(Credential::new) else { return };
        let own = access.own();
        if own.agent != token && issued.contains(&own.agent) {
            access.set_own(OwnTokens { agent: token.clone(), ..OwnTokens::clone(&own) });
        }
        if !issued.contains(&token) {
            issued.push(token);
        }
    }

    /// Requests another certificate: with the current one, then with the token alone, then with the introduction.
    async fn renew_once(&mut self, mut servers: Vec<SocketAddr>, token: &Credential) -> Result<(), String> {
        if servers.is_empty() {
            servers = server_addresses(&self.config).await?;
        }
        let certificates = self.certificates();
        let anonymous = Issued { own: None, ..certificates.clone() };
        let attempts = [
            certificates.own.is_some().then_some((certificates, false)),
            Some((anonymous.clone(), false)),
            self.request.introduction.is_some().then_some((anonymous, true)),
        ];
        let mut renewed = Err(String::new());
        for (certificates, is_new) in attempts.into_iter().flatten() {
            renewed = request(&self.config, &self.request, &servers, (certificates, token), is_new).await;
            let Err(error) = &renewed else { break };
            tracing::debug!(%error, "request for a certificate failed");
        }
        let renewed = renewed?;
        let settings = renewed.settings.or_else(|| self.current.settings.take());
        self.current = Enrolled { settings, ..renewed };
        store(&self.config, &self.current);
        Ok(())
    }
}

/// Requests a certificate until a server issues one.
async fn request_until_issued(config: &Config, asked: &EnrollmentRequest) -> Enrolled {
    let (mut backoff, mut reported) = (Backoff::new(FIRST_PAUSE, MAX_PAUSE), String::new());
    let token = config.acl.tokens.agent.or(&config.acl.tokens.default);
    loop {
        let result = match server_addresses(config).await {
            Ok(servers) => request(config, asked, &servers, (Issued::default(), &token), true).await,
            Err(error) => Err(error),
        };
        match result {
            Ok(enrolled) => {
                tracing::info!("the servers have issued this node's certificate");
                store(config, &enrolled);
                return enrolled;
            }
            // Each reason is logged once.
            Err(error) if error != reported => {
                tracing::warn!(%error, "waiting for a certificate from the servers");
                reported = error;
            }
            Err(_) => {}
        }
        tokio::time::sleep(backoff.pause().mul_f64(rand::random_range(0.5..1.5))).await;
    }
}

/// Requests a certificate from the servers in turn. `is_new` nodes present their introduction.
async fn request(
    config: &Config,
    asked: &EnrollmentRequest,
    servers: &[SocketAddr],
    (certificates, token): (Issued, &Credential),
    is_new: bool,
) -> Result<Enrolled, String> {
    let introduction = match &asked.introduction {
        Some(introduction) if is_new => read_introduction(&introduction.token)?,
        _ => String::new(),
    };
    let (key, public_key) = new_key()?;
    let message = EnrollRequest {
        node: config.node_name.clone(),
        public_key: public_key.into(),
        dns_names: asked.dns_names.clone(),
        ip_addresses: asked.ip_addresses.iter().map(ToString::to_string).collect(),
        introduction,
    };
    let tls = Tls::open_issued(&config.tls, certificates).map_err(|error| error.to_string())?;
    let token = token.clone();
    let client =
        Client::secured(tls, &config.datacenter).of_node(config.node_name.as_str().into(), move || token.clone());
    let mut errors = Vec::new();
    let mut remaining: Vec<String> = servers.iter().rev().map(ToString::to_string).collect();
    let mut asked_leader = false;
    while let Some(server) = remaining.pop() {
        let response = tokio::time::timeout(RESPONSE_LIMIT, client.enroll(&server, message.clone())).await;
        match response.unwrap_or_else(|_| Err(AskError::Unknown(format!("no response within {RESPONSE_LIMIT:?}")))) {
            Ok(Reply::Enrolled(enrolled)) => return Ok(accept(config, key, enrolled)),
            Ok(Reply::Leader(leader)) if !leader.is_empty() && !asked_leader => {
                asked_leader = true;
                remaining.push(leader);
            }
            Ok(Reply::Leader(_)) => errors.push(format!("{server}: the servers have no leader")),
            Err(error) => errors.push(format!("{server}: {error}")),
        }
    }
    Err(errors.join("; "))
}

fn accept(config: &Config, key: Vec<u8>, enrolled: internal::Enrolled) -> Enrolled {
    let internal::Enrolled { certificate, authority, expires, server_authorities, settings } = enrolled;
    Enrolled {
        node: config.node_name.clone(),
        key: Encoded(key),
        certificate: Encoded(certificate.to_vec()),
        authority: Encoded(authority.to_vec()),
        issued: now(),
        expires,
        server_authorities: server_authorities.into_iter().map(|authority| Encoded(authority.to_vec())).collect(),
        settings: settings.map(settings_file),
    }
}

/// The settings as in a configuration file. Only these keys are accepted from a server.
fn settings_file(settings: NodeSettings) -> Value {
    let mut file = json!({
        "datacenter": settings.datacenter,
        "primary_datacenter": settings.primary_datacenter,
        "retry_join": settings.retry_join,
        "encrypt": settings.encrypt,
        "encrypt_verify_incoming": settings.encrypt_verify_incoming,
        "encrypt_verify_outgoing": settings.encrypt_verify_outgoing,
        "tls": {"internal_rpc": {"verify_server_hostname": settings.verify_server_hostname}},
        "acl": {
            "enabled": settings.acl_enabled,
            "default_policy": if settings.acl_allows_by_default { "allow" } else { "deny" },
            "enable_key_list_policy": settings.acl_key_list_policy,
        },
    });
    if !settings.agent_token.is_empty() {
        file["acl"]["tokens"] = json!({"agent": settings.agent_token});
    }
    file
}

fn read_introduction(token: &IntroToken) -> Result<String, String> {
    match token {
        IntroToken::Text(token) => Ok(Credential::expose(token).to_owned()),
        IntroToken::File(path) => {
            let text = std::fs::read_to_string(path)
                .map_err(|error| format!("intro_token_file: {}: {error}", path.display()))?;
            Ok(text.trim().to_owned())
        }
    }
}

/// Creates a private key (PKCS #8) and its public key, a point on P-256.
fn new_key() -> Result<(Vec<u8>, Vec<u8>), String> {
    let random = SystemRandom::new();
    let algorithm = &ECDSA_P256_SHA256_ASN1_SIGNING;
    let key = EcdsaKeyPair::generate_pkcs8(algorithm, &random).map_err(|_| "cannot create a key: no random numbers")?;
    let pair = EcdsaKeyPair::from_pkcs8(algorithm, key.as_ref(), &random).map_err(|error| error.to_string())?;
    Ok((key.as_ref().to_vec(), pair.public_key().as_ref().to_vec()))
}

/// Stores the certificate if there is a data directory. A sidecar also works without the file.
fn store(config: &Config, enrolled: &Enrolled) {
    let Some(data_dir): Option<&PathBuf> = config.data_dir.as_ref() else { return };
    if let Err(error) = enrolled.store(data_dir) {
        let path = data_dir.display();
        tracing::warn!(%path, %error, "cannot store this node's certificate; a restart needs the servers");
    }
}

/// The time until half of the certificate's life is over.
fn until_renewal(current: &Enrolled, now: i64) -> Duration {
    let due = current.issued + (current.expires - current.issued) / 2;
    Duration::from_secs(u64::try_from(due - now).unwrap_or(0))
}

/// Returns when no leader has been known for `limit`. A known leader resets the limit.
async fn unreachable(backend: &dyn Backend, limit: &mut Duration) {
    let mut silent = Duration::ZERO;
    while silent < *limit {
        if backend.contact().known_leader {
            (silent, *limit) = (Duration::ZERO, UNREACHABLE_LIMIT);
        }
        tokio::time::sleep(FIRST_PAUSE).await;
        silent += FIRST_PAUSE;
    }
}

/// Returns soon after the servers have named another CA than `own`.
async fn replaced(own: &Encoded, current: &mut watch::Receiver<Bytes>) {
    let own = fingerprint(&own.0);
    if current.wait_for(|current| !current.is_empty() && current[..] != own).await.is_err() {
        return std::future::pending().await;
    }
    spread().await;
}

/// Returns soon after the node has changed from `known` to another cluster. Its first cluster is no change.
async fn changed(cluster: &OwnCluster, known: &mut Option<ClusterId>) {
    // Does not fail, because `cluster` has the sender.
    let _ = cluster.changes().wait_for(|now| now.is_some_and(|now| *known.get_or_insert(now) != now)).await;
    spread().await;
}

async fn spread() {
    tokio::time::sleep(RENEWAL_SPREAD.mul_f64(rand::random_range(0.1..1.0))).await;
}

fn now() -> i64 {
    i64::try_from(Time::now().0 / 1000).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use lictor_backend::fake::Fake;
    use tokio::time::{Instant, sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_is_lost_right_after_a_renewal_counts_as_known() {
        let (backend, mut limit, renewed) = (Fake::new(), UNREACHABLE_AGAIN_LIMIT, Instant::now());
        let lose = async {
            sleep(FIRST_PAUSE / 2).await;
            backend.lose_leader(Duration::ZERO);
        };
        tokio::join!(unreachable(&*backend, &mut limit), lose);
        assert_eq!(renewed.elapsed(), UNREACHABLE_LIMIT);
    }

    #[tokio::test(start_paused = true)]
    async fn only_another_cluster_is_a_change() {
        let (cluster, mut known) = (OwnCluster::default(), None);
        for is_change in [false, true] {
            cluster.set(ClusterId::random());
            assert_eq!(timeout(RENEWAL_SPREAD * 2, changed(&cluster, &mut known)).await.is_ok(), is_change);
        }
    }

    #[test]
    fn certificates_are_renewed_after_half_of_their_life() {
        let bytes = || Encoded(Vec::new());
        let current = Enrolled {
            node: "a".into(),
            key: bytes(),
            certificate: bytes(),
            authority: bytes(),
            issued: 1000,
            expires: 3000,
            server_authorities: Vec::new(),
            settings: None,
        };
        for (now, expected) in [(1000, 1000), (1500, 500), (2000, 0), (9000, 0)] {
            assert_eq!(until_renewal(&current, now), Duration::from_secs(expected), "{now}");
        }
    }

    #[test]
    fn issued_settings_are_valid_in_a_configuration_file() {
        let settings = NodeSettings {
            datacenter: "dc2".into(),
            retry_join: vec!["10.0.0.1:8301".into()],
            acl_enabled: true,
            agent_token: "secret".into(),
            ..NodeSettings::default()
        };
        let file = settings_file(settings);
        lictor_config::check_keys(&file).unwrap();
        assert_eq!(
            (&file["acl"]["default_policy"], &file["acl"]["tokens"]["agent"]),
            (&json!("deny"), &json!("secret"))
        );
    }
}
