//! A hosts file: each line has an address and its names, as in hosts(5).
//!
//! The reader of `hickory-resolver` does not name a broken line, keeps a whole message for each name, and scans all of them for an address.

use std::{collections::HashMap, net::IpAddr};

use smol_str::{SmolStr, StrExt};

/// The content of a hosts file.
#[derive(Debug, Default)]
pub struct Hosts {
    addresses: HashMap<SmolStr, Vec<IpAddr>>,
    names: HashMap<IpAddr, SmolStr>,
}

/// A line that does not begin with an address.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{word:?} is not an IP address (write ADDRESS NAME, or begin a comment with #)")]
pub struct InvalidHostsLine {
    /// Counted from 1.
    pub number: usize,
    word: String,
}

impl Hosts {
    /// Reads the valid lines. Also returns the first invalid line.
    pub fn parse(text: &str) -> (Self, Option<InvalidHostsLine>) {
        let mut hosts = Self::default();
        let mut invalid = None;
        for (line, number) in text.lines().zip(1..) {
            let mut words = line.split(['#', '\0']).next().unwrap_or_default().split_whitespace();
            // An address with an interface is valid, but of no use without that interface.
            let Some(first) = words.next().filter(|word| !word.contains('%')) else { continue };
            match first.parse() {
                Ok(address) => words.for_each(|name| hosts.add(address, key(name))),
                Err(_) => invalid = invalid.or_else(|| Some(InvalidHostsLine { number, word: first.into() })),
            }
        }
        (hosts, invalid)
    }

    fn add(&mut self, address: IpAddr, name: SmolStr) {
        // glibc also returns `::ffff:10.0.0.1` as 10.0.0.1.
        if address.to_canonical() != address {
            self.add(address.to_canonical(), name.clone());
        }
        self.names.entry(address).or_insert_with(|| name.clone());
        let addresses = self.addresses.entry(name).or_default();
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }

    /// The addresses of a name in any letter case, in the order of the file.
    pub fn addresses(&self, name: &str) -> Option<&[IpAddr]> {
        self.addresses.get(&key(name)).map(Vec::as_slice)
    }

    /// The first name of an address.
    pub fn name(&self, address: IpAddr) -> Option<&str> {
        self.names.get(&address).map(SmolStr::as_str)
    }
}

fn key(name: &str) -> SmolStr {
    name.trim_end_matches('.').to_ascii_lowercase_smolstr()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn odd_lines_are_read_as_by_glibc() {
        for (line, expected) in [
            ("::ffff:10.0.0.1 db", "[10.0.0.1, ::ffff:10.0.0.1]"),
            (" \t10.0.0.1\x0bdb#note", "[10.0.0.1]"),
            ("10.0.0.1 db\0\0", "[10.0.0.1]"),
            ("010.0.0.1 db", "[]"),
            ("10.1 db", "[]"),
        ] {
            assert_eq!(format!("{:?}", Hosts::parse(line).0.addresses("db").unwrap_or_default()), expected, "{line}");
        }
    }

    #[test]
    fn an_invalid_line_is_named_and_hides_no_other() {
        let text = "10.0.0.1\tDB.corp db # old\n\nfe80::1%lo0 localhost\nweb 10.0.0.2\nfd00::1 db.\n10.0.0.1 db\n";
        let (hosts, invalid) = Hosts::parse(text);
        let addresses: [IpAddr; 2] = ["10.0.0.1", "fd00::1"].map(|text| text.parse().unwrap());

        assert_eq!(invalid, Some(InvalidHostsLine { number: 4, word: "web".into() }));
        assert_eq!(hosts.addresses("Db."), Some(&addresses[..]));
        assert_eq!(hosts.name(addresses[0]), Some("db.corp"));
        assert_eq!(["old", "localhost"].map(|name| hosts.addresses(name)), [None; 2]);
    }
}
