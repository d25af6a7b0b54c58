//! Answers other nodes that ask for tokens which they do not have (`lictor_backend::tokens`). A caller with a token's
//! secret may know its permissions.

use lictor_acl::{Credential, TOKENS_AT_ONCE};
use lictor_backend::{Fetch, Fetched};

use crate::{
    Context, Failure,
    answer::{Answer, encode},
};

pub(crate) async fn answer(context: &Context, fetch: &Fetch) -> Result<Option<Fetched>, Failure> {
    let secrets: Vec<String> =
        serde_json::from_slice(&fetch.body).map_err(|_| Failure::BadRequest("Expected a list of secrets".into()))?;
    if secrets.len() > TOKENS_AT_ONCE {
        return Err(Failure::BadRequest(format!("At most {TOKENS_AT_ONCE} tokens can be requested at once")));
    }

    let secrets: Vec<_> = secrets.iter().map(|secret| Credential::new(secret)).collect();
    let found = context.authority.answer_lookup(&secrets, fetch.seen_of_primary, fetch.crossed, fetch.claimant).await?;
    let fetched = Answer::json(encode(&found.rows, false)).into_fetched();
    Ok(fetched.map(|fetched| Fetched { primary_position: found.positions.primary, ..fetched }))
}
