//! Running EC2 instances: the operation `DescribeInstances`, whose responses are XML.

use lictor_base::query;
use roxmltree::{Document, Node};

use super::{
    super::{DiscoveryError, PageTokens, arguments::Arguments},
    Api, Tag,
};

/// The version of the EC2 API.
const VERSION: &str = "2016-11-15";
/// The number of instances in a response.
const PAGE_SIZE: u32 = 500;

/// Which address of an instance to join.
#[derive(Clone, Copy)]
pub enum AddressType {
    PrivateV4,
    PublicV4,
    PublicV6,
}

impl AddressType {
    pub fn open(arguments: &mut Arguments<'_>) -> Self {
        match arguments.get("addr_type").as_deref() {
            None | Some("private_v4") => Self::PrivateV4,
            Some("public_v4") => Self::PublicV4,
            Some("public_v6") => Self::PublicV6,
            Some(_) => {
                let known = "write private_v4, public_v4 or public_v6";
                arguments.warn(format!("addr_type is unknown, private_v4 is used ({known})"));
                Self::PrivateV4
            }
        }
    }

    fn of_instance(self, instance: Node<'_, '_>) -> Vec<String> {
        match self {
            Self::PrivateV4 => text_of(instance, "privateIpAddress").into_iter().collect(),
            Self::PublicV4 => text_of(instance, "ipAddress").into_iter().collect(),
            Self::PublicV6 => {
                let interfaces = items(instance, "networkInterfaceSet");
                let addresses = interfaces.flat_map(|interface| items(interface, "ipv6AddressesSet"));
                addresses.filter_map(|address| text_of(address, "ipv6Address")).collect()
            }
        }
    }
}

/// The addresses of the running instances with a tag.
pub async fn instances(api: &Api<'_>, tag: &Tag, address: AddressType) -> Result<Vec<String>, DiscoveryError> {
    let mut found = Vec::new();
    let mut pages = PageTokens::default();
    let mut next = None;
    loop {
        let (addresses, token) = page(api, tag, address, next).await?;
        found.extend(addresses);
        next = pages.next(token)?;
        if next.is_none() {
            return Ok(found);
        }
    }
}

/// A page of addresses, and the token for the next one.
async fn page(
    api: &Api<'_>,
    tag: &Tag,
    address: AddressType,
    next: Option<String>,
) -> Result<(Vec<String>, Option<String>), DiscoveryError> {
    let parameters = [
        ("Action", "DescribeInstances".to_owned()),
        ("Version", VERSION.into()),
        ("MaxResults", PAGE_SIZE.to_string()),
        ("Filter.1.Name", format!("tag:{}", tag.key)),
        ("Filter.1.Value.1", tag.value.clone()),
        ("Filter.2.Name", "instance-state-name".into()),
        ("Filter.2.Value.1", "running".into()),
    ];
    let parameters = parameters.into_iter().chain(next.map(|token| ("NextToken", token)));
    let body: Vec<String> = parameters.map(|(name, value)| format!("{name}={}", query::encode(&value))).collect();
    let reply = api.send("application/x-www-form-urlencoded", None, &body.join("&")).await?;

    let text = reply.text()?;
    let document = Document::parse(&text).map_err(|error| reply.invalid(&error))?;
    let root = document.root_element();
    if root.tag_name().name() != "DescribeInstancesResponse" {
        return Err(reply.invalid(&format_args!("unexpected element {}", root.tag_name().name())));
    }

    let instances = items(root, "reservationSet").flat_map(|reservation| items(reservation, "instancesSet"));
    let found = instances.flat_map(|instance| address.of_instance(instance)).collect();
    Ok((found, text_of(root, "nextToken")))
}

/// The `item` elements of a list.
fn items<'a, 'input>(node: Node<'a, 'input>, list: &'static str) -> impl Iterator<Item = Node<'a, 'input>> {
    let lists = node.children().filter(move |child| child.tag_name().name() == list);
    lists.flat_map(|list| list.children()).filter(|child| child.tag_name().name() == "item")
}

/// The text of an element; `None` if it is missing or empty.
fn text_of(node: Node<'_, '_>, name: &str) -> Option<String> {
    let child = node.children().find(|child| child.tag_name().name() == name)?;
    child.text().map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned)
}
