//! Answers other nodes that ask for tokens which they do not have (`lictor_backend::tokens`). A caller with a token's
//! secret may know its permissions.

use futures_util::future::try_join_all;
use lictor_acl::{Credential, TOKENS_AT_ONCE};
use lictor_backend::Fetch;

use crate::{
    Context, Failure,
    answer::{Answer, encode},
};

pub(crate) async fn answer(context: &Context, fetch: &Fetch) -> Result<Answer, Failure> {
    let secrets: Vec<String> =
        serde_json::from_slice(&fetch.body).map_err(|_| Failure::BadRequest("Expected a list of secrets".into()))?;
    if secrets.len() > TOKENS_AT_ONCE {
        return Err(Failure::BadRequest(format!("At most {TOKENS_AT_ONCE} tokens can be requested at once")));
    }
    let rows = secrets
        .iter()
        .map(async |secret| context.authority.rows_for(&Credential::new(secret), fetch.crossed, fetch.claimant).await);
    Ok(Answer::json(encode(&try_join_all(rows).await?, false)))
}
