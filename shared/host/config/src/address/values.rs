//! Attributes of interface addresses (`attr`, `join`) and address arithmetic (`math`) for address templates.

use std::net::{IpAddr, Ipv6Addr};

use super::TemplateError;
use crate::host::{Flags, Interface};

/// The attribute of the first address, or an empty string without addresses.
pub fn first(attribute: &str, found: &[Interface]) -> Result<String, TemplateError> {
    found.first().map_or(Ok(String::new()), |interface| value(interface, attribute))
}

/// The attribute of all addresses, separated by `between`.
pub fn joined(attribute: &str, between: &str, found: &[Interface]) -> Result<String, TemplateError> {
    let values: Result<Vec<String>, TemplateError> =
        found.iter().map(|interface| value(interface, attribute)).collect();
    Ok(values?.join(between))
}

/// Formats an address as `10.1.2.3/16`. Omits the prefix length of a single-host network.
pub fn with_prefix(interface: &Interface) -> String {
    if u32::from(interface.prefix) == bits(interface.address) {
        return interface.address.to_string();
    }
    format!("{}/{}", interface.address, interface.prefix)
}

fn value(interface: &Interface, attribute: &str) -> Result<String, TemplateError> {
    let address = interface.address;
    let width = bits(interface.address);
    let number = number(address);
    let hosts = host_mask(interface.prefix, width);
    let network = number & !hosts;
    let last = number | hosts;
    let is_v4 = address.is_ipv4();
    // The first and last address of an IPv4 network are not usable, except in networks of one or two addresses.
    let reserved = u128::from(is_v4 && hosts > 1);

    Ok(match attribute.to_lowercase().as_str() {
        "address" | "host" => address.to_string(),
        "name" => interface.name.clone(),
        "flags" => flags(interface.flags),
        "string" => with_prefix(interface),
        "type" => if is_v4 { "IPv4" } else { "IPv6" }.into(),
        "port" => "0".into(),
        "mask_bits" => interface.prefix.to_string(),
        "netmask" => with_number(address, full_mask(width) & !hosts).to_string(),
        "network" => with_number(address, network).to_string(),
        "broadcast" if is_v4 => with_number(address, last).to_string(),
        "first_usable" => with_number(address, network + reserved).to_string(),
        "last_usable" => with_number(address, last - reserved).to_string(),
        "size" => {
            hosts.checked_add(1).map_or_else(|| "340282366920938463463374607431768211456".into(), |n| n.to_string())
        }
        "uint32" if is_v4 => number.to_string(),
        "uint128" if !is_v4 => number.to_string(),
        "hex" if is_v4 => format!("{number:08x}"),
        "hex" => format!("{number:032x}"),
        "binary" if is_v4 => format!("{number:032b}"),
        "binary" => format!("{number:0128b}"),
        "octets" => {
            let octets = match address {
                IpAddr::V4(v4) => v4.octets().to_vec(),
                IpAddr::V6(v6) => v6.octets().to_vec(),
            };
            octets.iter().map(u8::to_string).collect::<Vec<_>>().join(" ")
        }
        other => return Err(TemplateError::UnknownAttribute { name: other.into(), address }),
    })
}

fn flags(flags: Flags) -> String {
    let names = [
        (Flags::UP, "up"),
        (Flags::BROADCAST, "broadcast"),
        (Flags::LOOPBACK, "loopback"),
        (Flags::POINT_TO_POINT, "pointtopoint"),
        (Flags::MULTICAST, "multicast"),
    ];
    let set: Vec<&str> = names.into_iter().filter(|(flag, _)| flags.has(*flag)).map(|(_, name)| name).collect();
    if set.is_empty() { "0".into() } else { set.join("|") }
}

/// Computes a new address. `address` adds the operand to the address. `network` adds it to the start of the network or,
/// if negative, to its end, and wraps within the network. `mask` keeps that many leading bits.
pub fn math(interface: Interface, operation: &str, operand: &str) -> Result<Interface, TemplateError> {
    let width = bits(interface.address);
    let invalid = || {
        let example = if operation == "mask" { "24" } else { "+1 or -1" };
        Err(TemplateError::InvalidOperand {
            operation: operation.into(),
            operand: operand.into(),
            address: interface.address,
            example,
        })
    };
    let number = number(interface.address);
    let hosts = host_mask(interface.prefix, width);
    let signed = || operand.trim_start().starts_with(['+', '-']).then(|| operand.trim().parse::<i64>().ok()).flatten();

    let (result, prefix) = match operation.to_lowercase().as_str() {
        "address" => {
            let Some(step) = signed() else { return invalid() };
            (number.wrapping_add_signed(step.into()) & full_mask(width), interface.prefix)
        }
        "network" => {
            let Some(step) = signed() else { return invalid() };
            let place = 0_u128.wrapping_add_signed(step.into()) & hosts;
            ((number & !hosts) | place, interface.prefix)
        }
        "mask" => {
            let prefix = operand.parse::<u8>().ok().filter(|prefix| u32::from(*prefix) <= width);
            let Some(prefix) = prefix else { return invalid() };
            (number & !host_mask(prefix, width), prefix.min(interface.prefix))
        }
        _ => return Err(TemplateError::UnknownOperation(operation.into())),
    };
    Ok(Interface { address: with_number(interface.address, result), prefix, ..interface })
}

fn bits(address: IpAddr) -> u32 {
    if address.is_ipv4() { 32 } else { 128 }
}

fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(v4) => v4.to_bits().into(),
        IpAddr::V6(v6) => v6.to_bits(),
    }
}

/// Converts a number to an address of the same family as `address`.
fn with_number(address: IpAddr, number: u128) -> IpAddr {
    match (address, u32::try_from(number)) {
        (IpAddr::V4(_), Ok(number)) => IpAddr::V4(number.into()),
        _ => IpAddr::V6(Ipv6Addr::from_bits(number)),
    }
}

fn full_mask(width: u32) -> u128 {
    u128::MAX >> (128 - width)
}

/// The mask of the host part of an address.
fn host_mask(prefix: u8, width: u32) -> u128 {
    full_mask(width).checked_shr(u32::from(prefix)).unwrap_or(0)
}
