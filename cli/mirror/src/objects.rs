//! Objects with an ID that the registry chooses: each is written with one request.

use futures_util::{StreamExt, TryStreamExt, stream};
use hyper::Method;
use lictor_api_client::query::Query;
use serde_json::Value;

use super::{
    domain::{Batch, Change, Outcome, UnwrittenItem},
    item::Item,
    registry::refusal,
};

/// The number of requests at the same time.
pub const CONCURRENT_REQUESTS: usize = 8;
/// The text that replaces a secret which the caller may not see.
pub const HIDDEN: &str = "<hidden>";

/// How objects of one kind are written.
pub struct Endpoint {
    /// The path, to which the ID is appended.
    pub path: &'static str,
    /// The method that creates an object.
    pub create: Method,
    /// Creates the body for an item with this name. The flag is whether the object exists.
    pub body: fn(&str, &Item, bool) -> Value,
}

impl Endpoint {
    /// Writes the changes of a batch.
    ///
    /// # Errors
    /// The registry is unavailable.
    pub async fn write(&self, batch: &Batch<'_>) -> anyhow::Result<Outcome> {
        self.write_with(batch, |query| query).await
    }

    /// As [`Self::write`], with the parameters that `complete` adds to each request that has a body.
    pub async fn write_with(&self, batch: &Batch<'_>, complete: fn(Query) -> Query) -> anyhow::Result<Outcome> {
        let writes: Vec<_> = batch.changes.iter().map(|change| self.write_one(batch, change, complete)).collect();
        let refused: Vec<Option<UnwrittenItem>> =
            stream::iter(writes).buffer_unordered(CONCURRENT_REQUESTS).try_collect().await?;
        Ok(Outcome::Written(refused.into_iter().flatten().collect()))
    }

    async fn write_one(
        &self,
        batch: &Batch<'_>,
        change: &Change<'_>,
        complete: fn(Query) -> Query,
    ) -> anyhow::Result<Option<UnwrittenItem>> {
        let refused = |reason: String| Ok(Some(UnwrittenItem { name: change.name.into(), reason: Some(reason) }));
        let present = change.present.map(|item| Query::of(self.path, &item.handle));
        let (method, query, body) = match (present, change.wanted) {
            (None, None) => return Ok(None),
            (Some(query), None) => (Method::DELETE, query, Value::Null),
            (Some(query), Some(item)) => (Method::PUT, query, (self.body)(change.name, item, true)),
            (None, Some(item)) => (self.create.clone(), Query::new(self.path), (self.body)(change.name, item, false)),
        };
        if has_hidden(&body) {
            return refused(format!("{} does not return its token", batch.to.other()));
        }

        let query = if body.is_null() { query } else { complete(query) };
        match batch.target().send(method, query, &body).await {
            Ok(_) => Ok(None),
            Err(error) => match refusal(&error) {
                Some(reason) => refused(reason),
                None => Err(error.into()),
            },
        }
    }
}

fn has_hidden(body: &Value) -> bool {
    ["Token", "SecretID"].iter().any(|field| body[field] == HIDDEN)
}
