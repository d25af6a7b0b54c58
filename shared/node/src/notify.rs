//! Reports the agent's state to systemd (`Type=notify`, `Type=notify-reload`), and stores sockets there. The protocol is `sd_notify(3)`:
//! datagrams of `KEY=VALUE` lines to the socket in `$NOTIFY_SOCKET`. Without that variable, nothing is sent.
//!
//! Sending never blocks. If a message cannot be sent, it is dropped with a warning.

use std::{
    env,
    ffi::{OsStr, OsString},
    io::{self, IoSlice},
    mem::MaybeUninit,
    os::{
        fd::BorrowedFd,
        unix::{
            ffi::OsStrExt,
            net::{SocketAddr, UnixDatagram},
        },
    },
};

use lictor_sys::platform::abstract_address;
use rustix::{
    net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg},
    time::{ClockId, clock_gettime},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The agent is serving requests.
    Ready,
    /// The agent is reloading its configuration; `Ready` follows.
    Reloading,
    /// The agent is shutting down.
    Stopping,
}

/// Sends messages to systemd.
#[derive(Clone, Debug)]
pub struct Notifier {
    socket: Option<OsString>,
}

impl Notifier {
    /// Creates a notifier from the environment. Without `$NOTIFY_SOCKET`, it does nothing.
    pub fn from_environment() -> Self {
        Self::to(env::var_os("NOTIFY_SOCKET"))
    }

    fn to(socket: Option<OsString>) -> Self {
        Self { socket: socket.filter(|socket| !socket.is_empty()) }
    }

    pub fn report(&self, state: State) {
        self.notify(&message(state), &[]);
    }

    /// Puts sockets into the unit's file descriptor store. Returns whether they were sent.
    pub fn store(&self, name: &str, sockets: &[BorrowedFd<'_>]) -> bool {
        self.notify(&format!("FDSTORE=1\nFDNAME={name}\nFDPOLL=0"), sockets)
    }

    /// Removes the sockets with this name from the store.
    pub fn remove_stored(&self, name: &str) {
        self.notify(&format!("FDSTOREREMOVE=1\nFDNAME={name}"), &[]);
    }

    fn notify(&self, text: &str, descriptors: &[BorrowedFd<'_>]) -> bool {
        let Some(socket) = &self.socket else { return false };
        let sent = send(socket, text, descriptors);
        sent.inspect_err(|error| tracing::warn!(%error, text, "cannot notify systemd")).is_ok()
    }
}

fn message(state: State) -> String {
    match state {
        State::Ready => "READY=1".into(),
        State::Stopping => "STOPPING=1".into(),
        State::Reloading => {
            let now = clock_gettime(ClockId::Monotonic);
            let microseconds = i128::from(now.tv_sec) * 1_000_000 + i128::from(now.tv_nsec) / 1_000;
            format!("RELOADING=1\nMONOTONIC_USEC={microseconds}")
        }
    }
}

/// A name that starts with `@` is in the abstract namespace.
fn send(socket: &OsStr, message: &str, descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    let address = match socket.as_bytes() {
        [b'@', name @ ..] => abstract_address(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    let datagram = UnixDatagram::unbound()?;
    datagram.set_nonblocking(true)?;
    datagram.connect_addr(&address)?;

    let mut space = vec![MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(descriptors.len()))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !descriptors.is_empty() {
        control.push(SendAncillaryMessage::ScmRights(descriptors));
    }
    sendmsg(&datagram, &[IoSlice::new(message.as_bytes())], &mut control, SendFlags::empty())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn received(socket: &UnixDatagram) -> String {
        socket.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        let mut buffer = [0; 256];
        let length = socket.recv(&mut buffer).unwrap();
        String::from_utf8(buffer[..length].to_vec()).unwrap()
    }

    #[test]
    fn systemd_notifications_have_the_documented_format() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let of_path = UnixDatagram::bind(&path).unwrap();
        let name = format!("lictor-notify-{}", std::process::id());
        let abstractly = UnixDatagram::bind_addr(&abstract_address(name.as_bytes()).unwrap()).unwrap();
        for (socket, address) in [(of_path, path.into_os_string()), (abstractly, format!("@{name}").into())] {
            let notifier = Notifier::to(Some(address));
            notifier.report(State::Ready);
            assert_eq!(received(&socket), "READY=1");
            notifier.report(State::Reloading);
            let text = received(&socket);
            let time = text.strip_prefix("RELOADING=1\nMONOTONIC_USEC=").unwrap_or_else(|| panic!("{text}"));
            assert!(time.parse::<u64>().unwrap() > 0);
            notifier.report(State::Stopping);
            assert_eq!(received(&socket), "STOPPING=1");
        }
    }

    #[test]
    fn missing_notify_socket_is_no_error() {
        for socket in [None, Some(OsString::new()), Some("/nowhere/notify".into())] {
            Notifier::to(socket).report(State::Ready);
        }
    }
}
