//! Networks that RFCs reserve, by RFC number, for address templates.

use std::net::IpAddr;

/// RFC numbers with the networks they reserve.
const RFCS: &[(u32, &[&str])] = &[
    (919, &["255.255.255.255/32"]),
    (1112, &["224.0.0.0/4"]),
    (1122, &["0.0.0.0/8", "127.0.0.0/8"]),
    (1918, &["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"]),
    (2544, &["198.18.0.0/15"]),
    (2765, &["::ffff:0:0/96"]),
    (2928, &["2001::/16"]),
    (3056, &["2002::/16"]),
    (3068, &["192.88.99.0/24", "2002:c058:6301::/120"]),
    (3171, &["224.0.0.0/4"]),
    (
        3330,
        &[
            "0.0.0.0/8",
            "10.0.0.0/8",
            "127.0.0.0/8",
            "169.254.0.0/16",
            "172.16.0.0/12",
            "192.0.2.0/24",
            "192.88.99.0/24",
            "192.168.0.0/16",
            "198.18.0.0/15",
            "224.0.0.0/4",
            "240.0.0.0/4",
        ],
    ),
    (3849, &["2001:db8::/32"]),
    (3927, &["169.254.0.0/16"]),
    (4038, &["::ffff:0:0/96"]),
    (4193, &["fc00::/7"]),
    (4291, &["::/96", "::ffff:0:0/96", "fe80::/10", "fec0::/10", "ff00::/8"]),
    (4380, &["2001::/32"]),
    (4773, &["2001::/23"]),
    (4843, &["2001:10::/28"]),
    (5180, &["2001:2::/48"]),
    (5735, &["192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24", "198.18.0.0/15"]),
    (5737, &["192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24"]),
    (6052, &["64:ff9b::/96"]),
    (6333, &["192.0.0.0/29"]),
    (6598, &["100.64.0.0/10"]),
    (6666, &["100::/64"]),
    (6890, SPECIAL),
    (7335, &["192.0.0.0/29"]),
];

/// Special-purpose networks (RFC 6890). 2001::/16 covers several of its entries.
const SPECIAL: &[&str] = &[
    "0.0.0.0/8",
    "10.0.0.0/8",
    "100.64.0.0/10",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "172.16.0.0/12",
    "192.0.0.0/24",
    "192.0.2.0/24",
    "192.88.99.0/24",
    "192.168.0.0/16",
    "198.18.0.0/15",
    "198.51.100.0/24",
    "203.0.113.0/24",
    "240.0.0.0/4",
    "::/127",
    "64:ff9b::/96",
    "::ffff:0:0/96",
    "100::/64",
    "2001::/16",
    "2002::/16",
    "fc00::/7",
    "fe80::/10",
];

/// Special-purpose networks that routers do not forward (RFC 6890, column "Forwardable").
const NOT_FORWARDED: &[&str] = &[
    "0.0.0.0/8",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "192.0.0.0/24",
    "192.0.2.0/24",
    "198.51.100.0/24",
    "203.0.113.0/24",
    "240.0.0.0/4",
    "::/127",
    "::ffff:0:0/96",
    "2001:db8::/32",
    "2001:10::/28",
    "fe80::/10",
];

/// The networks that an RFC reserves. `None` if the number is unknown.
pub fn of_rfc(number: u32) -> Option<&'static [&'static str]> {
    RFCS.iter().find(|(known, _)| *known == number).map(|(_, networks)| *networks)
}

/// Returns whether any of the networks contains the address.
pub fn any_contains(networks: &[&str], address: IpAddr) -> bool {
    let has = |network: &str| parse(network).is_some_and(|(base, prefix)| in_network(address, base, prefix));
    networks.iter().any(|network| has(network))
}

/// Returns whether routers forward packets to the address.
pub fn is_forwardable(address: IpAddr) -> bool {
    !any_contains(NOT_FORWARDED, address) && !address.is_multicast()
}

/// Returns whether the address is in a special-purpose network: private, shared, for documentation, and so on.
pub fn is_reserved(address: IpAddr) -> bool {
    any_contains(SPECIAL, address)
}

/// Returns whether the address is a unicast address with more than link-local scope. Includes private addresses.
pub fn is_global_unicast(address: IpAddr) -> bool {
    let names_no_host = address.is_unspecified() || address == IpAddr::from([255, 255, 255, 255]);
    !(names_no_host || address.is_loopback() || address.is_multicast() || is_link_local(address))
}

/// Returns whether the address is a link-local unicast address.
pub fn is_link_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    }
}

/// Parses a network such as `10.0.0.0/8`. A single address is a network of one address.
pub fn parse(text: &str) -> Option<(IpAddr, u8)> {
    let Some((base, prefix)) = text.split_once('/') else { return Some((text.parse().ok()?, 128)) };
    Some((base.parse().ok()?, prefix.parse().ok()?))
}

/// Whether `address` is in the network of the first `prefix` bits of `base`.
pub fn in_network(address: IpAddr, base: IpAddr, prefix: u8) -> bool {
    let same = |a: u128, b: u128, bits: u32| prefix == 0 || (a ^ b) >> bits.saturating_sub(u32::from(prefix)) == 0;
    match (address, base) {
        (IpAddr::V4(a), IpAddr::V4(b)) => same(u128::from(a.to_bits()), u128::from(b.to_bits()), 32),
        (IpAddr::V6(a), IpAddr::V6(b)) => same(a.to_bits(), b.to_bits(), 128),
        _ => false,
    }
}
