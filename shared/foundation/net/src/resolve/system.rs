//! Asks the C library, which also knows the names of mDNS, LDAP and other modules. A lookup blocks a thread until the library gives
//! up, long after its caller has.

use std::{
    io,
    net::{IpAddr, ToSocketAddrs},
    pin::pin,
    time::Duration,
};

use lictor_base::tasks::{ThreadError, detached};
use lictor_sys::resolver::is_unknown_name;
use tokio::sync::{AcquireError, Semaphore, SemaphorePermit};

use super::{MAX_RECORDS, ResolveError};
use crate::shortages::{note_refusal, timeout, waiting};

const TIMEOUT: Duration = Duration::from_secs(5);
/// A longer wait for a thread counts against the timeout of a check. Otherwise a resolver that hangs would keep a dead service passing.
const MAX_EXCUSED_WAIT: Duration = Duration::from_secs(30);

pub(super) static DEFAULT: Threads = Threads { permits: Semaphore::const_new(32), name_has_failed: false };
/// For names that the name servers have not answered, which would otherwise occupy all threads.
pub(super) static AFTER_TIMEOUT: Threads = Threads { permits: Semaphore::const_new(8), name_has_failed: true };

/// Limits concurrent lookups.
pub(super) struct Threads {
    permits: Semaphore,
    /// Then the wait for a thread counts against the timeout of a check, which has its own reason to fail.
    name_has_failed: bool,
}

impl Threads {
    pub async fn lookup(&'static self, name: &str) -> Result<Vec<IpAddr>, ResolveError> {
        let name = name.to_owned();
        let found = async {
            let permit = self.permit().await.map_err(io::Error::other)?;
            let resolve = move || {
                let _permit = permit;
                (name.as_str(), 0).to_socket_addrs()
            };
            let resolved = detached("lookup", resolve).await;
            if let Err(ThreadError::NotStarted(cause)) = &resolved {
                note_refusal(cause);
            }
            resolved.map_err(io::Error::other)?
        };
        match timeout(TIMEOUT, found).await.map_err(|_| ResolveError::Timeout)? {
            Ok(addresses) => Ok(addresses.map(|address| address.ip()).take(MAX_RECORDS).collect()),
            Err(error) if is_unknown_name(&error) => Err(ResolveError::NoSuchHost),
            Err(error) => Err(error.into()),
        }
    }

    async fn permit(&'static self) -> Result<SemaphorePermit<'static>, AcquireError> {
        let mut acquire = pin!(self.permits.acquire());
        if !self.name_has_failed
            && let Ok(permit) = waiting(tokio::time::timeout(MAX_EXCUSED_WAIT, &mut acquire)).await
        {
            return permit;
        }
        acquire.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shortages::observe;

    #[tokio::test(start_paused = true)]
    async fn a_check_waits_for_a_thread_that_other_names_occupy() {
        static OCCUPIED: Threads = Threads { permits: Semaphore::const_new(0), name_has_failed: false };
        assert!(matches!(OCCUPIED.lookup("127.1").await, Err(ResolveError::Timeout)));

        let hanging = tokio::time::timeout(2 * MAX_EXCUSED_WAIT, observe(OCCUPIED.lookup("127.1"))).await;
        assert!(matches!(hanging, Ok((Err(ResolveError::Timeout), None))));

        let mut check = Box::pin(observe(timeout(TIMEOUT, OCCUPIED.lookup("127.1"))));
        assert!(tokio::time::timeout(5 * TIMEOUT, &mut check).await.is_err());
        tokio::time::resume();
        OCCUPIED.permits.add_permits(1);
        assert_eq!(check.await.0.unwrap().unwrap(), [IpAddr::from([127, 0, 0, 1])]);
    }
}
