//! Policy `source` at the ingress: an outside client goes where its address leads, or where it went last.
//!
//! What is remembered may be lost at any time: the slot then leads to the same backend, or by its previous owners to whoever has
//! the flow. XDP and tc choose alike; whichever of them serves the packet notes the choice.

use crate::{
    lb::{self, policy::serving},
    packet::{parse::Flow, width::Width},
    tables::Tables,
};
use remuda_abi::{
    clients::ClientKey,
    counter::{Counter, DropReason},
    frontend::{Backend, Frontend, RingSlot},
    hash::flow_hash,
    host::Host,
    policy::Affinity,
};

/// The slot of a packet from outside, by its client alone, and the backend that owns it; one without address while all who did
/// drain. `begins`: it may be the first of a flow.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn backend<W: Width, T: Tables>(
    t: &T,
    host: &Host,
    f: &Frontend,
    flow: &Flow<W>,
    begins: bool,
) -> Result<(RingSlot, Backend), DropReason> {
    let client = W::fold(flow.ip.src_be);
    let owned = lb::from_ring(t, f, hash(host, client))?;
    if f.affinity_s == 0 {
        return Ok(owned);
    }
    let caller =
        Caller { key: ClientKey::new(host.hash_seed, f.id, client), affinity_s: f.affinity_s, begins, now: t.tick() };
    let choice = caller.choose(t, t.client(caller.key), owned);
    caller.note(t, &choice);
    Ok((choice.slot, choice.backend))
}

/// Neither ports nor the dialled address: every address of the fleet leads the client to the same backend.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn hash(host: &Host, client: u32) -> u32 {
    flow_hash(host.hash_seed, client, 0, 0)
}

/// A client of a frontend that remembers, with a packet.
pub(crate) struct Caller {
    pub key: ClientKey,
    pub affinity_s: u16,
    /// The packet may be the first of a flow.
    pub begins: bool,
    /// [`Tables::tick`].
    pub now: u32,
}

pub(crate) struct Choice {
    pub slot: RingSlot,
    pub backend: Backend,
    /// It is not the slot's owner.
    is_kept: bool,
    /// What is remembered does not say so yet, or not in this tick.
    is_due: bool,
}

impl Caller {
    /// The client's last backend (`held`) while it serves, before the slot's owner: that one then is the first previous owner, as it
    /// would be had the slot just moved.
    ///
    /// What is in mid-flow follows the entry however old it is: the flow began where it points, or is found from there.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub(crate) fn choose<T: Tables>(
        &self,
        t: &T,
        held: Option<Affinity>,
        (slot, owner): (RingSlot, Backend),
    ) -> Choice {
        let mut choice = Choice { slot, backend: owner, is_kept: false, is_due: self.begins && slot.backend_id() != 0 };
        let Some(held) = held else { return choice };
        if held.backend_id != slot.backend_id() {
            if self.begins && !held.lasts(self.affinity_s, self.now) {
                return choice;
            }
            let Some((id, backend)) = serving(t, held.backend_id) else { return choice };
            let [newest, older, _] = slot.previous_node_ids();
            choice =
                Choice { slot: RingSlot::new(id, [owner.node_id, newest, older]), backend, is_kept: true, ..choice };
        }
        Choice { is_due: held.last_seen_tick != self.now, ..choice }
    }

    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub(crate) fn note<T: Tables>(&self, t: &T, choice: &Choice) {
        if choice.is_kept && self.begins {
            t.count(Counter::AffinityKept);
        }
        if choice.is_due {
            t.set_client(self.key, &Affinity { backend_id: choice.slot.backend_id(), last_seen_tick: self.now });
        }
    }
}
