//! What programs know of published ports before they ask map FRONTENDS4: that they are (map PUBLISHED), and, for XDP,
//! where the ring is (map PORT_RINGS) and what is asked of clients (map PORT_RULES). All follow the frontends.

use std::collections::{BTreeMap, BTreeSet};

use aya::maps::IterableMap;
use ipnetwork::IpNetwork;
use remuda_abi::frontend::{Frontend as FrontendValue, published_bit, published_word};
use remuda_abi::port_ring::{PortRing, port_index};
use remuda_abi::port_rules::{PortRules, Span};
use remuda_agent_model::action::{Frontend, FrontendKey};
use remuda_ebpf::live::{bytes_of, value_of};

use super::adopt::capacity;
use super::held::Held;
use super::keys::key_value;
use super::state::LbState;
use crate::bpf;
use crate::bpf::entries::be;
use crate::bpf::mapped::Mapped;
use crate::bpf::maps::{Maps, Raw};
use crate::error::{Attempt, KernelError};

/// After its frontend was written.
pub(super) fn put(kernel: &mut LbState, frontend: &Frontend, value: &FrontendValue) -> Result<(), KernelError> {
    Told::of(frontend, value).inspect(|told| kernel.balance.xdp_ports.write(told));
    set_bit(kernel, frontend.key, true)
}

/// Writes the value of a published port once more. Returns false if there is no such frontend.
pub(super) fn rewrite(kernel: &mut LbState, vni: u32, key: FrontendKey) -> Result<bool, KernelError> {
    let held = &kernel.balance.held;
    let (Some(frontend), Some(value)) = (held.frontends().get(&key).cloned(), held.value(key)) else {
        return Ok(false);
    };
    let written = kernel.maps.frontends4.insert(Raw(key_value(vni, key)), Raw(value), 0);
    written.attempt(|| format!("write frontend {key}"))?;
    put(kernel, &frontend, &value).map(|()| true)
}

/// Before these frontends are removed. A port keeps its bit while it is published at another address.
pub(super) fn remove(kernel: &mut LbState, keys: &[FrontendKey]) -> Result<(), KernelError> {
    const FIRST: FrontendKey = FrontendKey::Published { protocol: 0, port: 0 };
    let going: BTreeSet<FrontendKey> = keys.iter().copied().filter(|key| !key.is_inside()).collect();
    if going.is_empty() {
        return Ok(());
    }
    let staying = kernel.balance.held.frontends().keys_from(&FIRST).filter(|key| !going.contains(key));
    let staying: BTreeSet<_> = staying.map(|key| bit_of(*key)).collect();
    for key in going {
        kernel.balance.xdp_ports.leave_to_tc(key);
        if !staying.contains(&bit_of(key)) {
            set_bit(kernel, key, false)?;
        }
    }
    Ok(())
}

/// The protocol and port of its bit in map PUBLISHED; None for VIPs.
pub(super) fn bit_of(key: FrontendKey) -> Option<(u8, u16)> {
    if let FrontendKey::External { protocol, port, .. } = key { Some((protocol, port)) } else { port_of(key) }
}

fn set_bit(kernel: &mut LbState, key: FrontendKey, is_published: bool) -> Result<(), KernelError> {
    let Some((protocol, port)) = bit_of(key) else { return Ok(()) };
    let Some(word) = published_word(protocol, port) else {
        return Err(KernelError::Unusable(format!("{key}: only tcp and udp ports can be published")));
    };
    let what = || format!("write the port bitmap entry for {key}");
    let bits = kernel.maps.published.get(&word, 0).attempt(what)?;
    let wanted = if is_published { bits | published_bit(port) } else { bits & !published_bit(port) };
    if bits == wanted { Ok(()) } else { kernel.maps.published.set(word, wanted, 0).attempt(what) }
}

pub(super) fn is_published(kernel: &LbState, key: FrontendKey) -> bool {
    let Some((protocol, port)) = bit_of(key) else { return true };
    let word = published_word(protocol, port).and_then(|word| kernel.maps.published.get(&word, 0).ok());
    word.is_some_and(|word| word & published_bit(port) != 0)
}

/// Protocol and port on the host's own addresses. XDP serves only these.
fn port_of(key: FrontendKey) -> Option<(u8, u16)> {
    match key {
        FrontendKey::Published { protocol, port } | FrontendKey::HostPort { protocol, port } => Some((protocol, port)),
        FrontendKey::Vip(_) | FrontendKey::VipPort { .. } | FrontendKey::External { .. } => None,
    }
}

/// The memory of the two maps that XDP reads.
pub(super) struct XdpPorts {
    rings: Mapped,
    rules: Mapped,
}

const RULES_WORDS: u32 = (size_of::<PortRules>() / size_of::<u64>()) as u32;

impl XdpPorts {
    pub(super) fn open(maps: &Maps) -> Result<XdpPorts, KernelError> {
        Ok(XdpPorts {
            rings: Mapped::open(maps.port_rings.map().fd(), capacity(&maps.port_rings)?)?,
            rules: Mapped::open(maps.port_rules.map().fd(), capacity(&maps.port_rules)? * RULES_WORDS)?,
        })
    }

    /// Before its ring or cell are free.
    pub(super) fn leave_to_tc(&self, key: FrontendKey) {
        if let Some(index) = port_of(key).and_then(|(protocol, port)| port_index(protocol, port)) {
            self.rings.write(index, &[0]);
        }
    }

    /// Does XDP know the frontend as it is? Of a VIP it knows nothing, as it should.
    pub(super) fn knows(&self, frontend: &Frontend, value: &FrontendValue) -> bool {
        Told::of(frontend, value).is_none_or(|told| {
            let has = |map: &Mapped, at, words: &[u64]| map.read(at, words.len() as u32).is_none_or(|it| it == words);
            has(&self.rings, told.index, &[told.word.0]) && has(&self.rules, told.rules_at(), &told.rules)
        })
    }

    /// Makes all words what the frontends say: an agent that did not know them may have been here, or one that was killed.
    pub(super) fn mend(&self, maps: &Maps, held: &Held) -> Result<(), KernelError> {
        let told = held.frontends().values().filter_map(|frontend| Told::of(frontend, &held.value(frontend.key)?));
        let wanted: BTreeMap<u32, Told> = told.map(|told| (told.index, told)).collect();
        wanted.values().for_each(|told| self.write(told));
        // Not by its memory, all of which would then count as this agent's.
        let found: Vec<u64> =
            bpf::read_array(maps.port_rings.map().fd(), 0, self.rings.count()).attempt(|| "read map PORT_RINGS")?;
        for (index, _) in (0..).zip(found).filter(|(index, word)| *word != 0 && !wanted.contains_key(index)) {
            self.rings.write(index, &[0]);
        }
        Ok(())
    }

    /// Rules before the word that leads to them. A place the maps do not have is left to tc.
    fn write(&self, told: &Told) {
        self.rules.write(told.rules_at(), &told.rules);
        self.rings.write(told.index, &[told.word.0]);
    }
}

/// What XDP is told of a published port.
struct Told {
    /// In map PORT_RINGS.
    index: u32,
    word: PortRing,
    /// None where the word leads to none.
    rules: Vec<u64>,
}

impl Told {
    fn of(frontend: &Frontend, value: &FrontendValue) -> Option<Told> {
        let (protocol, port) = port_of(frontend.key)?;
        let ranges = frontend.settings.ranges.iter().filter_map(|range| match range {
            IpNetwork::V4(range) => Some(Span::of(be(range.network()), range.prefix().into())),
            IpNetwork::V6(_) => None,
        });
        let word = PortRing::of(value);
        let rules = word.has_rules().then(|| PortRules::of(value, port, ranges));
        let words = rules.iter().flat_map(|rules| bytes_of(rules).chunks(size_of::<u64>()).filter_map(value_of::<u64>));
        Some(Told { index: port_index(protocol, port)?, word, rules: words.collect() })
    }

    fn rules_at(&self) -> u32 {
        self.word.traffic() * RULES_WORDS
    }
}
