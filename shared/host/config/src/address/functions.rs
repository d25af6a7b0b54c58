//! Functions of address templates. Selectors accept several values separated by `|`, of which one must match.

use std::cmp::Ordering;

use regex::Regex;

use super::{TemplateError, Value, in_network, is_forwardable, is_reserved, networks, values};
use crate::host::{Flags, Interface};

/// Calls a function. The result of the previous call in the pipeline is the last argument.
pub fn call(function: &str, mut arguments: Vec<Value>, host: &[Interface]) -> Result<Value, TemplateError> {
    let input = match arguments.pop_if(|last| matches!(last, Value::Interfaces(_))) {
        Some(Value::Interfaces(found)) => Some(found),
        _ => None,
    };
    let texts: Vec<&str> = arguments.iter().filter_map(Value::as_text).collect();
    let unknown = || Err(TemplateError::InvalidCall([&[function], &texts[..]].concat().join(" ")));
    if texts.len() != arguments.len() {
        return unknown();
    }

    let found = match (function, &texts[..], input) {
        ("GetAllInterfaces", [], None) => host.to_vec(),
        ("GetDefaultInterfaces", [], None) => select_interfaces(host, |interface| interface.is_default),
        ("GetPrivateInterfaces", [], None) => usable(host, true),
        ("GetPublicInterfaces", [], None) => usable(host, false),
        ("GetPrivateIP", [], None) => return Ok(values::first("address", &usable(host, true))?.into()),
        ("GetPublicIP", [], None) => return Ok(values::first("address", &usable(host, false))?.into()),
        ("GetPrivateIPs", [], None) => {
            let private = select_interfaces(host, |i| is_forwardable(i.address) && is_reserved(i.address));
            return Ok(values::joined("address", " ", &by_size(private))?.into());
        }
        ("GetPublicIPs", [], None) => {
            let public = select_interfaces(host, |interface| !is_reserved(interface.address));
            return Ok(values::joined("address", " ", &by_size(public))?.into());
        }
        ("GetInterfaceIP", [name], None) => {
            let mut found = by_size(named(host, name)?);
            found.sort_by_key(|interface| !is_forwardable(interface.address));
            return Ok(values::first("address", &found)?.into());
        }
        ("GetInterfaceIPs", [name], None) => {
            return Ok(values::joined("address", " ", &by_size(named(host, name)?))?.into());
        }
        ("include", [selector, wanted], Some(found)) => selected(found, selector, wanted, true)?,
        ("exclude", [selector, wanted], Some(found)) => selected(found, selector, wanted, false)?,
        ("sort", [keys], Some(found)) => sorted(found, keys)?,
        ("unique", [attribute], Some(found)) => unique(found, attribute)?,
        ("limit", [count], Some(mut found)) => {
            found.truncate(count.parse().map_err(|_| TemplateError::InvalidLimit(count.to_string()))?);
            found
        }
        ("offset", [count], Some(found)) => offset(found, count)?,
        ("math", [operation, operand], Some(found)) => {
            found.into_iter().map(|one| values::math(one, operation, operand)).collect::<Result<_, _>>()?
        }
        ("attr" | "Attr", [attribute], Some(found)) => return Ok(values::first(attribute, &found)?.into()),
        ("join", [attribute, between], Some(found)) => return Ok(values::joined(attribute, between, &found)?.into()),
        _ => return unknown(),
    };
    Ok(Value::Interfaces(found))
}

impl Value {
    fn as_text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            Self::Interfaces(_) => None,
        }
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

fn select_interfaces(interfaces: &[Interface], keep: impl Fn(&Interface) -> bool) -> Vec<Interface> {
    interfaces.iter().filter(|interface| keep(interface)).cloned().collect()
}

/// Private or public addresses through which other hosts reach this one. Sorted by default route first, IPv4 before
/// IPv6, largest network first.
fn usable(host: &[Interface], private: bool) -> Vec<Interface> {
    let mut found = by_size(select_interfaces(host, |interface| {
        let address = interface.address;
        interface.flags.has(Flags::UP) && is_forwardable(address) && is_reserved(address) == private
    }));
    found.sort_by_key(|interface| !interface.is_default);
    found
}

/// Sorts IPv4 before IPv6, and the largest network first.
fn by_size(mut found: Vec<Interface>) -> Vec<Interface> {
    found.sort_by_key(|interface| (interface.address.is_ipv6(), interface.prefix));
    found
}

/// Addresses of the interface with exactly that name or, if there is no such interface, of those whose names match the
/// pattern. Consul always matches the pattern, so `eth0` also selects `veth0`.
fn named(host: &[Interface], name: &str) -> Result<Vec<Interface>, TemplateError> {
    let exact = select_interfaces(host, |interface| interface.name == name);
    if !exact.is_empty() {
        return Ok(exact);
    }
    let pattern = pattern(name)?;
    Ok(select_interfaces(host, |interface| pattern.is_match(&interface.name)))
}

fn pattern(text: &str) -> Result<Regex, TemplateError> {
    Regex::new(text).map_err(|_| TemplateError::InvalidRegex(text.into()))
}

type Matcher = Box<dyn Fn(&Interface) -> bool>;

fn selected(
    mut found: Vec<Interface>,
    selector: &str,
    wanted: &str,
    include: bool,
) -> Result<Vec<Interface>, TemplateError> {
    let matches = matcher(&selector.to_lowercase(), wanted)?;
    found.retain(|interface| matches(interface) == include);
    Ok(found)
}

fn matcher(selector: &str, wanted: &str) -> Result<Matcher, TemplateError> {
    let unknown = |word: &str| TemplateError::UnknownValue { selector: selector.into(), value: word.into() };
    Ok(match selector {
        "name" => {
            let pattern = pattern(wanted)?;
            Box::new(move |interface| pattern.is_match(&interface.name))
        }
        "address" => {
            let pattern = pattern(wanted)?;
            Box::new(move |interface| pattern.is_match(&values::with_prefix(interface)))
        }
        // The port of an interface address is always 0.
        "port" => {
            let matches = pattern(wanted)?.is_match("0");
            Box::new(move |_| matches)
        }
        "size" => {
            let prefix: u8 = wanted.parse().map_err(|_| unknown(wanted))?;
            Box::new(move |interface| interface.prefix == prefix)
        }
        "network" => {
            let read = |word| networks::parse(word).ok_or_else(|| unknown(word));
            let networks = wanted.split('|').map(read).collect::<Result<Vec<_>, _>>()?;
            Box::new(move |interface| {
                networks.iter().any(|(base, prefix)| in_network(interface.address, *base, *prefix))
            })
        }
        "rfc" | "rfcs" => {
            let read = |word: &str| word.parse().ok().and_then(networks::of_rfc).ok_or_else(|| unknown(word));
            let networks = wanted.split('|').map(read).collect::<Result<Vec<_>, _>>()?;
            Box::new(move |interface| networks.iter().any(|rfc| networks::any_contains(rfc, interface.address)))
        }
        "type" => {
            let wanted = wanted.to_lowercase();
            if let Some(word) = wanted.split('|').find(|word| !["ip", "ipv4", "ipv6", "unix"].contains(word)) {
                return Err(unknown(word));
            }
            Box::new(move |interface| {
                let own = if interface.address.is_ipv6() { "ipv6" } else { "ipv4" };
                wanted.split('|').any(|word| word == "ip" || word == own)
            })
        }
        "flag" | "flags" => flags(&wanted.to_lowercase()).map_err(unknown)?,
        _ => return Err(TemplateError::UnknownSelector(selector.into())),
    })
}

/// Matches if the interface has all given interface flags, or the address has any of the given properties, as in
/// Consul.
fn flags(wanted: &str) -> Result<Matcher, &str> {
    let mut needed = Flags::default();
    let mut is_down = false;
    let mut of_address: Vec<fn(&Interface) -> bool> = Vec::new();
    for word in wanted.split('|') {
        match word {
            "up" => needed = needed.with(Flags::UP),
            "down" => is_down = true,
            "broadcast" => needed = needed.with(Flags::BROADCAST),
            "point-to-point" => needed = needed.with(Flags::POINT_TO_POINT),
            "loopback" => of_address.push(|i| i.flags.has(Flags::LOOPBACK) || i.address.is_loopback()),
            "multicast" => of_address.push(|i| i.flags.has(Flags::MULTICAST) || i.address.is_multicast()),
            "forwardable" => of_address.push(|i| is_forwardable(i.address)),
            "global unicast" => of_address.push(|i| networks::is_global_unicast(i.address)),
            "link-local unicast" => of_address.push(|i| networks::is_link_local(i.address)),
            "unspecified" => of_address.push(|i| i.address.is_unspecified()),
            // Interfaces have no multicast addresses.
            "interface-local multicast" | "link-local multicast" => of_address.push(|_| false),
            _ => return Err(word),
        }
    }

    let has_interface_flags = needed != Flags::default() || is_down;
    Ok(Box::new(move |interface| {
        let has_needed = interface.flags.has(needed) && !(is_down && interface.flags.has(Flags::UP));
        (has_interface_flags && has_needed) || of_address.iter().any(|matches| matches(interface))
    }))
}

/// A sort key: whether the order is reversed (`-` prefix), and the comparison.
type Comparison = (bool, fn(&Interface, &Interface) -> Ordering);

fn sorted(mut found: Vec<Interface>, keys: &str) -> Result<Vec<Interface>, TemplateError> {
    let comparison = |key: &str| -> Result<Comparison, TemplateError> {
        let key = key.trim().to_lowercase();
        let (backwards, name) = match key.strip_prefix('-') {
            Some(name) => (true, name),
            None => (false, key.trim_prefix('+')),
        };
        let compare: fn(&Interface, &Interface) -> Ordering = match name {
            "address" => |a, b| a.address.cmp(&b.address),
            "default" => |a, b| b.is_default.cmp(&a.is_default),
            "name" => |a, b| a.name.cmp(&b.name),
            "port" => |_, _| Ordering::Equal,
            "private" => |a, b| is_reserved(b.address).cmp(&is_reserved(a.address)),
            "size" => |a, b| a.prefix.cmp(&b.prefix),
            "type" => |a, b| a.address.is_ipv6().cmp(&b.address.is_ipv6()),
            other => return Err(TemplateError::UnknownSortKey(other.into())),
        };
        Ok((backwards, compare))
    };

    let comparisons = keys.split(',').map(comparison).collect::<Result<Vec<_>, _>>()?;
    found.sort_by(|a, b| {
        let by_key = |(backwards, compare): &Comparison| if *backwards { compare(b, a) } else { compare(a, b) };
        comparisons.iter().map(by_key).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    });
    Ok(found)
}

/// Removes consecutive duplicates.
fn unique(mut found: Vec<Interface>, attribute: &str) -> Result<Vec<Interface>, TemplateError> {
    match attribute.to_lowercase().as_str() {
        "address" => found.dedup_by(|a, b| (a.address, a.prefix) == (b.address, b.prefix)),
        "name" => found.dedup_by(|a, b| a.name == b.name),
        other => return Err(TemplateError::UnknownUniqueAttribute(other.into())),
    }
    Ok(found)
}

/// Skips the first `count` items. A negative number keeps that many items from the end.
fn offset(mut found: Vec<Interface>, count: &str) -> Result<Vec<Interface>, TemplateError> {
    let number: i32 = count.parse().map_err(|_| TemplateError::InvalidOffset(count.into()))?;
    let size = usize::try_from(number.unsigned_abs()).unwrap_or(usize::MAX);
    if size > found.len() {
        return Err(TemplateError::OffsetTooLarge { offset: count.into(), interfaces: found.len() });
    }
    let start = if number < 0 { found.len() - size } else { size };
    Ok(found.split_off(start))
}
