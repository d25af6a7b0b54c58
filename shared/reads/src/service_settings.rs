//! How proxies and gRPC clients use a service, according to the metadata of its instances.

use std::time::Duration;

use lictor_base::{duration, suggestion::similar};
use lictor_registry::{model::Meta, state::Instance};

/// The time for a connection to an instance, if the metadata does not set it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// How requests are spread over the instances, in proportion to their weights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Balance {
    RoundRobin,
    LeastRequest,
    Random,
}

/// The settings of a service. Instances may differ while a service is updated; the last registration decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceSettings {
    /// `proxy-protocol`: whether the instances use HTTP/2 without TLS, as gRPC does.
    pub is_http2: bool,
    /// `proxy-timeout`: the time for a whole request; `None`: any.
    pub timeout: Option<Duration>,
    /// `proxy-connect-timeout`
    pub connect_timeout: Duration,
    /// `proxy-balance`
    pub balance: Balance,
    /// `proxy-retry`: whether gRPC clients may repeat a call that the instance may have executed.
    pub repeats_calls: bool,
}

impl Default for ServiceSettings {
    fn default() -> Self {
        Self {
            is_http2: false,
            timeout: None,
            connect_timeout: CONNECT_TIMEOUT,
            balance: Balance::RoundRobin,
            repeats_calls: false,
        }
    }
}

/// Metadata that is meant as a setting, and has no effect.
#[derive(Debug, thiserror::Error)]
#[error("{key} = {value:?}")]
pub struct InvalidSetting<'m> {
    key: &'m str,
    value: &'m str,
    /// What to use instead.
    pub expected: &'static str,
}

struct Setting {
    key: &'static str,
    expected: &'static str,
    /// Returns `None` for an invalid value.
    apply: fn(ServiceSettings, &str) -> Option<ServiceSettings>,
}

const A_TIME: &str = r#"a time with a unit, such as "30s""#;
const SETTINGS: [Setting; 5] = [
    Setting {
        key: "proxy-protocol",
        expected: r#""http", "http2" or "grpc""#,
        apply: |others, value| match value {
            "http" => Some(others),
            "http2" | "grpc" => Some(ServiceSettings { is_http2: true, ..others }),
            _ => None,
        },
    },
    Setting {
        key: "proxy-timeout",
        expected: A_TIME,
        apply: |others, value| match duration::parse(value).ok()? {
            Duration::ZERO => Some(others),
            time => Some(ServiceSettings { timeout: Some(time), ..others }),
        },
    },
    Setting {
        key: "proxy-connect-timeout",
        expected: A_TIME,
        apply: |others, value| match duration::parse(value).ok()? {
            Duration::ZERO => Some(others),
            connect_timeout => Some(ServiceSettings { connect_timeout, ..others }),
        },
    },
    Setting {
        key: "proxy-balance",
        expected: r#""round-robin", "least-request" or "random""#,
        apply: |others, value| match value {
            "round-robin" => Some(others),
            "least-request" => Some(ServiceSettings { balance: Balance::LeastRequest, ..others }),
            "random" => Some(ServiceSettings { balance: Balance::Random, ..others }),
            _ => None,
        },
    },
    Setting {
        key: "proxy-retry",
        expected: r#""unavailable" or "none""#,
        apply: |others, value| match value {
            "none" => Some(others),
            "unavailable" => Some(ServiceSettings { repeats_calls: true, ..others }),
            _ => None,
        },
    },
];

impl ServiceSettings {
    /// Invalid values count as missing.
    pub(crate) fn of<'a>(instances: impl Iterator<Item = &'a Instance>) -> Self {
        let mut settings = Self::default();
        let Some(latest) = instances.max_by_key(|instance| instance.service.modify_index) else { return settings };
        for Setting { key, apply, .. } in SETTINGS {
            if let Some(value) = latest.service.meta.get(key) {
                settings = apply(settings, value).unwrap_or(settings);
            }
        }
        settings
    }

    /// Finds invalid values and misspelled keys. Other keys with the prefix may belong to other programs.
    pub fn invalid(meta: &Meta) -> impl Iterator<Item = InvalidSetting<'_>> {
        meta.iter().filter(|(key, value)| key.starts_with("proxy-") && !value.is_empty()).filter_map(|(key, value)| {
            let expected = match SETTINGS.iter().find(|setting| key == setting.key) {
                Some(setting) if (setting.apply)(Self::default(), value).is_some() => return None,
                Some(setting) => setting.expected,
                None => *similar(key, SETTINGS.iter().map(|setting| setting.key)).first()?,
            };
            Some(InvalidSetting { key, value, expected })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_metadata_names_its_correction() {
        for (key, value, expected) in [
            ("proxy-timeout", "30s", None),
            ("proxy-timeout", "", None),
            ("proxy-timeout", "30", Some(A_TIME)),
            ("proxy-timout", "30s", Some("proxy-timeout")),
            ("proxy-protocol", "http", None),
            ("proxy-protocol", "h2c", Some(r#""http", "http2" or "grpc""#)),
            ("proxy-port", "3128", None),
        ] {
            let meta = Meta::from_iter([(key.into(), value.into())]);
            assert_eq!(ServiceSettings::invalid(&meta).next().map(|found| found.expected), expected, "{key} = {value}");
        }
    }
}
