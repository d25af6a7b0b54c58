//! Adds the checksum and the signature to a request.
//!
//! Under Object Lock, AWS requires `Content-MD5` or `x-amz-checksum-*`. `object_store` offers only the latter, which several compatible
//! services refuse. AWS accepts `Content-MD5` only if it is signed, so the signature is added here too.

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, request::Parts};
use lictor_cloud_join::AwsCredentials;
use md5::{Digest, Md5};
use object_store::{
    aws::{AwsAuthorizer, AwsCredential},
    client::HttpRequest,
};

use super::BucketError;

/// Returns all headers of the request. It hashes the body twice, so it should not run on a thread of the runtime.
pub fn signed_headers(
    mut head: Parts,
    body: Bytes,
    credentials: AwsCredentials,
    region: &str,
) -> Result<HeaderMap, BucketError> {
    let AwsCredentials { key_id, secret_key, session_token: token } = credentials;
    // The authorizer panics for a value that does not fit into a header.
    header_value("access key's ID", &key_id)?;
    header_value("session token", token.as_deref().unwrap_or_default())?;
    header_value("region", region)?;

    if head.method == Method::PUT {
        head.headers.insert("content-md5", header_value("checksum", &BASE64_STANDARD.encode(Md5::digest(&body)))?);
    }

    let mut request = HttpRequest::from_parts(head, body.into());
    let credential = AwsCredential { key_id, secret_key, token };
    AwsAuthorizer::new(&credential, "s3", region).try_authorize(&mut request, None)?;
    Ok(request.into_parts().0.headers)
}

fn header_value(name: &str, text: &str) -> Result<HeaderValue, BucketError> {
    let invalid =
        |_| BucketError::Settings(format!("the {name} has a control character, such as a line end (remove it)"));
    HeaderValue::from_bytes(text.as_bytes()).map_err(invalid)
}
