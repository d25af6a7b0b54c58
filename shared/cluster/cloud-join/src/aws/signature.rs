//! Signs requests with AWS Signature Version 4.

use aws_lc_rs::{digest, hmac};
use http::{HeaderName, header::AUTHORIZATION};
use lictor_base::{
    text::hex,
    time::{Time, moment},
};

use super::credentials::Credentials;
use crate::client::Request;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// A POST request to the path `/` of a service.
pub struct Signable<'a> {
    pub region: &'a str,
    /// The service's name in signatures, such as `ec2`.
    pub service: &'a str,
    pub time: Time,
    /// The headers to sign, with names in lower case. The headers of the signature itself are added.
    pub headers: &'a [(&'static str, &'a str)],
    pub body: &'a str,
}

impl Signable<'_> {
    /// Adds the headers and their signature to the request.
    pub fn sign(&self, request: Request, credentials: &Credentials) -> Request {
        let date = self.date();
        let add = |request: Request, (name, value)| request.header(HeaderName::from_static(name), value);
        let request = self.all_headers(&date, credentials).into_iter().fold(request, add);
        request.header(AUTHORIZATION, self.authorization(credentials))
    }

    /// The signed headers, sorted.
    fn all_headers<'b>(&'b self, date: &'b str, credentials: &'b Credentials) -> Vec<(&'static str, &'b str)> {
        let mut headers = self.headers.to_vec();
        headers.push(("x-amz-date", date));
        headers.extend(credentials.session_token.as_deref().map(|token| ("x-amz-security-token", token)));
        headers.sort_unstable();
        headers
    }

    /// The value of the header `x-amz-date`.
    fn date(&self) -> String {
        moment(self.time).replace(['-', ':'], "")
    }

    /// The value of the `Authorization` header.
    fn authorization(&self, credentials: &Credentials) -> String {
        let date = self.date();
        let scope = format!("{}/{}/{}/aws4_request", &date[..8], self.region, self.service);

        let headers = self.all_headers(&date, credentials);
        let names: Vec<&str> = headers.iter().map(|(name, _)| *name).collect();
        let names = names.join(";");
        let lines: String = headers.iter().map(|(name, value)| format!("{name}:{}\n", value.trim())).collect();
        let canonical_request = format!("POST\n/\n\n{lines}\n{names}\n{}", digest(self.body));
        let text = format!("{ALGORITHM}\n{date}\n{scope}\n{}", digest(&canonical_request));

        let secret = format!("AWS4{}", credentials.secret_key);
        let key = scope.split('/').fold(secret.into_bytes(), |key, part| sign(&key, part));
        let signature = hex(sign(&key, &text));
        let id = &credentials.key_id;
        format!("{ALGORITHM} Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}")
    }
}

fn sign(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

/// The SHA-256 in hexadecimal digits.
fn digest(bytes: impl AsRef<[u8]>) -> String {
    hex(digest::digest(&digest::SHA256, bytes.as_ref()))
}

#[cfg(test)]
mod tests {
    use lictor_base::time::parse_moment;

    use super::*;

    /// The cases `post-vanilla` and `post-x-www-form-urlencoded` of AWS's test suite for this algorithm.
    #[test]
    fn signatures_of_the_test_suite() {
        let credentials = Credentials {
            key_id: "AKIDEXAMPLE".into(),
            secret_key: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".into(),
            session_token: None,
        };
        let host = ("host", "example.amazonaws.com");
        let form = ("content-type", "application/x-www-form-urlencoded");
        for (headers, body, expected) in [
            (&[host][..], "", "5da7c1a2acd57cee7505fc6676e4e544621c30862966e37dddb68e92efbe5d6b"),
            (&[form, host], "Param1=value1", "ff11897932ad3f4e8b18135d722051e5ac45fc38421b1da7b9d196a0fe09473a"),
        ] {
            let time = parse_moment("2015-08-30T12:36:00Z").unwrap();
            let request = Signable { region: "us-east-1", service: "service", time, headers, body };
            assert_eq!(request.date(), "20150830T123600Z");
            let signed = request.authorization(&credentials);
            let scope = "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, ";
            assert!(signed.starts_with(scope) && signed.ends_with(&format!("Signature={expected}")), "{signed}");
        }
    }
}
