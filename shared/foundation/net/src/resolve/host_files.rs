//! The files that configure the resolvers of this host. They are read again after a change.

use std::{env, io, path::Path, sync::Arc};

use lictor_base::text_file;
use lictor_sys::{blocking::blocking, file_stamp::FileStamp, resolver::servers_of_interfaces, timed_files};
use parking_lot::Mutex;

use super::{Hosts, ScopedAddress, name_servers::NameServers};
use crate::shortages;

/// The file with the name servers of the host.
pub const RESOLVER_FILE: &str = "/etc/resolv.conf";
/// The only port that this file can name.
pub const DNS_PORT: u16 = 53;
const FILES: [&str; 3] = [RESOLVER_FILE, "/etc/hosts", "/etc/nsswitch.conf"];
/// The variables that change the lookups of the C library.
const VARIABLES: [&str; 3] = ["LOCALDOMAIN", "RES_OPTIONS", "HOSTALIASES"];
const MAX_FILE_BYTES: u64 = 64 << 20;

#[derive(Default)]
pub(super) struct HostFiles {
    stamps: [Option<FileStamp>; 3],
    pub hosts: Hosts,
    /// `None` if only the C library can use them.
    pub servers: Option<NameServers>,
    /// Whether the C library may know further names.
    pub has_other_sources: bool,
}

impl HostFiles {
    pub fn current() -> Arc<Self> {
        static LAST: Mutex<Option<Arc<HostFiles>>> = Mutex::new(None);

        if let Some(servers) = servers_of_interfaces() {
            let lines: Vec<String> = servers.iter().map(|server| format!("nameserver {server}")).collect();
            return Arc::new(Self { servers: NameServers::parse(&lines.join("\n")), ..Self::default() });
        }

        blocking(|| {
            let stamps = FILES.map(FileStamp::of);
            let mut last = LAST.lock();
            last.take_if(|files| files.stamps != stamps);
            last.get_or_insert_with(|| Arc::new(Self::read(stamps))).clone()
        })
    }

    fn read(stamps: [Option<FileStamp>; 3]) -> Self {
        let texts = FILES.map(|path| read_text(path.as_ref()).inspect_err(shortages::note));
        // A file that could not be read, such as for a lack of descriptors, is read again by the next lookup.
        let stamps = std::array::from_fn(|index| stamps[index].filter(|_| texts[index].is_ok()));
        let [resolver, hosts, switch] = texts.map(Result::unwrap_or_default);
        let has_scoped_server = listed_servers(&resolver).iter().any(|server| server.interface.is_some());
        let has_variables = VARIABLES.iter().any(|name| env::var_os(name).is_some());
        Self {
            stamps,
            hosts: Hosts::parse(&hosts).0,
            servers: NameServers::parse(&resolver),
            has_other_sources: has_modules(&switch) || has_scoped_server || has_variables,
        }
    }
}

/// Whether an `nsswitch.conf` names other sources of hosts than the hosts file and DNS.
fn has_modules(switch: &str) -> bool {
    let lines = switch.lines().filter_map(|line| line.trim_start().strip_prefix("hosts:")?.split('#').next());
    lines.flat_map(str::split_whitespace).any(|source| !matches!(source, "files" | "dns"))
}

/// The name servers in the text of a `resolv.conf`.
pub fn listed_servers(text: &str) -> Vec<ScopedAddress> {
    let server = |line: &str| {
        let value = line.trim_start().strip_prefix("nameserver")?.split(['#', ';']).next()?;
        ScopedAddress::parse(value.split_whitespace().next()?, DNS_PORT)
    };
    text.lines().filter_map(server).collect()
}

/// Reads a file of names or addresses, in UTF-8 or UTF-16, with any line ends. Its comments may have other encodings.
pub fn read_text(path: &Path) -> io::Result<String> {
    Ok(String::from_utf8_lossy_owned(read_text_bytes(path)?))
}

/// As [`read_text`], but keeps the bytes that are not UTF-8.
pub fn read_text_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let file = timed_files::metadata(path)?;
    if !file.is_file() || file.len() > MAX_FILE_BYTES {
        return Err(io::Error::other(format!("not a regular file of at most {} MiB", MAX_FILE_BYTES >> 20)));
    }
    decode(timed_files::read(path)?)
}

fn decode(bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    let text = text_file::to_utf8(bytes)?;
    let mut decoded = Vec::with_capacity(text.len());
    let mut rest = text.into_iter().peekable();
    while let Some(byte) = rest.next() {
        match byte {
            b'\r' if rest.peek() == Some(&b'\n') => {}
            b'\r' => decoded.push(b'\n'),
            _ => decoded.push(byte),
        }
    }
    Ok(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_modules_need_the_c_library() {
        for (text, expected) in [
            ("", false),
            ("passwd: ldap\nhosts:\tfiles dns # mdns", false),
            ("hosts: files mdns4_minimal [NOTFOUND=return] dns", true),
            ("hosts: files dns myhostname", true),
        ] {
            assert_eq!(has_modules(text), expected, "{text}");
        }
    }

    #[test]
    fn encodings_and_line_ends() {
        for bytes in [&b"a\r\nb"[..], b"\xef\xbb\xbfa\rb", b"\xff\xfea\0\n\0b\0", b"\xfe\xff\0a\0\n\0b"] {
            assert_eq!(decode(bytes.into()).unwrap(), b"a\nb");
        }
    }
}
