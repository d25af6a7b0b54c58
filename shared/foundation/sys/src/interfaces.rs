//! The flags and indexes of network interfaces.

use std::{
    collections::BTreeMap,
    ffi::{CStr, CString},
    io, ptr,
};

/// Interface flags (`IFF_*`, netdevice(7)).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags(u32);

impl Flags {
    pub const UP: Self = Self(libc::IFF_UP as u32);
    pub const BROADCAST: Self = Self(libc::IFF_BROADCAST as u32);
    pub const LOOPBACK: Self = Self(libc::IFF_LOOPBACK as u32);
    pub const POINT_TO_POINT: Self = Self(libc::IFF_POINTOPOINT as u32);
    pub const MULTICAST: Self = Self(libc::IFF_MULTICAST as u32);

    /// Returns whether all flags of `others` are set.
    pub fn has(self, others: Self) -> bool {
        self.0 & others.0 == others.0
    }

    /// Adds flags.
    pub fn with(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }
}

/// The flags of each interface and alias, by name.
pub fn all_flags() -> io::Result<BTreeMap<String, Flags>> {
    let mut list = ptr::null_mut();
    // SAFETY: the pointer is valid for the call.
    if unsafe { libc::getifaddrs(&raw mut list) } != 0 {
        return Err(io::Error::last_os_error());
    }

    let mut flags = BTreeMap::new();
    let mut next = list;
    // SAFETY: the entries and their names are valid until the list is freed, and nothing refers to them afterwards.
    unsafe {
        while let Some(entry) = next.as_ref() {
            flags.insert(CStr::from_ptr(entry.ifa_name).to_string_lossy().into_owned(), Flags(entry.ifa_flags));
            next = entry.ifa_next;
        }
        libc::freeifaddrs(list);
    }
    Ok(flags)
}

/// The index of an interface, as the zone of an IPv6 address needs it.
pub fn index(name: &str) -> Option<u32> {
    let name = CString::new(name).ok()?;
    // SAFETY: the name is a C string that lives until the call returns.
    let index = unsafe { libc::if_nametoindex(name.as_ptr()) };
    (index != 0).then_some(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_found() {
        let flags = all_flags().unwrap()["lo"];
        assert!(flags.has(Flags::UP.with(Flags::LOOPBACK)) && !flags.has(Flags::BROADCAST));
        assert_eq!(["lo", "no-such", "l\0"].map(index), [Some(1), None, None]);
    }
}
