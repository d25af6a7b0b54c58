//! URLs of outgoing requests. Passwords are sent as Basic authorization and never displayed, and neither are the
//! values of a query, which is where many services take their keys.

use std::{fmt, ops::Range, str::FromStr};

use base64::{Engine, prelude::BASE64_STANDARD};
use hickory_resolver::proto::rr::Name;
use http::{HeaderValue, Uri, uri::Authority};
use lictor_base::query::decode_bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use url::{Position, Url};

/// Replaces a password in messages, as in Go's client.
const HIDDEN: &str = "***";
/// The characters that are percent-encoded in a query, in addition to those outside ASCII. Go sends them as they are;
/// hyper cannot.
const ENCODED_IN_QUERY: &AsciiSet = &AsciiSet::EMPTY.add(b' ').add(b'"').add(b'<').add(b'>');
/// The characters that are percent-encoded in a path, as in Go.
const ENCODED_IN_PATH: &AsciiSet = &ENCODED_IN_QUERY.add(b'\\').add(b'^').add(b'`').add(b'{').add(b'|').add(b'}');
/// The characters that servers percent-encode in the value of a parameter (RFC 3986, 2.3).
const ENCODED_IN_VALUE: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// An `http://` or `https://` URL. `Display` and `Debug` hide its password and the values of its query.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpUrl {
    uri: Uri,
    authority: Authority,
    /// The host to connect to.
    host: String,
    port: u16,
    /// The original URL without its secrets.
    redacted: String,
}

/// A text is not a URL of HTTP.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("parse {text:?}: {problem}")]
pub struct UrlError {
    /// Without its secrets.
    text: String,
    problem: String,
}

impl HttpUrl {
    pub fn parse(text: &str) -> Result<Self, UrlError> {
        if !has_scheme(text, "://") {
            let example = without_query_values(&without_logins(&format!("http://{text}")));
            let problem = format!("missing protocol scheme (try {example:?})");
            return Err(UrlError { text: example["http://".len()..].into(), problem });
        }

        let redacted = without_query_values(&without_logins(text));
        let invalid = |problem: &dyn fmt::Display| UrlError { text: redacted.clone(), problem: problem.to_string() };
        let uri = Uri::from_str(&encoded(text)).map_err(|error| invalid(&error))?;
        let default_port = match uri.scheme_str() {
            Some("http") => 80,
            Some("https") => 443,
            other => {
                let scheme = other.unwrap_or_default();
                return Err(invalid(&format_args!("unsupported protocol scheme {scheme:?} (use http or https)")));
            }
        };

        let authority = uri.authority().filter(|authority| !without_user(authority).is_empty());
        let authority = authority.cloned().ok_or_else(|| invalid(&"no host in URL"))?;
        let port = match without_user(&authority).strip_prefix(authority.host()).unwrap_or_default() {
            "" | ":" => default_port,
            port => port[1..].parse().map_err(|_| invalid(&format_args!("invalid port {port:?} after host")))?,
        };
        // The zone of an IPv6 address follows an encoded percent sign (RFC 6874).
        let host = authority.host().replacen("%25", "%", 1);
        Ok(Self { uri, authority, host, port, redacted })
    }

    /// Hides the parameters of this URL's query where a text repeats them, as the pages of redirects and errors do.
    pub fn hide_query_in(&self, mut text: String) -> String {
        for parameter in self.uri.query().unwrap_or_default().split('&').filter(|parameter| !parameter.is_empty()) {
            let Some((name, value)) = name_and_value(parameter) else {
                // A word alone, such as `ready`, may also be a part of the answer.
                for separator in ['?', '&'] {
                    text = text.replace(&format!("{separator}{parameter}"), &format!("{separator}{HIDDEN}"));
                }
                continue;
            };

            text = text.replace(parameter, &format!("{name}={HIDDEN}"));
            // A redirect to a login page has the URL as the value of a parameter.
            let nested = utf8_percent_encode(value, ENCODED_IN_VALUE);
            text = text.replace(&format!("{name}%3D{nested}"), &format!("{name}%3D{HIDDEN}"));
        }
        text
    }

    /// Sets the port unless the URL names one.
    pub(super) fn with_default_port(self, port: u16) -> Self {
        Self { port: self.authority.port_u16().unwrap_or(port), ..self }
    }

    /// Resolves the location of a redirect (RFC 3986, 5.2).
    pub fn join(&self, location: &str) -> Result<Self, UrlError> {
        let (base, reference) = if Self::is_relative(location) {
            (self.clone(), location)
        } else if location.starts_with("//") {
            (Self::parse(&format!("{}:{location}", self.scheme()))?, "")
        } else {
            (Self::parse(location)?, "")
        };

        // `Url` has the rules of browsers, which refuse zones and empty hosts, encode more under the scheme `http`,
        // and take a backslash for a slash. So it gets only the target.
        let (path, rest) = reference.split_at(reference.find('?').unwrap_or(reference.len()));
        let reference = path.replace('\\', "%5C") + rest;
        let joined = Url::parse(&format!("target://host{}", base.target())).and_then(|url| url.join(&reference));
        let joined =
            joined.map_err(|error| UrlError { text: without_query_values(location), problem: error.to_string() })?;
        let target = &joined[Position::BeforePath..Position::AfterQuery];
        Self::parse(&format!("{}://{}{target}", base.scheme(), base.authority))
    }

    /// Whether a redirect's location has no host.
    pub fn is_relative(location: &str) -> bool {
        !has_scheme(location, ":") && !location.starts_with("//")
    }

    /// Whether a redirect's location has the scheme, the host and the port of this URL.
    pub fn is_own_address(&self, location: &str) -> bool {
        self.join(location).is_ok_and(|next| {
            (next.is_secured(), next.host(), next.port) == (self.is_secured(), self.host(), self.port)
        })
    }

    /// Whether credentials for this URL's host may be sent to the host of `other`: the same
    /// host or a subdomain, as in Go's client.
    pub fn trusts(&self, other: &Self) -> bool {
        let own = self.host().to_ascii_lowercase();
        let other = other.host().to_ascii_lowercase();
        other == own || other.strip_suffix(&own).is_some_and(|rest| rest.ends_with('.') && !other.starts_with('['))
    }

    /// The `Referer` after a redirect to `next`. The URL may have a secret, so it goes only where credentials go, and
    /// never from TLS to a plain connection.
    pub(super) fn referer_for(&self, next: &Self) -> Option<HeaderValue> {
        if !self.trusts(next) || (self.is_secured() && !next.is_secured()) {
            return None;
        }
        format!("{}://{}{}", self.scheme(), without_user(&self.authority), self.target()).into_bytes().try_into().ok()
    }

    pub(super) fn scheme(&self) -> &str {
        self.uri.scheme_str().unwrap_or_default()
    }

    /// Whether the URL requires TLS.
    pub(super) fn is_secured(&self) -> bool {
        self.uri.scheme_str() == Some("https")
    }

    /// The host to connect to. A URL like `http://:8080/` refers to this host.
    pub fn host(&self) -> &str {
        if self.host.is_empty() { "localhost" } else { &self.host }
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }

    /// The path and the query string.
    pub(super) fn target(&self) -> String {
        let target = self.uri.path_and_query().map_or("/", |target| target.as_str());
        // The path of `http://a?b` is empty, which is invalid in a request line.
        if target.starts_with('/') { target.into() } else { format!("/{target}") }
    }

    /// The value of the `Host` header. It has no zone, which means nothing to the server, and no empty port.
    pub(super) fn host_header(&self) -> Option<HeaderValue> {
        let mut host = without_user(&self.authority).trim_end_matches(':').to_owned();
        if let Some(start) = host.find('%') {
            let length = host[start..].find(']')?;
            host.drain(start..start + length);
        }
        host.try_into().ok()
    }

    /// The decoded user and password.
    pub(super) fn login(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        let (login, _) = self.authority.as_str().rsplit_once('@')?;
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        Some((decode_bytes(user), decode_bytes(password)))
    }

    /// The user and the password as Basic authorization (RFC 7617).
    pub(super) fn authorization(&self) -> Option<HeaderValue> {
        let (user, password) = self.login()?;
        let login = [user, password].join(&b':');
        let mut value = HeaderValue::from_str(&format!("Basic {}", BASE64_STANDARD.encode(login))).ok()?;
        value.set_sensitive(true);
        Some(value)
    }
}

impl fmt::Display for HttpUrl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.redacted)
    }
}

impl fmt::Debug for HttpUrl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.redacted, formatter)
    }
}

/// Encodes the characters that people write in a URL and a request cannot have, and removes the fragment.
fn encoded(url: &str) -> String {
    let url = url.split('#').next().unwrap_or_default();
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let (rest, query) = rest.split_at(rest.find('?').unwrap_or(rest.len()));
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (login, address) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
    let (host, port) = address.split_at(address.find(':').unwrap_or(address.len()));

    let login = login.replace(' ', "%20");
    let international = if host.is_ascii() { None } else { Name::from_utf8(host).ok() };
    let host = international.map_or_else(|| host.to_owned(), |name| name.to_ascii());
    let path = utf8_percent_encode(path, ENCODED_IN_PATH);
    let query = utf8_percent_encode(query, ENCODED_IN_QUERY);
    format!("{scheme}://{login}{host}{port}{path}{query}")
}

/// The authority without user and password.
fn without_user(authority: &Authority) -> &str {
    authority.as_str().rsplit('@').next().unwrap_or_default()
}

/// Whether a reference starts with a scheme and `mark`. A colon later in the text does not count.
fn has_scheme(reference: &str, mark: &str) -> bool {
    reference.find([':', '/', '?', '#']).is_some_and(|at| at > 0 && reference[at..].starts_with(mark))
}

/// Replaces the passwords of all URLs in a text, also those that a query may have: `http://user:***@host/?key=***`. A URL
/// ends at white space. If it is malformed, this may hide more.
pub fn without_passwords(text: &str) -> String {
    let mut redacted = String::with_capacity(text.len());
    for piece in without_logins(text).split_inclusive(char::is_whitespace) {
        let word = piece.trim_end();
        let (before, url) = word.split_at(word.find("://").unwrap_or(word.len()));
        redacted.extend([before, &without_query_values(url), &piece[word.len()..]]);
    }
    redacted
}

/// Replaces the values in the query of one URL. A fragment counts as a part of the last value, which may contain `#`.
fn without_query_values(url: &str) -> String {
    let Some((address, query)) = url.split_once('?') else { return url.into() };
    let hide = |parameter: &str| match name_and_value(parameter) {
        Some((name, _)) => format!("{name}={HIDDEN}"),
        None if parameter.is_empty() => String::new(),
        None => HIDDEN.into(),
    };
    format!("{address}?{}", query.split('&').map(hide).collect::<Vec<_>>().join("&"))
}

/// `None` for a parameter without a value. It may be a key itself, and end with the padding of Base64.
fn name_and_value(parameter: &str) -> Option<(&str, &str)> {
    parameter.split_once('=').filter(|(_, value)| value.contains(|character| character != '='))
}

/// Replaces the password before the host of each URL in a text, as in error messages of Go's client.
fn without_logins(text: &str) -> String {
    let mut redacted = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find("://") {
        let (before, after) = rest.split_at(at + "://".len());
        redacted.push_str(before);
        rest = after;
        if let Some(password) = password(after) {
            redacted.push_str(&after[..password.start]);
            redacted.push_str(HIDDEN);
            rest = &after[password.end..];
        }
    }
    redacted + rest
}

/// The position of the password in the text after a scheme.
fn password(rest: &str) -> Option<Range<usize>> {
    let word = rest.split(char::is_whitespace).next()?;
    let authority = word.split(['/', '?', '#']).next()?;
    let start = authority.find(':')? + 1;
    let end = match authority.rfind('@') {
        Some(end) => end,
        // A port that is not a number must be the start of a password that contains `/`, `?` or `#`.
        None if !authority.starts_with('[') && !authority[start..].bytes().all(|byte| byte.is_ascii_digit()) => {
            word.rfind('@')?
        }
        None => return None,
    };
    (start <= end).then_some(start..end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_hidden_in_any_text() {
        for (text, expected) in [
            ("http://user:secret@host/a?b=secret", "http://user:***@host/a?b=***"),
            ("http://host?a=secret&b=se=cr?et;c=d&&e=sec#ret", "http://host?a=***&b=***&&e=***"),
            ("http://host/?secret&c2VjcmV0cw==", "http://host/?***&***"),
            ("http://host/?next=http://u:secret@b/?k=secret", "http://host/?next=***"),
            ("http://user:sec?ret@host/?a=secret", "http://user:***@host/?a=***"),
            (
                "why? see\thttp://a/?b=secret\u{a0}or s3://c?d=secret\n",
                "why? see\thttp://a/?b=***\u{a0}or s3://c?d=***\n",
            ),
            ("http://host/?", "http://host/?"),
            ("http://user:se:cr@et@host/", "http://user:***@host/"),
            ("http://:secret@host/", "http://:***@host/"),
            ("http://user:@host/", "http://user:***@host/"),
            ("http://user:sec/ret@host/", "http://user:***@host/"),
            ("http://user:se://cret@host/", "http://user:***@host/"),
            ("http://user:sec%2Fret@host", "http://user:***@host"),
            (
                "curl -u a:b http://a:80/ https://u:secret@b:1/x@y -v",
                "curl -u a:b http://a:80/ https://u:***@b:1/x@y -v",
            ),
            ("http://user@host/", "http://user@host/"),
            ("http://host:80/a@b", "http://host:80/a@b"),
            ("http://[::1]:80/a@b", "http://[::1]:80/a@b"),
            ("http://host/a:b@c", "http://host/a:b@c"),
            ("a:b@c", "a:b@c"),
            ("://", "://"),
            ("", ""),
        ] {
            assert_eq!(without_passwords(text), expected);
        }
    }

    #[test]
    fn urls_become_requests() {
        for (text, host, port, target, header) in [
            ("http://127.0.0.1:8080/health?a=b#c", "127.0.0.1", 8080, "/health?a=b", "127.0.0.1:8080"),
            ("https://user:secret@a.test", "a.test", 443, "/", "a.test"),
            ("http://[::1]:1/a b", "[::1]", 1, "/a%20b", "[::1]:1"),
            ("http://a:/ü|%2F[1]?q={a=\"b\"}>0#ü", "a", 80, "/%C3%BC%7C%2F[1]?q={a=%22b%22}%3E0", "a"),
            ("http://bücher.test:1/", "xn--bcher-kva.test", 1, "/", "xn--bcher-kva.test:1"),
            ("http://[fe80::1%25eth0]:1/", "[fe80::1%eth0]", 1, "/", "[fe80::1]:1"),
            ("HTTP://a?b", "a", 80, "/?b", "a"),
            ("http://:8080/", "localhost", 8080, "/", ":8080"),
        ] {
            let url = HttpUrl::parse(text).unwrap();
            assert_eq!((url.host(), url.port(), url.target().as_str()), (host, port, target), "{text}");
            assert_eq!(url.host_header().unwrap(), header, "{text}");
        }
    }

    #[test]
    fn url_errors_hide_the_password() {
        for (text, expected) in [
            ("127.0.0.1:80/a", "parse \"127.0.0.1:80/a\": missing protocol scheme (try \"http://127.0.0.1:80/a\")"),
            ("localhost:80", "parse \"localhost:80\": missing protocol scheme (try \"http://localhost:80\")"),
            ("u:secret@a", "parse \"u:***@a\": missing protocol scheme (try \"http://u:***@a\")"),
            ("", "parse \"\": missing protocol scheme (try \"http://\")"),
            ("ftp://u:secret@a/", "parse \"ftp://u:***@a/\": unsupported protocol scheme \"ftp\" (use http or https)"),
            ("a/?k=secret", "parse \"a/?k=***\": missing protocol scheme (try \"http://a/?k=***\")"),
            ("http://a b/?k=a secret", "parse \"http://a b/?k=***\": "),
            ("http://a:99999/", "parse \"http://a:99999/\": invalid port \":99999\" after host"),
            ("http://u:sec/ret@a", "parse \"http://u:***@a\": "),
            ("http:///a", "parse \"http:///a\": "),
            ("http://a b/", "parse \"http://a b/\": "),
            ("http://", "parse \"http://\": "),
        ] {
            let error = HttpUrl::parse(text).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{text}: {error}");
        }
    }

    #[test]
    fn a_repeated_query_is_hidden() {
        let url = HttpUrl::parse("http://a/b?ready&key=se/cret&v=1").unwrap();
        assert_eq!(format!("{url} {url:?}"), r#"http://a/b?***&key=***&v=*** "http://a/b?***&key=***&v=***""#);
        for (text, expected) in [
            ("Cannot GET /b?ready&key=se/cret&v=1", "Cannot GET /b?***&key=***&v=***"),
            ("<a href='/b/?key=se/cret&amp;v=1'>", "<a href='/b/?key=***&amp;v=***'>"),
            ("/login?next=%2Fb%3Fkey%3Dse%2Fcret", "/login?next=%2Fb%3Fkey%3D***"),
            ("1 of 1 ready", "1 of 1 ready"),
        ] {
            assert_eq!(url.hide_query_in(text.into()), expected);
        }
    }

    #[test]
    fn users_are_sent_decoded() {
        for (url, login) in [
            ("http://user:p%40ss%3a@a/", Some(&b"user:p@ss:"[..])),
            ("http://us%20er@a/", Some(b"us er:")),
            ("http://user:p:w+%FF@a/", Some(b"user:p:w+\xff")),
            ("http://a/b@c", None),
        ] {
            let sent = HttpUrl::parse(url).unwrap().authorization();
            let expected = login.map(|login| format!("Basic {}", BASE64_STANDARD.encode(login)));
            assert_eq!(sent.as_ref().and_then(|value| value.to_str().ok()), expected.as_deref(), "{url}");
            assert!(sent.is_none_or(|value| value.is_sensitive()));
        }
    }

    #[test]
    fn redirects_are_resolved() {
        let base = HttpUrl::parse("http://u:p@a:1/b/c/d?q").unwrap();
        for (location, expected) in [
            ("https://b/x", "https://b/x"),
            ("https://b/x/../y?z", "https://b/y?z"),
            ("//b/x", "http://b/x"),
            ("/login?next=http://b/", "http://u:***@a:1/login?next=http://b/"),
            ("x?y=http://b/", "http://u:***@a:1/b/c/x?y=http://b/"),
            ("../x", "http://u:***@a:1/b/x"),
            ("./", "http://u:***@a:1/b/c/"),
            ("..", "http://u:***@a:1/b/"),
            ("../../../../x", "http://u:***@a:1/x"),
            ("?r", "http://u:***@a:1/b/c/d?r"),
            ("#f", "http://u:***@a:1/b/c/d?q"),
            ("a b", "http://u:***@a:1/b/c/a%20b"),
            ("/\\b/x?y='z'", "http://u:***@a:1/%5Cb/x?y='z'"),
            ("/x?c=\\d", "http://u:***@a:1/x?c=\\d"),
            ("/.//b/x", "http://u:***@a:1//b/x"),
        ] {
            let next = base.join(location).unwrap();
            let (address, query) = expected.split_once('?').unzip();
            assert_eq!(next.to_string().split('?').next(), address.or(Some(expected)), "{location}");
            assert_eq!(next.uri.query(), query, "{location}");
        }
        assert!(base.join("ftp://a/").is_err());
        for origin in ["http://:8080", "http://[fe80::1%25eth0]:1", "http://A:80"] {
            let next = HttpUrl::parse(&format!("{origin}/a/b")).unwrap().join("../c").unwrap();
            assert_eq!(next.to_string(), format!("{origin}/c"));
        }
    }

    #[test]
    fn the_referer_reveals_no_secret() {
        let url = HttpUrl::parse("https://u:p@a/b?key").unwrap();
        for (next, expected) in [("/c", Some("https://a/b?key")), ("https://b/", None), ("http://a/", None)] {
            assert_eq!(url.referer_for(&url.join(next).unwrap()), expected.map(HeaderValue::from_static), "{next}");
        }
    }

    #[test]
    fn credentials_go_to_the_same_host_and_its_subdomains() {
        for (from, to, expected) in [
            ("http://a.test/", "https://A.test:8443/", true),
            ("http://a.test/", "http://b.a.test/", true),
            ("http://a.test/", "http://ba.test/", false),
            ("http://b.a.test/", "http://a.test/", false),
            ("http://127.0.0.1:1/", "http://127.0.0.1:2/", true),
            ("http://127.0.0.1/", "http://127.0.0.2/", false),
            ("http://[::1]/", "http://[::1]/", true),
        ] {
            let url = |text| HttpUrl::parse(text).unwrap();
            assert_eq!(url(from).trusts(&url(to)), expected, "{from} {to}");
        }
    }
}
