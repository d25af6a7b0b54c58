//! Recognises requests that a browser sends for a page of another origin.
//!
//! Browsers name the relation in `Sec-Fetch-Site`, but only to HTTPS and loopback addresses. Otherwise `Origin` is compared with
//! the requested host. Other clients send neither header.

use http::{HeaderMap, HeaderName, header};

pub const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
/// Lictor's web page sends this header, because a reverse proxy may replace `Host`. A page of another origin can send it only
/// after a preflight request has allowed that origin.
const OWN_PAGE: HeaderName = HeaderName::from_static("x-lictor-page");

pub fn is_cross_site(headers: &HeaderMap) -> bool {
    if let Some(site) = headers.get(FETCH_SITE) {
        // `same-site` includes other ports and sibling domains. `none` is an action of the user.
        return site != "same-origin" && site != "none";
    }
    headers.contains_key(header::ORIGIN) && !headers.contains_key(OWN_PAGE) && !is_origin_requested(headers)
}

/// Whether `Origin` names the host and port that the browser has requested.
fn is_origin_requested(headers: &HeaderMap) -> bool {
    let text = |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
    let Some((_, origin)) = text(header::ORIGIN).and_then(|origin| origin.split_once("://")) else { return false };
    let hosts = [text(header::HOST), text(FORWARDED_HOST).and_then(|hosts| hosts.split(',').next())];
    hosts.into_iter().flatten().any(|host| host.trim().eq_ignore_ascii_case(origin))
}
