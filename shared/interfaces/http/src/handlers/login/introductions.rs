//! Verifies the introductions of sidecars that request their settings (`auto_config`). `acl::login::Introductions` has the
//! rules; keys that the issuer publishes are fetched as for logins.

use std::sync::Arc;

use lictor_acl::login::{Introductions, KeySet, LoginError};
use lictor_base::time::Time;
use lictor_net::outbound::Outbound;
use lictor_telemetry::log_interval::LogInterval;

use super::{authenticators::published_keys, published_keys::PublishedKeys};

/// The name of the issuer in the log and in errors.
const NAME: &str = "auto_config";

pub struct IntroductionVerifier {
    introductions: Introductions,
    /// `None` if the configuration contains the keys.
    keys: Option<Arc<PublishedKeys>>,
}

impl IntroductionVerifier {
    /// Creates a verifier. It sends requests only when a node presents an introduction.
    pub fn new(introductions: Introductions) -> Self {
        let outbound = Arc::new(Outbound::default());
        let keys = published_keys(&NAME.into(), introductions.jwt().source(), outbound).map(Arc::new);
        Self { introductions, keys }
    }

    /// Checks whether a JWT introduces this node, and logs why not. This may take several seconds if the issuer does not
    /// answer.
    ///
    /// # Errors
    /// [`LoginError`], for the operator.
    pub async fn check(&self, introduction: &str, node: &str) -> Result<(), LoginError> {
        static INTERVAL: LogInterval = LogInterval::seconds(1);
        let checked = self.verify(introduction, node).await;
        if let Err(reason) = &checked
            // The log already has the outage.
            && !matches!(reason, LoginError::Unavailable(_))
            && INTERVAL.is_over()
        {
            tracing::warn!(node, %reason, "introduction refused");
        }
        checked
    }

    async fn verify(&self, introduction: &str, node: &str) -> Result<(), LoginError> {
        let jwt = self.introductions.jwt();
        let identity = match &self.keys {
            None => jwt.identify(introduction, &KeySet::default(), Time::now())?,
            Some(keys) => keys.identify(jwt, introduction).await?,
        };
        self.introductions.check(&identity, node)
    }
}
