//! The connections on which a client has logged in with NTLM or Negotiate.
//!
//! Such a login belongs to the TCP connection, and not to the request (RFC 4559, section 6). So that connection never returns to the pool. It
//! carries the further requests of its client's connection, while its instance is served, and ends with that connection.

use std::sync::Arc;

use http::{HeaderMap, header::AUTHORIZATION};
use parking_lot::Mutex;

use super::http1::Sender;
use crate::endpoint::Endpoint;

const SCHEMES: [&str; 4] = ["NTLM", "Negotiate", "Kerberos", "Nego2"];
/// The most that one connection of a client keeps. After the loss of one, the instance asks the client to log in again.
const MAX_IDLE: usize = 8;

/// Whether the request logs its connection in.
pub(super) fn is_login(request: &HeaderMap) -> bool {
    request.get_all(AUTHORIZATION).iter().any(|value| {
        let scheme = value.as_bytes().split(u8::is_ascii_whitespace).next().unwrap_or_default();
        SCHEMES.iter().any(|known| scheme.eq_ignore_ascii_case(known.as_bytes()))
    })
}

/// The idle ones of one client. The most recent one is last.
#[derive(Default)]
pub(crate) struct Logins(Mutex<Vec<Login>>);

pub(crate) struct Login {
    pub endpoint: Arc<Endpoint>,
    pub(super) sender: Sender,
}

impl Logins {
    /// The most recent connection to one of these instances.
    pub fn take(&self, is_served: impl Fn(&Arc<Endpoint>) -> bool) -> Option<Login> {
        let mut idle = self.0.lock();
        idle.retain(|login| !login.sender.is_closed());
        let position = idle.iter().rposition(|login| is_served(&login.endpoint))?;
        Some(idle.remove(position))
    }

    pub fn close(&self) {
        self.0.lock().clear();
    }

    pub(super) fn put(&self, login: Login) {
        let mut idle = self.0.lock();
        if idle.len() == MAX_IDLE {
            idle.remove(0);
        }
        idle.push(login);
    }
}
