//! NTLM and Negotiate (RFC 4559) authenticate a connection instead of a request. A backend connection that has carried
//! such credentials therefore belongs to that client, and never returns to the shared pool.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use http::{HeaderMap, header};

use super::pool;

/// The beginnings of such schemes. `Nego` also covers `Nego2`.
const SCHEMES: [&[u8]; 3] = [b"ntlm", b"nego", b"kerberos"];

/// The logins of one client connection. Dropping it closes their backend connections.
pub(crate) struct Logins {
    id: u64,
    has_any: AtomicBool,
}

/// The only client that may use a backend connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(super) connection_id: u64,
    /// A trusted proxy sends the requests of many clients on one connection.
    client: IpAddr,
}

pub(super) fn is_login(headers: &HeaderMap) -> bool {
    headers.get_all(header::AUTHORIZATION).iter().any(|value| {
        let value = value.as_bytes().trim_ascii_start();
        SCHEMES.iter().any(|scheme| value.get(..scheme.len()).is_some_and(|start| start.eq_ignore_ascii_case(scheme)))
    })
}

impl Logins {
    pub(crate) fn new() -> Logins {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Logins { id: NEXT_ID.fetch_add(1, Relaxed), has_any: AtomicBool::new(false) }
    }

    /// Returns `None` if neither this request nor an earlier one on the connection is a login.
    pub(crate) fn owner(&self, client: IpAddr, headers: &HeaderMap) -> Option<Owner> {
        if is_login(headers) {
            self.has_any.store(true, Relaxed);
        }
        self.has_any.load(Relaxed).then_some(Owner { connection_id: self.id, client })
    }
}

impl Drop for Logins {
    fn drop(&mut self) {
        if *self.has_any.get_mut() {
            pool::close_private(self.id);
        }
    }
}
