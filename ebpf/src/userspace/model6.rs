//! The IPv6 half of the host's maps ([`crate::userspace::model`]).

use crate::{
    packet::{
        ipv6::V6,
        width::{V4, Width},
    },
    tables::*,
    userspace::model::Model,
};
use remuda_abi::{
    addr::Ip6,
    endpoint::{Local, LocalKey},
    event::EventKind,
    flow::*,
    route::Route,
};

impl Addresses<V6> for Model {
    fn tell(&self, _kind: EventKind, _key: &FlowKey<Ip6>) {}
    fn local(&self, vni: u32, ip_be: Ip6) -> Option<Local> {
        Addresses::<V4>::local(self, vni, V6::inside(&self.host, ip_be)?)
    }
    fn route(&self, vni: u32, ip_be: Ip6) -> Option<Route> {
        match V6::inside(&self.host, ip_be) {
            Some(ip_be) => Some(inside6(Addresses::<V4>::route(self, vni, ip_be))),
            None => self.hosts6.get(&LocalKey { vni, ip_be }).copied(),
        }
    }
    fn conntrack(&self, key: &FlowKey<Ip6>) -> Option<Conntrack<Ip6>> {
        self.conntrack6.borrow().get(key).copied()
    }
    fn set_conntrack(&self, key: &FlowKey<Ip6>, entry: &Conntrack<Ip6>) -> bool {
        self.conntrack6.borrow_mut().insert(*key, *entry);
        true
    }
    fn original(&self, key: &FlowKey<Ip6>) -> Option<Original<Ip6>> {
        self.originals6.borrow().get(key).copied()
    }
    fn set_original(&self, key: &FlowKey<Ip6>, entry: &Original<Ip6>) -> bool {
        self.originals6.borrow_mut().insert(*key, *entry);
        true
    }
    fn vip_flow(&self, key: &FlowKey<Ip6>) -> Option<VipFlow<Ip6>> {
        self.vip_flows6.borrow().get(key).copied()
    }
    fn set_vip_flow(&self, key: &FlowKey<Ip6>, entry: &VipFlow<Ip6>) -> bool {
        self.vip_flows6.borrow_mut().insert(*key, *entry);
        true
    }
    fn fragment(&self, key: &FragmentKey<Ip6>) -> Option<Fragment> {
        self.fragments6.borrow().get(key).copied()
    }
    fn set_fragment(&self, key: &FragmentKey<Ip6>, first: &Fragment) -> bool {
        self.fragments6.borrow_mut().insert(*key, *first);
        true
    }
    fn is_in_range(&self, frontend_id: u32, client_ip_be: Ip6) -> bool {
        let mut ranges = self.ranges6.iter().filter(|(_, range)| range.frontend_id == frontend_id);
        ranges.any(|(len, range)| covers(*len, range.client_ip_be, client_ip_be))
    }
    fn is_blocked(&self, client_ip_be: Ip6) -> bool {
        let covering = self.blocks6.iter().filter(|(net_be, b)| covers(b.prefix_len, *net_be, client_ip_be));
        self.has_block(128, covering.map(|(_, block)| block))
    }
}
fn covers(len: u32, net_be: Ip6, ip_be: Ip6) -> bool {
    let bits = |ip: Ip6| u128::from_be_bytes(ip.octets());
    len == 0 || (bits(net_be) ^ bits(ip_be)) >> (128 - len) == 0
}
