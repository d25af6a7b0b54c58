//! `provider=digitalocean`: the private addresses of droplets with a tag.

use async_trait::async_trait;
use lictor_base::query;
use serde::Deserialize;

use super::{
    DiscoveryError, PageTokens, Provider,
    arguments::{ArgumentError, Arguments},
    client::{Client, Request},
};

pub const KEYS: [&str; 3] = ["region", "tag_name", "api_token"];
/// The number of droplets in a response, the API's maximum.
const PAGE_SIZE: u32 = 200;

/// The droplets to join.
pub struct DigitalOcean {
    /// `None`: all regions.
    region: Option<String>,
    tag: String,
    token: String,
}

impl DigitalOcean {
    pub fn open(arguments: &mut Arguments<'_>) -> Result<Self, ArgumentError> {
        let tag = arguments.required("tag_name")?;
        let token = arguments.required("api_token")?;
        arguments.hide(Some(&token));
        Ok(Self { region: arguments.get("region"), tag, token })
    }
}

#[async_trait]
impl Provider for DigitalOcean {
    async fn addresses(&self, client: &Client) -> Result<Vec<String>, DiscoveryError> {
        let base = &client.endpoints.digitalocean;
        let tag = query::encode(&self.tag);
        let mut found = Vec::new();
        let mut pages = PageTokens::default();
        for page in 1_u32.. {
            let url = format!("{base}/v2/droplets?tag_name={tag}&per_page={PAGE_SIZE}&page={page}");
            let droplets: Page = client.send(&Request::get(url).bearer(&self.token)).await?.json()?;
            let wanted = |droplet: &Droplet| self.region.as_ref().is_none_or(|region| *region == droplet.region.slug);
            let networks = droplets.droplets.into_iter().filter(wanted).map(|droplet| droplet.networks.v4);
            let private =
                networks.filter_map(|networks| networks.into_iter().find(|network| network.kind == "private"));
            found.extend(private.map(|network| network.ip_address));
            if pages.next(droplets.links.pages.next)?.is_none() {
                break;
            }
        }
        Ok(found)
    }
}

/// The used fields of the list of droplets.
#[derive(Deserialize)]
struct Page {
    droplets: Vec<Droplet>,
    #[serde(default)]
    links: Links,
}

#[derive(Default, Deserialize)]
struct Links {
    #[serde(default)]
    pages: Pages,
}

#[derive(Default, Deserialize)]
struct Pages {
    next: Option<String>,
}

#[derive(Deserialize)]
struct Droplet {
    region: Region,
    networks: Networks,
}

#[derive(Deserialize)]
struct Region {
    slug: String,
}

#[derive(Deserialize)]
struct Networks {
    #[serde(default)]
    v4: Vec<Network>,
}

#[derive(Deserialize)]
struct Network {
    ip_address: String,
    #[serde(rename = "type")]
    kind: String,
}

/// A mock server with the responses of the DigitalOcean API.
#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::mock::{Mock, ok};

    const ENTRY: &str = "provider=digitalocean region=ams3 tag_name=lictor:a api_token=5ecre7-token";

    fn droplet(region: &str, private: Option<&str>) -> Value {
        let network = |ip: &str, kind: &str| json!({"ip_address": ip, "netmask": "255.255.0.0", "type": kind});
        let networks = [Some(network("192.0.2.1", "public")), private.map(|ip| network(ip, "private"))];
        let networks: Vec<Value> = networks.into_iter().flatten().collect();
        json!({"id": 1, "region": {"slug": region, "name": "x"}, "networks": {"v4": networks, "v6": []}})
    }

    #[tokio::test]
    async fn droplets_of_all_pages() {
        let first = [droplet("ams3", Some("10.0.0.1")), droplet("nyc1", Some("10.0.0.2")), droplet("ams3", None)];
        let next = json!({"pages": {"next": "https://api.digitalocean.com/v2/droplets?page=2", "last": "x"}});
        let second = json!({"droplets": [droplet("ams3", Some("10.0.0.3"))], "links": {}, "meta": {"total": 4}});
        let throttled = json!({"id": "too_many_requests", "message": "API rate limit exceeded."}).to_string();
        let throttled = (429, vec![("retry-after", "0".into())], throttled);
        let mock = Mock::in_order(vec![ok(json!({"droplets": first, "links": next})), throttled, ok(second)]).await;
        assert_eq!(mock.addresses(ENTRY, &[]).await.unwrap(), ["10.0.0.1", "10.0.0.3"]);
        let page = |page| format!("GET /v2/droplets?tag_name=lictor:a&per_page=200&page={page}");
        assert_eq!(mock.lines(), [page(1), page(2), page(2)]);
        assert!(mock.received().iter().all(|request| request.header("authorization") == "Bearer 5ecre7-token"));
    }

    #[tokio::test]
    async fn a_page_that_repeats_is_an_error() {
        let page =
            json!({"droplets": [], "links": {"pages": {"next": "https://api.digitalocean.com/v2/droplets?page=2"}}});
        let mock = Mock::in_order(vec![ok(page.clone()), ok(page)]).await;
        let error = mock.addresses(ENTRY, &[]).await.unwrap_err().to_string();
        assert!(error.contains("page 2 of the list leads back to an earlier page"), "{error}");
    }

    #[tokio::test]
    async fn expired_tokens_are_reported() {
        let refused = json!({"id": "unauthorized", "message": "Unable to authenticate you: 5ecre7-token"});
        let mock = Mock::in_order(vec![(401, Vec::new(), refused.to_string())]).await;
        let error = mock.addresses(ENTRY, &[]).await.unwrap_err().to_string();
        assert!(error.ends_with("page=***\": 401: Unable to authenticate you: ***"), "{error}");
    }
}
