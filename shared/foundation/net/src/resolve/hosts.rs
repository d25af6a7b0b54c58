//! A hosts file: each line has an address and its names, as in hosts(5).
//!
//! The reader of `hickory-resolver` does not name a broken line, keeps a whole message for each name, and scans all of them for an address.

use std::{collections::HashMap, net::IpAddr};

use lictor_base::secrets::excerpt;
use smol_str::{SmolStr, StrExt};

/// They take about half a GiB. The largest lists of blocked names have two million.
const MAX_NAMES: usize = 3_500_000;
/// No DNS message has room for more.
const MAX_ADDRESSES: usize = 4096;

/// The content of a hosts file.
#[derive(Debug, Default)]
pub struct Hosts {
    addresses: HashMap<SmolStr, Vec<IpAddr>>,
    names: HashMap<IpAddr, SmolStr>,
}

/// A line that is not served.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem}")]
pub struct InvalidHostsLine {
    /// Counted from 1.
    pub number: usize,
    problem: Problem,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Problem {
    #[error("{0:?} is not an IP address (write ADDRESS NAME, or begin a comment with #)")]
    NoAddress(String),
    #[error("the file has more than {MAX_NAMES} names (remove this line and all later ones)")]
    TooManyNames,
    #[error("a name has more than {MAX_ADDRESSES} addresses (remove the later ones)")]
    TooManyAddresses,
}

impl Hosts {
    /// Reads the valid lines. Also returns the first invalid line.
    pub fn parse(text: &str) -> (Self, Option<InvalidHostsLine>) {
        let mut hosts = Self::default();
        let mut invalid = None;
        for (line, number) in text.lines().zip(1..) {
            if let Err(problem) = hosts.add_line(line) {
                invalid.get_or_insert(InvalidHostsLine { number, problem });
            }
        }
        (hosts, invalid)
    }

    fn add_line(&mut self, line: &str) -> Result<(), Problem> {
        let mut words = line.split(['#', '\0']).next().unwrap_or_default().split_whitespace();
        // An address with an interface is valid, but of no use without that interface.
        let Some(first) = words.next().filter(|word| !word.contains('%')) else { return Ok(()) };
        let address = first.parse().map_err(|_| Problem::NoAddress(excerpt(first)))?;
        words.try_for_each(|name| self.add(address, key(name)))
    }

    fn add(&mut self, address: IpAddr, name: SmolStr) -> Result<(), Problem> {
        // glibc also returns `::ffff:10.0.0.1` as 10.0.0.1.
        if address.to_canonical() != address {
            self.add(address.to_canonical(), name.clone())?;
        }
        if self.addresses.len() == MAX_NAMES {
            return Err(Problem::TooManyNames);
        }

        self.names.entry(address).or_insert_with(|| name.clone());
        let addresses = self.addresses.entry(name).or_insert_with(|| vec![address]);
        if addresses.len() == MAX_ADDRESSES {
            return Err(Problem::TooManyAddresses);
        } else if !addresses.contains(&address) {
            addresses.push(address);
        }
        Ok(())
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
    fn surplus_addresses_and_long_words_are_cut_off() {
        let line = |number: u32| format!("{} db\n", std::net::Ipv4Addr::from(number));
        let (hosts, invalid) = Hosts::parse(&(0..200_000).map(line).collect::<String>());
        assert_eq!(hosts.addresses("db").unwrap().len(), MAX_ADDRESSES);
        assert_eq!(invalid, Some(InvalidHostsLine { number: MAX_ADDRESSES + 1, problem: Problem::TooManyAddresses }));
        assert!(Hosts::parse(&"x".repeat(1 << 20)).1.unwrap().to_string().len() < 200);
    }

    #[test]
    fn an_invalid_line_is_named_and_hides_no_other() {
        let text = "10.0.0.1\tDB.corp db # old\n\nfe80::1%lo0 localhost\nweb 10.0.0.2\nfd00::1 db.\n10.0.0.1 db\n";
        let (hosts, invalid) = Hosts::parse(text);
        let addresses: [IpAddr; 2] = ["10.0.0.1", "fd00::1"].map(|text| text.parse().unwrap());

        assert_eq!(invalid, Some(InvalidHostsLine { number: 4, problem: Problem::NoAddress("web".into()) }));
        assert_eq!(hosts.addresses("Db."), Some(&addresses[..]));
        assert_eq!(hosts.name(addresses[0]), Some("db.corp"));
        assert_eq!(["old", "localhost"].map(|name| hosts.addresses(name)), [None; 2]);
    }
}
