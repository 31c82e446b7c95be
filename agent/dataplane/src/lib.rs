//! The kernel's side of one host: makes it hold one action at a time, and tells what it holds.
//!
//! [`Kernel`] owns all state, and [`apply`] passes each action to one of these modules, listed from the top down:
//!
//! - [`host`]: `remuda0`, uplink hooks, egress NAT and container interfaces
//! - [`lb`], [`conntrack`], [`overlay`]: the load balancer, connection tracking and the path to other hosts
//! - [`firewall`]: our nftables tables, and our rules in the host's own firewall
//! - [`bpf`], [`netlink`]: loading, pinning and reading programs and maps; devices, routes and sockets
//!
//! [`observe`] and [`counts`] read the result. [`live`] reads the maps without the lock.
//!
//! Everything is pinned or lives in devices, so the agent may die at any point: the next one reads what is there and
//! repeats the step that was under way. Nothing of the plan is known here.

mod apply;
mod blocks;
mod bpf;
mod conntrack;
mod counts;
mod encryption;
mod enforcement;
mod error;
mod ethtool;
mod filters;
mod firewall;
pub mod floating;
mod growth;
mod host;
mod interfaces;
mod lb;
pub mod leftovers;
pub mod live;
pub mod names;
mod native;
pub mod netlink;
mod netpolicy;
mod observe;
mod overlay;
pub mod owner;
mod packet_socket;
mod repair;
pub mod replay;

mod settings;
pub mod sources;
mod watching;
pub mod wireguard;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use remuda_abi::next_hop::NextHop;
use remuda_agent_model::observed::ObservedKernel;
use remuda_agent_model::options::{FlowRates, Xdp};
use remuda_sys::machine;

use self::bpf::capacity;
pub use self::bpf::layout::running_abi;
use self::bpf::maps::Maps;
use self::bpf::on_demand::Feature;
use self::bpf::pins::Pins;
pub use self::bpf::pins::watch_pins;
use self::bpf::programs::Programs;
use self::bpf::ring_map::arena_slots;
pub use self::bpf::ring_map::{ARENA_BYTES_MAX, ARENA_BYTES_MIN};
pub use self::bpf::{maps, programs};
pub use self::conntrack::flows::Breaker;
use self::conntrack::reap::{self, Reaper};
use self::error::Attempt;
pub use self::error::KernelError;
pub use self::firewall::firewalld;
pub use self::firewall::intercept::intercept_tcp;
pub use self::host::cgroup::use_cgroup_root_of_init;
use self::host::endpoint;
pub use self::host::endpoint::device_name;
pub use self::host::namespaces::{NamespaceFacts, namespace_facts, raise_loopback};
pub use self::host::offloads::passes_tunnel_gso;
use self::host::state::HostState;
pub use self::interfaces::Interfaces;
use self::lb::audit::{self, Audit};
use self::lb::balance::{self, Balance};
pub use self::lb::loads::LoadMaps;
pub use self::lb::outcomes::OutcomeMaps;
pub use self::lb::refusals;
use self::lb::state::LbState;
use self::lb::{clients, locals};
use self::names::NameMaps;
pub use self::native::NativeTarget;
pub use self::netlink::namespace::{inside, netns_cookie};
pub use self::netlink::netfilter::nat_failures;
pub use self::netlink::outbound::{OutboundSocket, outbound_sockets};
pub use self::netlink::watch::Watch;
use self::netlink::{Netlink, sockets};
pub use self::netpolicy::PolicyMaps;
use self::overlay::state::OverlayState;
use self::overlay::{own, peers};
pub use self::overlay::{ways, xdp};
use self::settings::Record;

/// How many TCP flows that others opened are alive in the network namespace at `netns`.
pub fn inbound_flows(netns: &Path) -> std::io::Result<usize> {
    inside(netns, sockets::count_inbound_flows)
}

/// What does not come with the assignment.
#[derive(Clone, Debug)]
pub struct KernelOptions {
    /// Names the pins: one directory per node on a shared kernel.
    pub node_id: u16,
    /// Uplink interfaces hooked so far, for [`Kernel::remove_all`] when no assignment was ever applied.
    pub uplinks: Vec<String>,
    /// Memory for all rings; None = as needed, up to a share of this machine's ([`arena_slots`]).
    pub ring_arena_bytes: Option<u64>,
    /// Where old settings are noted (`kernel.json`).
    pub data_dir: PathBuf,
    /// Which mode uplinks shall take.
    pub xdp: Xdp,
    /// XDP leaves packets for other hosts to tc. A host that encrypts does so without this option.
    pub xdp_local_only: bool,
    /// How many flows are remembered, of IPv4 and IPv6 each; None = by the machine's memory.
    pub flows: Option<u32>,
    /// What a flood is held to.
    pub flow_rates: FlowRates,
}

/// One host's dataplane, in the network namespace of the thread that opened it.
pub struct Kernel {
    node_id: u16,
    options_uplinks: Vec<String>,
    interfaces: Option<Interfaces>,
    maps: Maps,
    programs: Programs,
    netlink: Netlink,
    pins: Pins,
    record: Record,
    balance: Balance,
    audit: Audit,
    data_dir: PathBuf,
    /// What was seen of devices and peers; none when something was done to the host or its peers since.
    seen: Option<ObservedKernel>,
    /// No endpoint was plugged or unplugged since.
    are_endpoints_seen: bool,
    xdp_wanted: Xdp,
    flow_rates: FlowRates,
    /// How uplinks are, by name.
    xdp: BTreeMap<String, xdp::Uplink>,
    /// What map NEXT_HOPS holds, by slot.
    ways: HashMap<u32, NextHop>,
    reaper: Reaper,
    /// A larger map RINGS is pinned, and some programs still read the previous one.
    has_stale_rings: bool,
    /// The features whose full-size maps the programs use.
    allocated: Vec<Feature>,
    /// Opened on first use.
    policy: Option<std::sync::Arc<PolicyMaps>>,
    /// Unknown until the first change of blocks.
    block_usage: Option<blocks::Usage>,
}

impl Kernel {
    /// Loads the programs, adopting the maps and links of an agent before this one. No packet is lost in between,
    /// unless the conntrack tables must be replaced: a handshake at that moment can need a retransmission.
    ///
    /// Errors if the machine cannot run the programs, or if pinned maps of another layout are in use.
    pub async fn open(options: KernelOptions) -> Result<Kernel, KernelError> {
        Kernel::open_with_log(options, false).await
    }

    /// Like [`Kernel::open`]. If `has_log` is true, the programs also log each decision to the `bpf` tracing target.
    pub async fn open_with_log(options: KernelOptions, has_log: bool) -> Result<Kernel, KernelError> {
        let pins = Pins::of_node(options.node_id);
        let record = Record::open(&options.data_dir)?;
        let slots = arena_slots(options.ring_arena_bytes, machine::memory_bytes());
        let first_slots =
            if options.ring_arena_bytes.is_some() { slots } else { arena_slots(Some(ARENA_BYTES_MIN), 0) };
        let flows = options.flows.unwrap_or_else(|| capacity::default_flows(machine::memory_bytes()));
        let (programs, mut maps, takeover) =
            Programs::load(&pins, first_slots, flows, options.xdp_local_only, has_log)?;
        let balance = Balance::adopt(&maps, &options.data_dir, slots)?;
        let netlink = Netlink::open().attempt(|| "open a netlink socket")?;
        let ways = ways::adopt(&maps);
        own::adopt(&mut maps, options.node_id)?;
        let allocated = Feature::ALL.into_iter().filter(|feature| feature.is_allocated(&pins)).collect();
        let mut kernel = Kernel {
            node_id: options.node_id,
            options_uplinks: options.uplinks,
            interfaces: None,
            maps,
            programs,
            netlink,
            pins,
            record,
            balance,
            audit: Audit::default(),
            data_dir: options.data_dir,
            seen: None,
            are_endpoints_seen: false,
            xdp_wanted: options.xdp,
            flow_rates: options.flow_rates,
            xdp: BTreeMap::new(),
            ways,
            reaper: Reaper::default(),
            has_stale_rings: false,
            allocated,
            policy: None,
            block_usage: None,
        };
        kernel.renew_filters()?;
        kernel.programs.settle(takeover)?;
        clients::mend(&mut kernel.lb())?;
        locals::mend(&mut kernel.lb())?;
        // An agent that does not know of them leaves names as they were.
        if kernel.maps.host().is_ok_and(|host| host.abi_version != remuda_abi::ABI_VERSION) {
            NameMaps::open(options.node_id)?.set_zone(None)?;
        }
        Ok(kernel)
    }

    /// What the kernel holds now: devices, links, peers and routes are read each time. Of frontends and backends it
    /// tells what was written; [`Kernel::audit`] finds what others did to them.
    pub async fn observe(&mut self) -> Result<ObservedKernel, KernelError> {
        // What is attached is known by its pins.
        self.mend_pins()?;
        let seen = observe::observe(self)?;
        (self.seen, self.are_endpoints_seen) = (Some(seen.clone()), true);
        Ok(seen)
    }

    /// The same without a look at what nobody of ours touched since the last one.
    pub async fn recall(&mut self) -> Result<ObservedKernel, KernelError> {
        if self.are_endpoints_seen { self.recall_forwarding().await } else { self.observe().await }
    }

    /// The same for whoever plans nothing for units: their endpoints may be others by now.
    pub async fn recall_forwarding(&mut self) -> Result<ObservedKernel, KernelError> {
        match &self.seen {
            Some(seen) if seen.host.is_some() => Ok(observe::with_balance(self, seen.clone())),
            _ => self.observe().await,
        }
    }

    /// Pins again what somebody unpinned, and says so; whether there was anything.
    pub fn mend_pins(&mut self) -> Result<bool, KernelError> {
        let mended = self.programs.mend_pins()?;
        let Some(first) = mended.first() else { return Ok(false) };
        tracing::warn!(
            "{first} and {} more were unpinned by another process; pinned them again without interrupting traffic",
            mended.len() - 1
        );
        Ok(true)
    }

    /// Compares a slice of the maps with what was written there. Returns what differs, in words (it is to be planned
    /// again), and whether the look at all of it is not over yet.
    pub fn audit(&mut self) -> Result<(Vec<String>, bool), KernelError> {
        match self.record.host {
            Some(_) => audit::step(&mut self.lb()),
            None => Ok((Vec::new(), false)),
        }
    }

    /// What maps would not take since this agent began: map, reason, how often.
    pub fn refusals(&self) -> Vec<(&'static str, &'static str, u64)> {
        self.balance.refusals.counts()
    }

    /// How each uplink meets XDP, as last seen.
    pub fn xdp(&self) -> Vec<xdp::Uplink> {
        xdp::as_they_serve(&self.maps, &self.xdp)
    }

    /// Looks the ways to other hosts up again; to be called at least every few seconds, and when routes or neighbours
    /// change. Until then XDP trusts what it was told, for ten seconds.
    pub fn refresh_ways(&mut self) -> Result<(), KernelError> {
        ways::refresh(&mut self.overlay())
    }

    /// Forgets flows whose time is over, in one part of each table; the next call goes on from there. Returns how many
    /// entries that were.
    pub fn reap_flows(&mut self) -> Result<usize, KernelError> {
        lb::outbound::sweep(&mut self.lb())?;
        reap::reap(&mut self.maps, &self.pins, &mut self.reaper)
    }

    /// Slots of the ring arena that are taken, and all there are.
    pub fn ring_arena(&self) -> (u32, u32) {
        balance::ring_arena(&self.balance)
    }

    /// Takes everything of ours out of the kernel and restores its settings: endpoints, `remuda0`, hooks, pins,
    /// nftables table. Goes on past failures and reports the first.
    pub async fn remove_all(mut self) -> Result<(), KernelError> {
        let endpoints = endpoint::remove_all(&mut self.host_setup());
        let peers = peers::remove_all(&mut self.overlay());
        let host = host::remove(&mut self.host_setup());
        let host = host.and(wireguard::remove_all(&mut self.netlink));
        let pins = self.pins.remove_all();
        balance::remove_all(&mut self.lb());
        endpoints.and(peers).and(host).and(pins)?;
        self.record.forget()
    }

    /// Sets or clears one of the `HOST_*` flags that the programs read.
    pub fn set_flag(&mut self, flag: u16, is_wanted: bool) -> Result<(), KernelError> {
        self.maps.set_flag(flag, is_wanted)
    }

    fn lb(&mut self) -> LbState<'_> {
        let Kernel { node_id, maps, balance, audit, allocated, .. } = self;
        LbState { node_id: *node_id, maps, balance, audit, allocated }
    }

    fn overlay(&mut self) -> OverlayState<'_> {
        let Kernel { node_id, maps, programs, netlink, xdp_wanted, xdp, ways, .. } = self;
        OverlayState { node_id: *node_id, maps, programs, netlink, xdp_wanted: *xdp_wanted, xdp, ways }
    }

    fn host_setup(&mut self) -> HostState<'_> {
        let Kernel { maps, programs, netlink, record, options_uplinks, xdp, ways, .. } = self;
        let (node_id, flow_rates, xdp_wanted) = (self.node_id, self.flow_rates, self.xdp_wanted);
        let interfaces = self.interfaces.as_ref();
        HostState {
            node_id,
            maps,
            programs,
            netlink,
            record,
            options_uplinks,
            interfaces,
            flow_rates,
            xdp_wanted,
            xdp,
            ways,
        }
    }
}

impl Breaker {
    /// Takes its own handles to the flow tables, so that it works without the lock on `kernel`.
    pub fn of(kernel: &Kernel) -> Result<Breaker, KernelError> {
        Breaker::new(&kernel.maps, &kernel.record)
    }
}
