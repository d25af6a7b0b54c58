//! Builds request paths with encoded parameters. It is independent of endpoints.

use lictor_base::{path_names::target_of, query::encode};

use crate::target::HttpFlags;

/// A path of the HTTP API with its query string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query(String);

impl Query {
    /// Creates a path that needs no encoding.
    pub fn new(path: &str) -> Self {
        Self(path.into())
    }

    /// Creates a path and appends an encoded segment: names and IDs may contain any character. An
    /// [`UnfitName`](lictor_base::path_names::UnfitName) goes into the query if the route allows that. Otherwise the client refuses to send it.
    pub fn of(path: &str, name: &str) -> Self {
        Self(target_of(&format!("{path}/"), name))
    }

    /// Adds a parameter.
    pub fn pair(mut self, name: &str, value: &str) -> Self {
        self.0.push(if self.0.contains('?') { '&' } else { '?' });
        self.0.push_str(&format!("{name}={}", encode(value)));
        self
    }

    /// Adds a parameter if it has a value.
    pub fn maybe(self, name: &str, value: Option<&str>) -> Self {
        match value {
            Some(value) => self.pair(name, value),
            None => self,
        }
    }

    /// Adds a parameter for each value.
    pub fn each(self, name: &str, values: &[String]) -> Self {
        values.iter().fold(self, |query, value| query.pair(name, value))
    }

    /// Adds the datacenter that the flags select.
    pub fn in_datacenter(self, flags: &HttpFlags) -> Self {
        self.maybe("dc", flags.datacenter.as_deref())
    }

    /// Adds the parameters of all catalog reads: the datacenter, and whether stale results are allowed.
    pub fn read(self, flags: &HttpFlags) -> Self {
        let query = self.in_datacenter(flags);
        if flags.stale { query.pair("stale", "") } else { query }
    }

    /// The encoded path and query string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_parameters_are_encoded() {
        assert_eq!(encode("10.0.0.1:8301"), "10.0.0.1:8301");
        let flags = HttpFlags { datacenter: Some("dc 2".into()), stale: true, ..HttpFlags::default() };
        let query = Query::of("/v1/x", "a/b c?").maybe("near", None).each("tag", &["é".into(), "a=b".into()]);
        assert_eq!(query.clone().as_str(), "/v1/x/a%2Fb%20c%3F?tag=%C3%A9&tag=a%3Db");
        assert_eq!(query.read(&flags).as_str(), "/v1/x/a%2Fb%20c%3F?tag=%C3%A9&tag=a%3Db&dc=dc%202&stale=");
        assert_eq!(Query::new("/v1/x").read(&HttpFlags::default()).as_str(), "/v1/x");
    }
}
