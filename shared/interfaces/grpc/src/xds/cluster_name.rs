//! The names by which clients ask for instances, as in DNS.

use lictor_reads::{Question, RemoteService, names::Subject};
use lictor_registry::{
    model::Key,
    state::{State, Topic},
};
use smol_str::SmolStr;

use super::endpoints::has_valid_address;

/// The longest name of a cluster, in bytes.
const MAX_BYTES: usize = 255;

/// What the name of a cluster selects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClusterName {
    pub service: Key,
    /// Only instances with this tag.
    tag: Option<SmolStr>,
    /// Another datacenter.
    datacenter: Option<SmolStr>,
    /// The name of a port; `None`: the default one.
    pub port: Option<SmolStr>,
    /// The whole name, if it has dots and is no DNS name. A service with this name takes precedence.
    pub whole: Option<Key>,
}

impl ClusterName {
    /// Parses the DNS name of a service, or a short one: `NAME` or `TAG.NAME`, optionally followed by the datacenter. A port may
    /// follow both. `None` if the name is none of these. See also [`ClusterName::remote`].
    pub fn parse(name: &str, datacenter: &str, domain: &str) -> Option<Self> {
        let name = name.rsplit_once(':').map_or(name, |(name, _)| name).to_lowercase();
        let plain = Self::of_service(&name)?;
        let Some(in_domain) = name.strip_suffix(domain).and_then(|rest| rest.strip_suffix('.')) else {
            return Some(plain.as_short_name(datacenter));
        };

        let labels: Vec<&[u8]> = in_domain.split('.').map(str::as_bytes).collect();
        let Subject::Service { name, tag, port, datacenter, .. } = Subject::in_domain(&labels, datacenter) else {
            return None;
        };
        Some(Self { service: Key::new(&name), tag, datacenter, port, whole: None })
    }

    /// What the name of this service means if there is no such service.
    fn as_short_name(&self, own_datacenter: &str) -> Self {
        let is_own = |label: &str| label.eq_ignore_ascii_case(own_datacenter);
        let (tag, service, datacenter) = match self.service.as_str().split('.').collect::<Vec<_>>()[..] {
            [_] => return self.clone(),
            [service, last] if is_own(last) => (None, service, None),
            [tag, service] => (Some(tag.into()), service, None),
            [tag, service, last] => (Some(tag.into()), service, (!is_own(last)).then(|| last.into())),
            _ => return self.clone(),
        };
        Self { service: Key::new(service), tag, datacenter, port: None, whole: Some(self.service.clone()) }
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

    /// The service in another datacenter that the name may mean. `is_certain` is false for the short name `A.B`, which is the service `B`
    /// with the tag `A` if there is a service with this name.
    pub fn remote(&self) -> Option<(RemoteService, bool)> {
        let name = |service: &str, datacenter: &str| RemoteService {
            service: service.to_owned(),
            datacenter: datacenter.to_owned(),
        };
        match (&self.datacenter, &self.tag) {
            (Some(datacenter), _) => Some((name(self.service.as_str(), datacenter), true)),
            (None, Some(tag)) if self.whole.is_some() => Some((name(tag, self.service.as_str()), false)),
            (None, _) => None,
        }
    }

    /// The question, for this datacenter or for a subscription to [`ClusterName::remote`].
    pub fn question(&self, is_remote: bool) -> Question<'static> {
        let is_tag_a_service = is_remote && self.datacenter.is_none();
        let tags = self.tag.iter().filter(|_| !is_tag_a_service).cloned().collect();
        Question { tags, port: self.port.clone(), has_valid_address, ..Question::service(self.service.as_str()) }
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
        let parse = |name: &str| {
            ClusterName::parse(name, "DC1", "my.consul")
                .map(|name| (name.service.to_string(), name.tag.map(String::from)))
        };
        let web = |tag: Option<&str>| Some(("web".to_owned(), tag.map(str::to_owned)));
        for name in ["web", "Web:80", "web.dc1", "web.service.my.consul", "WEB.service.dc1.my.consul:8080"] {
            assert_eq!(parse(name), web(None), "{name}");
        }
        for name in ["v1.web", "v1.web.dc1", "v1.web.service.my.consul", "v1.web.service.dc1.my.consul"] {
            assert_eq!(parse(name), web(Some("v1")), "{name}");
        }
        assert_eq!(parse("v1.2.web.service.my.consul"), web(Some("v1.2")));
        let remote = |name: &str| ClusterName::parse(name, "dc1", "my.consul").and_then(|name| name.remote());
        let in_dc2 = |is_certain| Some((RemoteService { service: "web".into(), datacenter: "dc2".into() }, is_certain));
        assert_eq!(remote("web.dc2"), in_dc2(false));
        assert_eq!(remote("web.service.dc2.my.consul"), in_dc2(true));
        assert_eq!(remote("v1.web.dc2"), in_dc2(true));
        assert_eq!([remote("web.dc1"), remote("v1.web.service.my.consul")], [None, None]);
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
