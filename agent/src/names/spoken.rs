//! The names that the kernel answers by itself, kept as the name server has them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use remuda_abi::dns::{NAME_DEFERRED, NAME_V4_ONLY, NAME_V6_INSIDE, NameKey, PLAIN_RESPONSE_BYTES, response_bytes};
use remuda_api::assignment::Service;
use remuda_dns::View;
use remuda_dns::prepared::{Scopes, zone};

use crate::kernel::KernelError;
use crate::kernel::names::NameMaps;

/// Maps and what their scopes mean.
pub struct Spoken {
    maps: NameMaps,
    scopes: Scopes,
}

impl Spoken {
    /// What an agent before this one left is answered until the first [`Spoken::renew`].
    pub fn open(node_id: u16) -> Result<Spoken, KernelError> {
        let maps = NameMaps::open(node_id)?;
        let last = maps.keys()?.iter().map(|key| key.scope).max().unwrap_or(0);
        Ok(Spoken { maps, scopes: Scopes::after(last) })
    }

    /// All of it anew.
    pub fn renew<'s>(&mut self, view: &View, services: impl Iterator<Item = &'s Service>) -> Result<(), KernelError> {
        let asking = self.scopes.follow(view);
        let names = self.scopes.prepare(view, services, None);
        let present: BTreeSet<&NameKey> = names.iter().filter(|(_, a)| a.is_some()).map(|(key, _)| key).collect();
        let old: Vec<NameKey> = self.maps.keys()?.into_iter().filter(|key| !present.contains(key)).collect();
        self.maps.put(&names)?;
        self.maps.set_askers(&asking.askers)?;
        self.maps.forget(&old)?;
        self.maps.set_zone(zone(view))
    }

    /// Some services are others now; `all` of them, if who may ask changed as well.
    pub fn change<'s>(
        &mut self,
        view: &View,
        changed: impl Iterator<Item = &'s Service>,
        all: Option<impl Iterator<Item = &'s Service>>,
    ) -> Result<(), KernelError> {
        if let Some(all) = all {
            let asking = self.scopes.follow(view);
            // What newcomers see is there before they are told to look.
            if !asking.new.is_empty() {
                self.maps.put(&self.scopes.prepare(view, all, Some(&asking.new)))?;
            }
            self.maps.set_askers(&asking.askers)?;
            if !asking.gone.is_empty() {
                let keys = self.maps.keys()?;
                let old: Vec<NameKey> = keys.into_iter().filter(|key| asking.gone.contains(&key.scope)).collect();
                self.maps.forget(&old)?;
            }
        }
        self.maps.put(&self.scopes.prepare(view, changed, None))?;
        self.maps.set_zone(zone(view))
    }

    /// Whether the kernel answers this query, if it has no EDNS. This mirrors `ebpf/src/dns`.
    pub fn answers(&self, view: &View, asker: IpAddr, name: &str, kind: &str) -> bool {
        let Some(key) = self.scopes.key(view, asker, name) else { return false };
        let fits = |count: u16, is_v6: bool| response_bytes(key.bytes as u16, count, is_v6) <= PLAIN_RESPONSE_BYTES;
        self.maps.answer(&key).is_some_and(|answer| match kind {
            "A" => answer.flags & NAME_DEFERRED == 0 && fits(answer.total(), false),
            "AAAA" if answer.flags & NAME_V6_INSIDE != 0 => fits(answer.total(), true),
            "AAAA" => answer.flags & NAME_V4_ONLY != 0,
            _ => false,
        })
    }

    /// From now on the name server is asked for everything, and there is room for all names.
    pub fn hush(&mut self) -> Result<(), KernelError> {
        self.maps.set_zone(None)?;
        self.maps.forget(&self.maps.keys()?)
    }
}
