//! The connection to an agent, which all its watches and clients share.

use std::time::Duration;

use lictor_proto::v1::registry_client::RegistryClient;
use tokio::sync::watch;
use tonic::{
    service::interceptor::InterceptedService,
    transport::{Channel, Endpoint, Uri},
};

use crate::{
    Config, ConfigError, Endpoints, InvalidAddress, Keys, Service, TokenInterceptor, WatchedKeys, follow::follow,
    keys::KeyWatch, resets::with_reset_limits, service::ServiceWatch, token::TokenSource,
};

/// The default address of an agent.
pub const LOCAL_AGENT: &str = "http://127.0.0.1:8502";

/// One key or instance may exceed the default of gRPC, which is 4 MiB.
const MAX_MESSAGE_BYTES: usize = 256 << 20;
const CONNECT_LIMIT: Duration = Duration::from_secs(3);
/// The connection to an agent that has disappeared is closed after the sum of these two times.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_LIMIT: Duration = Duration::from_secs(5);

/// The generated client of `lictor.v1`, with a token.
pub type Client = RegistryClient<InterceptedService<Channel, TokenInterceptor>>;

/// An agent, usually the one on this host. Clones share one connection, which is established on first use.
///
/// It must be created within a Tokio runtime.
#[derive(Clone, Debug)]
pub struct Agent {
    channel: Channel,
    pub(crate) uri: Uri,
    pub(crate) token: TokenInterceptor,
}

impl Agent {
    /// The agent and the token in [Consul's variables](Config::from_env). Without any, the same as [`Agent::local`].
    ///
    /// # Errors
    /// As [`Agent::new`].
    pub fn from_env() -> Result<Self, ConfigError> {
        Self::new(&Config::from_env())
    }

    /// The agent that `config` describes. Its files are read once, by this call.
    ///
    /// # Errors
    /// A value or a file is invalid. The agent is not contacted: a refused token shows in [`Endpoints::trouble`].
    pub fn new(config: &Config) -> Result<Self, ConfigError> {
        let token = config.token.as_ref().map(TokenSource::load).transpose()?.unwrap_or_default();
        let url = config.url()?;
        let uri = endpoint(&url)?.uri().clone();
        let channel = match url.strip_prefix("https://") {
            None => endpoint(&url)?.connect_lazy(),
            Some(authority) => {
                let connector = config.tls.connector(&uri)?;
                let connector = tower::service_fn(move |_| connector.clone().connect());
                // If the application enables tonic's own TLS, tonic refuses `https` with another connector.
                endpoint(&format!("http://{authority}"))?.origin(uri.clone()).connect_with_connector_lazy(connector)
            }
        };
        Ok(Self { channel, uri, token })
    }

    /// The agent at [`LOCAL_AGENT`], without a token.
    #[must_use]
    pub fn local() -> Self {
        Self::anonymous(&with_limits(Endpoint::from_static(LOCAL_AGENT)))
    }

    /// The agent whose gRPC API is at `address`, for example `http://127.0.0.1:8502`, without a token or TLS.
    ///
    /// # Errors
    /// If the address is invalid. The agent is not contacted.
    pub fn at(address: &str) -> Result<Self, InvalidAddress> {
        Ok(Self::anonymous(&endpoint(address)?))
    }

    fn anonymous(endpoint: &Endpoint) -> Self {
        Self { channel: endpoint.connect_lazy(), uri: endpoint.uri().clone(), token: TokenInterceptor::default() }
    }

    /// The generated client for the whole API. Its requests carry the token.
    #[must_use]
    pub fn client(&self) -> Client {
        RegistryClient::with_interceptor(self.channel.clone(), self.token.clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Like [`Agent::client`], but its requests carry **no token**.
    #[must_use]
    pub fn registry(&self) -> RegistryClient<Channel> {
        RegistryClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Watches the instances of a service. The set is empty, with the state unknown, until the agent has answered.
    #[must_use]
    pub fn watch(&self, service: Service) -> watch::Receiver<Endpoints> {
        follow(self.clone(), ServiceWatch::new(service))
    }

    /// Watches a key or a folder in the agent's datacenter. Clones of the receiver share one stream and one copy.
    #[must_use]
    pub fn watch_keys(&self, keys: Keys) -> watch::Receiver<WatchedKeys> {
        follow(self.clone(), KeyWatch::new(keys))
    }
}

fn endpoint(address: &str) -> Result<Endpoint, InvalidAddress> {
    let endpoint = Endpoint::from_shared(address.to_owned());
    endpoint.map(with_limits).map_err(|source| InvalidAddress::new(address, Some(source)))
}

fn with_limits(endpoint: Endpoint) -> Endpoint {
    with_reset_limits(endpoint)
        .connect_timeout(CONNECT_LIMIT)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_LIMIT)
        .keep_alive_while_idle(true)
}
