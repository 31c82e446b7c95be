//! Sends the replies of open connections through the new holder of a floating address.
//!
//! A connection's replies follow its client's last packet. A client that only receives sends nothing after the holder
//! has failed, so without this its replies would go to the failed host until the connection times out.

use std::collections::BTreeMap;
use std::net::IpAddr;

use aya::maps::{HashMap, IterableMap, MapData};
use remuda_abi::flow::{Conntrack, FlowKey};
use remuda_abi::plain::Plain;

use crate::Kernel;
use crate::bpf::entries::ip_of;
use crate::bpf::maps::Raw;
use crate::bpf::{self, Place};
use crate::error::{Attempt, KernelError};

/// Entries per system call.
const BATCH: u32 = 4_096;
/// `BPF_EXIST`: an entry that was deleted in the meantime is not created again.
const IF_PRESENT: u64 = 2;

impl Kernel {
    /// Makes each holder the ingress host of the connections to its address that end on this host.
    pub fn follow_holders(&mut self, holders: &BTreeMap<IpAddr, u16>) -> Result<(), KernelError> {
        let mut ingress = BTreeMap::new();
        for (ip, node_id) in holders {
            let underlay_ip_be = Some(self.maps.tunnel_address_be(*node_id)?).filter(|ip_be| *ip_be != 0);
            ingress.extend(underlay_ip_be.map(|ip_be| (*ip, (*node_id, ip_be))));
        }
        rewrite(&mut self.maps.conntrack4, &|ip_be| ingress.get(&ip_of(ip_be).into()).copied())?;
        rewrite(&mut self.maps.conntrack6, &|ip_be| ingress.get(&ip_be.octets().into()).copied())
    }
}

/// `ingress_of` returns the node ID and tunnel address for the address that a client connected to.
fn rewrite<A: Copy>(
    table: &mut HashMap<MapData, Raw<FlowKey<A>>, Raw<Conntrack<A>>>,
    ingress_of: &dyn Fn(A) -> Option<(u16, u32)>,
) -> Result<(), KernelError>
where
    FlowKey<A>: Plain,
    Conntrack<A>: Plain,
{
    let mut place = Some(Place::default());
    while let Some(at) = place {
        let batch = bpf::read_batch::<Raw<FlowKey<A>>, Raw<Conntrack<A>>>(table.map().fd(), at, BATCH);
        let (entries, next) = batch.attempt(|| "read the connections to floating addresses")?;
        for (key, Raw(entry)) in entries {
            let ingress = ingress_of(entry.dialled_ip_be).filter(|(node_id, _)| *node_id != entry.ingress_node_id);
            // Read again, because the programs may have changed the entry.
            if let Some((ingress_node_id, ingress_underlay_ip_be)) = ingress
                && let Ok(Raw(current)) = table.get(&key, 0)
            {
                let _ = table.insert(
                    key,
                    Raw(Conntrack { ingress_node_id, ingress_underlay_ip_be, ..current }),
                    IF_PRESENT,
                );
            }
        }
        place = next;
    }
    Ok(())
}
