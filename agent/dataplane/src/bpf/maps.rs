//! Typed access to the pinned maps.

use aya::maps::{Array, HashMap, LpmTrie, Map, MapData, PerCpuArray};
use aya::{Ebpf, Pod};
use remuda_abi::addr::Ip6;
use remuda_abi::block::{Block, Padded};
use remuda_abi::clients::ClientSet;
use remuda_abi::endpoint::{Endpoint, Local, LocalKey};
use remuda_abi::flow::{Conntrack, FlowKey, Original, VipFlow};
use remuda_abi::flow_table::Usage;
use remuda_abi::frontend::{Backend, Frontend, FrontendKey, LocalsKey, OwnerKey, ServedKey};
use remuda_abi::host::Host;
use remuda_abi::names::map;
use remuda_abi::next_hop::NextHop;
use remuda_abi::plain::Plain;
use remuda_abi::policy::{Affinity, AffinityKey, RangeKey};
use remuda_abi::port_rules::PortRules;
use remuda_abi::rescue::Rescue;
use remuda_abi::route::{Node, Route, RouteKey};
use remuda_abi::socket::SocketEndpoint;
use remuda_abi::traffic::Traffic;
use remuda_abi::tunnel6::Peer6;

use crate::error::{Attempt, KernelError};

/// Every map user space touches, opened by name.
pub(crate) struct Maps {
    pub(crate) host: Array<MapData, Raw<Host>>,
    pub(crate) endpoints: HashMap<MapData, u32, Raw<Endpoint>>,
    pub(crate) local4: HashMap<MapData, Raw<LocalKey>, Raw<Local>>,
    pub(crate) local_ids: HashMap<MapData, u32, Raw<LocalKey>>,
    pub(crate) routes4: LpmTrie<MapData, Raw<RouteKey>, Raw<Route>>,
    pub(crate) nodes: HashMap<MapData, u32, Raw<Node>>,
    pub(crate) node_addresses: HashMap<MapData, u32, u32>,
    pub(crate) peers6: HashMap<MapData, u32, Raw<Peer6>>,
    pub(crate) nodes6: HashMap<MapData, Raw<Ip6>, u32>,
    pub(crate) next_hops: Array<MapData, Raw<NextHop>>,
    pub(crate) own4: HashMap<MapData, u32, u32>,
    pub(crate) own_near: Array<MapData, u32>,
    pub(crate) counters: PerCpuArray<MapData, u64>,
    pub(crate) frontends4: HashMap<MapData, Raw<FrontendKey>, Raw<Frontend>>,
    pub(crate) published: Array<MapData, u64>,
    pub(crate) port_rings: Array<MapData, u64>,
    pub(crate) port_rules: Array<MapData, Raw<PortRules>>,
    pub(crate) backends: Array<MapData, Raw<Backend>>,
    pub(crate) lists: Array<MapData, u32>,
    pub(crate) rings: Array<MapData, u64>,
    pub(crate) owners: HashMap<MapData, Raw<OwnerKey>, u32>,
    pub(crate) locals: HashMap<MapData, Raw<LocalsKey>, u32>,
    pub(crate) served: HashMap<MapData, Raw<ServedKey>, u32>,
    pub(crate) conntrack4: HashMap<MapData, Raw<FlowKey>, Raw<Conntrack>>,
    pub(crate) originals4: HashMap<MapData, Raw<FlowKey>, Raw<Original>>,
    pub(crate) vipflows4: HashMap<MapData, Raw<FlowKey>, Raw<VipFlow>>,
    pub(crate) outbound4: HashMap<MapData, Raw<FlowKey>, u32>,
    /// The open connections, and the recent ones.
    pub(crate) handover: [HashMap<MapData, Raw<remuda_abi::handover::HandoverKey>, u32>; 2],
    pub(crate) conntrack6: HashMap<MapData, Raw<FlowKey<Ip6>>, Raw<Conntrack<Ip6>>>,
    pub(crate) originals6: HashMap<MapData, Raw<FlowKey<Ip6>>, Raw<Original<Ip6>>>,
    pub(crate) vipflows6: HashMap<MapData, Raw<FlowKey<Ip6>>, Raw<VipFlow<Ip6>>>,
    pub(crate) flow_usage: Array<MapData, Raw<Usage>>,
    pub(crate) hosts6: HashMap<MapData, Raw<LocalKey<Ip6>>, Raw<Route>>,
    pub(crate) affinity: HashMap<MapData, Raw<AffinityKey>, Raw<Affinity>>,
    pub(crate) clients: Array<MapData, Raw<ClientSet>>,
    pub(crate) ranges4: LpmTrie<MapData, Raw<RangeKey>, u32>,
    pub(crate) ranges6: LpmTrie<MapData, Raw<RangeKey<Ip6>>, u32>,
    pub(crate) blocks4: LpmTrie<MapData, Raw<Padded>, Raw<Block>>,
    pub(crate) blocks6: LpmTrie<MapData, Raw<Ip6>, Raw<Block>>,
    pub(crate) block_filter: Array<MapData, u64>,
    pub(crate) open_flows: HashMap<MapData, u32, i64>,
    pub(crate) netns: HashMap<MapData, u64, Raw<SocketEndpoint>>,
    pub(crate) rescues4: HashMap<MapData, u32, Raw<Rescue>>,
    pub(crate) traffic: PerCpuArray<MapData, Raw<Traffic>>,
    pub(crate) failures: Array<MapData, u64>,
}

impl Maps {
    /// Takes the maps out of a loaded object.
    pub(crate) fn of(ebpf: &mut Ebpf) -> Result<Maps, KernelError> {
        Ok(Maps {
            host: open(ebpf, map::HOST)?,
            endpoints: open(ebpf, map::ENDPOINTS)?,
            local4: open(ebpf, map::LOCAL4)?,
            local_ids: open(ebpf, map::LOCAL_IDS)?,
            routes4: open(ebpf, map::ROUTES4)?,
            nodes: open(ebpf, map::NODES)?,
            node_addresses: open(ebpf, map::NODE_ADDRESSES)?,
            peers6: open(ebpf, map::PEERS6)?,
            nodes6: open(ebpf, map::NODES6)?,
            next_hops: open(ebpf, map::NEXT_HOPS)?,
            own4: open(ebpf, map::OWN4)?,
            own_near: open(ebpf, map::OWN_NEAR)?,
            counters: open(ebpf, map::COUNTERS)?,
            frontends4: open(ebpf, map::FRONTENDS4)?,
            published: open(ebpf, map::PUBLISHED)?,
            port_rings: open(ebpf, map::PORT_RINGS)?,
            port_rules: open(ebpf, map::PORT_RULES)?,
            backends: open(ebpf, map::BACKENDS)?,
            lists: open(ebpf, map::LISTS)?,
            rings: open(ebpf, map::RINGS)?,
            owners: open(ebpf, map::OWNERS)?,
            locals: open(ebpf, map::LOCALS)?,
            served: open(ebpf, map::SERVED)?,
            conntrack4: open(ebpf, map::CONNTRACK4)?,
            originals4: open(ebpf, map::ORIGINALS4)?,
            vipflows4: open(ebpf, map::VIPFLOWS4)?,
            outbound4: open(ebpf, map::OUTBOUND4)?,
            handover: [open(ebpf, map::HANDOVER_OPEN)?, open(ebpf, map::HANDOVER)?],
            conntrack6: open(ebpf, map::CONNTRACK6)?,
            originals6: open(ebpf, map::ORIGINALS6)?,
            vipflows6: open(ebpf, map::VIPFLOWS6)?,
            flow_usage: open(ebpf, map::FLOW_USAGE)?,
            hosts6: open(ebpf, map::HOSTS6)?,
            affinity: open(ebpf, map::AFFINITY)?,
            clients: open(ebpf, map::CLIENTS)?,
            ranges4: open(ebpf, map::RANGES4)?,
            ranges6: open(ebpf, map::RANGES6)?,
            blocks4: open(ebpf, map::BLOCKS4)?,
            blocks6: open(ebpf, map::BLOCKS6)?,
            block_filter: open(ebpf, map::BLOCK_FILTER)?,
            open_flows: open(ebpf, map::OPEN_FLOWS)?,
            netns: open(ebpf, map::NETNS)?,
            rescues4: open(ebpf, map::RESCUES4)?,
            traffic: open(ebpf, map::TRAFFIC)?,
            failures: open(ebpf, map::FAILURES)?,
        })
    }
}

pub(super) fn open<M>(ebpf: &mut Ebpf, name: &str) -> Result<M, KernelError>
where
    M: TryFrom<Map, Error = aya::maps::MapError>,
{
    let map = ebpf.take_map(name).ok_or_else(|| {
        KernelError::Unusable(format!(
            "the embedded eBPF object has no map {name}: build it with `cargo xtask build-ebpf`"
        ))
    })?;
    M::try_from(map).attempt(|| format!("open map {name}"))
}

/// Hands a shared type to aya.
#[repr(transparent)]
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Raw<T: Plain>(pub(crate) T);

// SAFETY: `Plain` promises what `Pod` asks for: no padding, no pointers, every bit pattern valid.
unsafe impl<T: Plain> Pod for Raw<T> {}
