//! Refuses a page whose own name resolves to this agent (DNS rebinding). The browser takes the agent for that page's origin, so only
//! `Host` shows it. Over HTTPS, the certificate stops such a page.

use http::{HeaderMap, HeaderName, header, request::Parts};
use lictor_acl::Denial;
use lictor_base::query::Query;
use lictor_net::{cross_site::FETCH_SITE, limits::Claimant};

use super::caller::Caller;
use crate::{Context, Failure, Settings};

const FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
const REFUSAL: Failure = Failure::Forbidden(
    "Host refused: a browser without a token needs an IP address, localhost or the node's name. To allow this name, add it to \
     http_config.allowed_hosts",
);

/// Whether a browser has asked for a name that anybody may have pointed at this agent.
pub(super) fn is_possible(headers: &HeaderMap, settings: &Settings) -> bool {
    // It is the first header of most requests, so a scan is cheaper than a lookup.
    let Some((_, host)) = headers.iter().find(|(name, _)| **name == header::HOST) else { return false };
    !is_address(host.as_bytes()) && is_browser(headers) && !host.to_str().is_ok_and(|host| is_own_name(host, settings))
}

/// Such a page has no token. It may still get the web UI's files, and read if that gives it nothing, so that the user can enter one.
pub(super) async fn check(context: &Context, head: &Parts, claimant: Claimant) -> Result<(), Failure> {
    let authority = &context.authority;
    if authority.is_enabled() && head.method.is_safe() && head.uri.path().starts_with(&context.settings.page.path) {
        return Ok(());
    }

    let query = Query::parse(head.uri.query().unwrap_or_default());
    let token = Caller::new(&head.headers, &query, None, authority).token;
    if authority.identify_for(&token, claimant).await.is_ok_and(|caller| authority.is_authenticated(&token, &caller)) {
        return Ok(());
    }

    let gets_nothing = match authority.identify_for(&authority.own().default, claimant).await {
        Ok(caller) => caller.rights.fingerprint() == authority.denied_caller().rights.fingerprint(),
        Err(Denial::NotFound) => true,
        // The servers may answer a moment later, when the request itself is checked.
        Err(unknown) => return Err(unknown.into()),
    };
    if head.method.is_safe() && gets_nothing { Ok(()) } else { Err(REFUSAL) }
}

/// A browser reads every host of digits and dots as an address. The range also has the colon of the port, and a slash, which no name has.
fn is_address(host: &[u8]) -> bool {
    host.starts_with(b"[") || host.iter().all(|byte| (b'.'..=b':').contains(byte))
}

/// A page can replace `User-Agent`, but cannot remove `Accept-Language`. Node.js sends that too, with a `Sec-Fetch-Mode` that no
/// browser sends without `Sec-Fetch-Site`.
fn is_browser(headers: &HeaderMap) -> bool {
    let program = headers.get(header::USER_AGENT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    (program.starts_with("Mozilla/") && !program.contains("PowerShell"))
        || headers.contains_key(header::ORIGIN)
        || headers.contains_key(FETCH_SITE)
        || (headers.contains_key(header::ACCEPT_LANGUAGE) && !headers.contains_key(FETCH_MODE))
}

fn is_own_name(host: &str, settings: &Settings) -> bool {
    let name = host.split_once(':').map_or(host, |(name, _)| name).trim_suffix('.').to_ascii_lowercase();
    let is_within =
        |domain: &str| name.strip_suffix(domain).is_some_and(|start| start.is_empty() || start.ends_with('.'));
    let mut listed = settings.access.hosts.iter().chain([&settings.identity.node_name]);
    is_within("localhost")
        || is_within(&settings.dns.0.to_ascii_lowercase())
        || listed.any(|own| own.eq_ignore_ascii_case(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn browsers_are_told_from_other_clients() {
        for (headers, expected) in [
            (&[("user-agent", "Mozilla/5.0 (X11; Linux x86_64) Firefox/140.0")][..], true),
            (&[("user-agent", "curl/8"), ("accept-language", "")], true),
            (&[("origin", "null")], true),
            (&[("sec-fetch-site", "same-origin"), ("sec-fetch-mode", "cors")], true),
            (&[("user-agent", "Go-http-client/1.1"), ("referer", "http://consul:8500/v1/kv")], false),
            (&[("user-agent", "node"), ("accept-language", "*"), ("sec-fetch-mode", "cors")], false),
            (&[("user-agent", "Mozilla/5.0 (Windows NT; en-US) WindowsPowerShell/5.1")], false),
            (&[], false),
        ] {
            let map = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
            assert_eq!(is_browser(&map), expected, "{headers:?}");
        }
    }
}
