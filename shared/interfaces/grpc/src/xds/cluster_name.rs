//! The names by which clients ask for instances, as in DNS.

use lictor_reads::RemoteService;
use lictor_registry::{
    model::Key,
    state::{Instance, State, Topic},
};

/// The longest name of a cluster, in bytes.
const MAX_BYTES: usize = 255;

/// What the name of a cluster selects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClusterName {
    pub service: Key,
    /// Only instances with this tag.
    tag: Option<String>,
    /// Another datacenter.
    datacenter: Option<String>,
    /// The name of a port; `None`: the default one.
    pub port: Option<String>,
    /// The whole name, if it has dots and is no DNS name. A service with this name takes precedence.
    pub whole: Option<Key>,
}

impl ClusterName {
    /// Parses `NAME` or `TAG.NAME`, optionally followed by the datacenter, or by `.service` and the rest of a DNS name, and by
    /// a port. `None` if the name is none of these. See also [`ClusterName::remote`].
    pub fn parse(name: &str, datacenter: &str, domain: &str) -> Option<Self> {
        let name = name.rsplit_once(':').map_or(name, |(name, _)| name).to_lowercase();
        let plain = Self::of_service(&name)?;
        let whole = (name.contains('.') && !name.ends_with(&format!(".{domain}"))).then(|| plain.service.clone());
        match Self::parse_labels(&name, datacenter, domain) {
            Some(parsed) => Some(Self { whole, ..parsed }),
            None => whole.map(|_| plain),
        }
    }

    /// The cluster of the service with exactly this name. `None` if a URL cannot have the name as its host.
    pub fn of_service(name: &str) -> Option<Self> {
        let has_valid_bytes = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        let is_valid = name.len() <= MAX_BYTES && has_valid_bytes && !name.split('.').any(str::is_empty);
        is_valid.then(|| Self { service: Key::new(name), tag: None, datacenter: None, port: None, whole: None })
    }

    /// The cluster of the service whose name is the whole name, if `state` has one.
    pub fn exact(&self, state: &State) -> Option<Self> {
        let whole = self.whole.as_ref()?;
        let exists = state.covers(&Topic::Service(whole.clone())) && state.service(whole.as_str()).is_some();
        exists.then(|| Self::of_service(whole.as_str()))?
    }

    fn parse_labels(name: &str, datacenter: &str, domain: &str) -> Option<Self> {
        let datacenter = datacenter.to_lowercase();
        let labels: Vec<&str> = name.split('.').collect();
        let domain: Vec<&str> = domain.split('.').collect();

        let mut port = None;
        let (labels, named_datacenter) = match labels.strip_suffix(&domain[..]) {
            Some([rest @ .., "service", name, "port"]) => {
                port = Some((*name).to_owned());
                (rest, None)
            }
            Some([rest @ .., "service", name, "port", last]) => {
                port = Some((*name).to_owned());
                (rest, Some(*last))
            }
            Some([rest @ .., "service"]) => (rest, None),
            Some([rest @ .., "service", last]) => (rest, Some(*last)),
            Some(_) => return None,
            None => match &labels[..] {
                [rest @ .., last] if !rest.is_empty() && *last == datacenter => (rest, None),
                [tag, service, last] => (&[*tag, *service][..], Some(*last)),
                whole => (whole, None),
            },
        };

        let (tag, service) = match labels {
            [service] => (None, service),
            [tag, service] => (Some((*tag).to_owned()), service),
            _ => return None,
        };
        let elsewhere = named_datacenter.filter(|named_datacenter| *named_datacenter != datacenter).map(str::to_owned);
        Some(Self { service: Key::new(service), tag, datacenter: elsewhere, port, whole: None })
    }

    /// The service in another datacenter that the name may mean. `is_certain` is false for `A.B`, which is the service `B`
    /// with the tag `A` if there is a service with this name.
    pub fn remote(&self) -> Option<(RemoteService, bool)> {
        let name = |service: &str, datacenter: &str| RemoteService {
            service: service.to_owned(),
            datacenter: datacenter.to_owned(),
        };
        match (&self.datacenter, &self.tag) {
            (Some(datacenter), _) => Some((name(self.service.as_str(), datacenter), true)),
            (None, Some(tag)) => Some((name(tag, self.service.as_str()), false)),
            (None, None) => None,
        }
    }

    /// Whether an instance of the service belongs to the cluster.
    pub fn selects(&self, instance: &Instance) -> bool {
        self.tag.as_ref().is_none_or(|tag| instance.has_tag(tag))
    }

    /// What changes with the cluster.
    pub fn topic(&self) -> Topic {
        Topic::Service(self.service.clone())
    }

    /// The hosts of URLs that lead to the cluster.
    pub fn hosts(&self, datacenter: &str, domain: &str) -> Vec<String> {
        let short = match &self.tag {
            Some(tag) => format!("{tag}.{}", self.service),
            None => self.service.to_string(),
        };
        if let Some(port) = &self.port {
            let own = self.datacenter.is_none().then(|| format!("{short}.service.{port}.port.{domain}"));
            let datacenter = self.datacenter.as_deref().unwrap_or(datacenter);
            return own.into_iter().chain([format!("{short}.service.{port}.port.{datacenter}.{domain}")]).collect();
        }
        if let Some(other) = &self.datacenter {
            return vec![format!("{short}.service.{other}.{domain}"), format!("{short}.{other}")];
        }
        let mut hosts = vec![format!("{short}.service.{domain}"), format!("{short}.service.{datacenter}.{domain}")];
        if let Some((remote, false)) = self.remote() {
            hosts.push(format!("{}.service.{}.{domain}", remote.service, remote.datacenter));
        }
        hosts.push(short);
        hosts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_dns() {
        let parse =
            |name: &str| ClusterName::parse(name, "DC1", "my.consul").map(|name| (name.service.to_string(), name.tag));
        let web = |tag: Option<&str>| Some(("web".to_owned(), tag.map(str::to_owned)));
        for name in ["web", "Web:80", "web.dc1", "web.service.my.consul", "WEB.service.dc1.my.consul:8080"] {
            assert_eq!(parse(name), web(None), "{name}");
        }
        for name in ["v1.web", "v1.web.dc1", "v1.web.service.my.consul", "v1.web.service.dc1.my.consul"] {
            assert_eq!(parse(name), web(Some("v1")), "{name}");
        }
        let remote = |name: &str| ClusterName::parse(name, "dc1", "my.consul").and_then(|name| name.remote());
        let in_dc2 = |is_certain| Some((RemoteService { service: "web".into(), datacenter: "dc2".into() }, is_certain));
        assert_eq!(remote("web.dc2"), in_dc2(false));
        assert_eq!(remote("web.service.dc2.my.consul"), in_dc2(true));
        assert_eq!(remote("v1.web.dc2"), in_dc2(true));
        assert_eq!(remote("web.dc1"), None);
        for name in ["", ".", "web.", "web.node.my.consul", "a b", "*", "web/"] {
            assert_eq!(parse(name), None, "{name}");
        }
        assert_eq!(parse("a.b.c.d"), Some(("a.b.c.d".to_owned(), None)));
        assert_eq!(parse(&"x".repeat(256)), None);
    }

    #[test]
    fn hosts_lead_back_to_the_name() {
        for (name, more) in [
            ("web", None),
            ("v1.web", Some("v1.service.web.consul")),
            ("v1.web.dc2", None),
            ("web.service.admin.port.consul", None),
            ("v1.web.service.admin.port.dc2.consul", None),
        ] {
            let parsed = ClusterName::parse(name, "dc1", "consul").unwrap();
            let hosts = parsed.hosts("dc1", "consul");
            for host in hosts.iter().filter(|host| Some(host.as_str()) != more) {
                let again = ClusterName::parse(host, "dc1", "consul").unwrap();
                assert_eq!(ClusterName { whole: parsed.whole.clone(), ..again }, parsed, "{host}");
            }
            assert!(more.is_none_or(|more| hosts.iter().any(|host| host == more)), "{hosts:?}");
        }
    }
}
