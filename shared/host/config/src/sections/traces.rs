//! Settings for the export of traces: the `traces` stanza, which Consul does not have.

use std::fmt;

use http::{HeaderName, HeaderValue, Uri};

use crate::{error::ConfigError, layer::Partial};

/// The default port of OTLP over gRPC.
const PORT: u16 = 4317;
/// By default, all traces that start at this node are recorded.
const RATIO: f64 = 1.0;

/// The export of traces.
#[derive(Clone, PartialEq)]
pub struct Traces {
    /// The collector's host, which receives OTLP over gRPC.
    pub host: String,
    /// The collector's port.
    pub port: u16,
    /// Whether to use TLS. The system must trust the collector's certificate.
    pub secured: bool,
    /// The share (0 to 1) of traces starting at this node that is recorded.
    pub ratio: f64,
    /// Headers of the requests to the collector. They often have a secret.
    pub headers: Vec<(HeaderName, HeaderValue)>,
}

impl fmt::Debug for Traces {
    /// Omits the values of the headers.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.headers.iter().map(|(name, _)| name).collect();
        let Self { host, port, secured, ratio, .. } = self;
        write!(formatter, "Traces {{ {host:?}, {port}, secured: {secured}, ratio: {ratio}, headers: {names:?} }}")
    }
}

/// Resolves the settings; `None` if no traces are exported.
pub(crate) fn traces(given: &Partial) -> Result<Option<Traces>, ConfigError> {
    let ratio = given.trace_ratio.unwrap_or(RATIO);
    if !(0.0..=1.0).contains(&ratio) {
        return Err(ConfigError::setting("traces.sample_ratio", format!("{ratio} is out of range (0 to 1)")));
    }

    let Some(endpoint) = &given.otlp_endpoint else { return Ok(None) };
    let Collector { host, port, secured } = parse(endpoint).ok_or_else(|| {
        let endpoint = lictor_net::outbound::without_passwords(endpoint);
        let problem = format!("invalid collector address {endpoint:?} (try http://127.0.0.1:{PORT})");
        ConfigError::setting("traces.otlp_endpoint", problem)
    })?;

    let header = |(name, value): (&smol_str::SmolStr, &smol_str::SmolStr)| {
        let problem = || {
            // The value may be a secret.
            let problem = format!("invalid header {name:?} (letters, digits and dashes; a value on one line)");
            ConfigError::setting("traces.headers", problem)
        };
        let mut value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| problem())?;
        value.set_sensitive(true);
        Ok((name.to_lowercase().parse().map_err(|_| problem())?, value))
    };
    let headers = given.otlp_headers.iter().map(header).collect::<Result<_, ConfigError>>()?;
    Ok(Some(Traces { host, port, secured, ratio, headers }))
}

/// The parts of `traces.otlp_endpoint`.
#[derive(Debug, PartialEq)]
struct Collector {
    host: String,
    port: u16,
    secured: bool,
}

fn parse(endpoint: &str) -> Option<Collector> {
    let uri: Uri = endpoint.parse().ok()?;
    let secured = match uri.scheme_str()? {
        "http" => false,
        "https" => true,
        _ => return None,
    };

    let authority = uri.authority()?;
    let host = uri.host()?;
    let is_plain =
        uri.path().trim_matches('/').is_empty() && uri.query().is_none() && !authority.as_str().contains('@');
    // An invalid port is an error, not a missing port.
    let port = match authority.as_str().strip_prefix(host)? {
        "" => PORT,
        _ => authority.port_u16().filter(|port| *port > 0)?,
    };
    (is_plain && !host.is_empty()).then(|| Collector { host: host.to_owned(), port, secured })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_host_and_how_to_speak_to_it() {
        for (endpoint, expected) in [
            ("http://127.0.0.1:4317", Some(("127.0.0.1", 4317, false))),
            ("http://127.0.0.1", Some(("127.0.0.1", PORT, false))),
            ("https://collector.example:443/", Some(("collector.example", 443, true))),
            ("http://[::1]:9", Some(("[::1]", 9, false))),
            ("127.0.0.1:4317", None),
            ("grpc://127.0.0.1:4317", None),
            ("http://127.0.0.1:0", None),
            ("http://127.0.0.1:x", None),
            ("http://127.0.0.1:", None),
            ("http://user:secret@127.0.0.1", None),
            ("http://127.0.0.1:4318/v1/traces", None),
            ("", None),
        ] {
            let expected = expected.map(|(host, port, secured)| Collector { host: host.to_owned(), port, secured });
            assert_eq!(parse(endpoint), expected, "{endpoint}");
        }
    }

    #[test]
    fn a_secret_is_not_shown() {
        let headers = [("Authorization".into(), "Bearer 5ecre7".into())].into();
        let given = Partial { otlp_endpoint: Some("http://h".into()), otlp_headers: headers, ..Partial::default() };
        let read = traces(&given).unwrap().unwrap();
        assert_eq!((read.headers[0].0.as_str(), read.ratio), ("authorization", 1.0));
        assert!(!format!("{read:?}").contains("5ecre7"));
        let given = Partial { otlp_headers: [("a".into(), "5ecre7\n".into())].into(), ..given };
        let refused = traces(&given).unwrap_err().to_string();
        assert!(refused.contains("traces.headers") && !refused.contains("5ecre7"), "{refused}");
    }
}
