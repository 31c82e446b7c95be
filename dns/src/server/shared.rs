//! The state that the server's threads and tasks share.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock, RwLockReadGuard};
use std::time::UNIX_EPOCH;

use crate::answer::reply::{Reply, Transport, limit_bytes, reply};
use crate::forward::Forwarder;
use crate::limit::Limit;
use crate::stats::Counters;
use crate::view::View;
use crate::wire::addresses::{Resolved, resolved};
use crate::wire::cookie::Secret;
use crate::wire::options::{Told, cookie_bytes};
use crate::wire::question::Query;

/// What all loops see.
pub(crate) struct Shared {
    pub(super) view: RwLock<View>,
    /// Another one after every change of the view.
    pub(super) edition: AtomicU64,
    pub(crate) forwarder: Forwarder,
    /// Limits the queries that wait for upstreams.
    pub(super) in_flight: Limit,
    pub(crate) counters: Counters,
    pub(super) secret: Secret,
}

impl Shared {
    /// Not to be kept: nothing new is published meanwhile.
    pub(crate) fn view(&self) -> RwLockReadGuard<'_, View> {
        self.view.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// What is read from the view after this is of this edition or a later one.
    pub(crate) fn edition(&self) -> u64 {
        self.edition.load(Ordering::Acquire)
    }

    pub(crate) fn reply<'p>(&self, asker: IpAddr, packet: &'p [u8], transport: Transport) -> Reply<'p> {
        let mut reply = reply(&self.view(), asker, packet, transport, rand::random());
        if let Reply::Send { bytes, has_cookie: true, .. } = &mut reply {
            self.complete_cookie(bytes, asker);
        }
        reply
    }

    /// What was `told` to `query` of `asker`, with all that its OPT is to say.
    pub(crate) fn finish(&self, told: Told, asker: IpAddr, query: &Query, transport: Transport) -> Vec<u8> {
        let observer = self.view().observer.clone();
        if let Some(observer) = observer
            && let Some(Resolved { names, addresses, ttl_s }) = resolved(&told.bytes)
        {
            observer(&names, &addresses, ttl_s);
        }
        let mut bytes = told.with_options(query, &self.view(), limit_bytes(query, transport));
        if cookie_bytes(query) > 0 {
            self.complete_cookie(&mut bytes, asker);
        }
        bytes
    }

    /// `bytes` end with a cookie.
    fn complete_cookie(&self, bytes: &mut [u8], asker: IpAddr) {
        // Wraps in 2106, as RFC 9018 (4.3) expects.
        let now_seconds = UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs() as u32);
        if let Some(cookie) = bytes.last_chunk_mut() {
            self.secret.complete(cookie, asker, now_seconds);
        }
    }
}
