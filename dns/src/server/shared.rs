//! The state that the server's threads and tasks share.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::UNIX_EPOCH;

use crate::answer::reply::{Reply, Transport, limit_bytes, reply};
use crate::forward::Forwarder;
use crate::forward::origin::Origin;
use crate::limit::Limit;
use crate::stats::Counters;
use crate::view::{OwnResolvers, View};
use crate::wire::addresses::{Resolved, resolved};
use crate::wire::cookie::Secret;
use crate::wire::options::{Told, cookie_bytes};
use crate::wire::question::Query;

/// What all loops see.
pub(crate) struct Shared {
    pub(super) view: RwLock<View>,
    /// Another one after every change of the view.
    pub(super) edition: AtomicU64,
    /// For the host's resolvers.
    pub(crate) forwarder: Arc<Forwarder>,
    /// For the containers that have their own.
    pub(super) own_forwarders: RwLock<HashMap<IpAddr, (OwnResolvers, Arc<Forwarder>)>>,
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

    pub(crate) fn forwarder_of(&self, asker: IpAddr) -> Arc<Forwarder> {
        let own = self.own_forwarders.read().unwrap_or_else(PoisonError::into_inner);
        own.get(&asker.to_canonical()).map_or(&self.forwarder, |(_, forwarder)| forwarder).clone()
    }

    /// Creates and removes the containers' forwarders to match `view`.
    pub(super) fn update_forwarders(&self, view: &View) {
        let mut own = self.own_forwarders.write().unwrap_or_else(PoisonError::into_inner);
        own.retain(|ip, (resolvers, _)| view.own_resolvers.get(ip) == Some(&*resolvers));
        for (ip, resolvers) in &view.own_resolvers {
            own.entry(*ip).or_insert_with(|| {
                let (name, namespaces) = (resolvers.container.clone(), view.namespaces.clone());
                let origin = Origin::Container { name, ip: *ip, namespaces };
                (resolvers.clone(), Arc::new(Forwarder::of_container(resolvers.servers.clone(), origin)))
            });
        }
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

    /// Passes the addresses in a response to network policy. A container controls what its own resolvers return, so only
    /// responses from the host's count.
    fn observe(&self, forwarder: &Forwarder, told: &Told) {
        let observer = self.view().observer.clone().filter(|_| forwarder.is_hosts());
        if let Some(observer) = observer
            && let Some(Resolved { names, addresses, ttl_s }) = resolved(&told.bytes)
        {
            observer(&names, &addresses, ttl_s);
        }
    }

    /// What `forwarder` has `told` to `query` of `asker`, with all that its OPT is to say.
    pub(crate) fn finish(
        &self,
        forwarder: &Forwarder,
        told: Told,
        asker: IpAddr,
        query: &Query,
        transport: Transport,
    ) -> Vec<u8> {
        self.observe(forwarder, &told);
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
