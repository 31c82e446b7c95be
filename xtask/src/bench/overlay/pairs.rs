//! Two pairs of hosts with a container on each, so that two settings can be measured in the same seconds.

use anyhow::Result;
use remuda_api::assignment::{Assignment, Container, Endpoint};
use remuda_lab::{Lab, assignment};

use crate::bench::fleet::{self, Host, Place, START_LIMIT};

const HOSTS: usize = 4;

/// The first pair is hosts 0 and 1, and the second is hosts 2 and 3.
pub struct Pairs {
    pub hosts: Vec<Host>,
    pub containers: Vec<Place>,
    pub lab: Lab,
}

impl Pairs {
    /// With `is_second_native`, the second pair uses native routing.
    pub fn up(is_second_native: bool) -> Result<Pairs> {
        Self::with(|_, assigned| {
            assigned.nodes.iter_mut().skip(2).for_each(|node| node.routes_natively = is_second_native);
        })
    }

    /// `adjust` gets the index and the assignment of each host before its container starts.
    pub fn with(adjust: impl Fn(usize, &mut Assignment)) -> Result<Pairs> {
        let lab = fleet::lab(HOSTS)?;
        let ip = |nth| assignment::address(nth, 2);
        for (index, host) in lab.host_names().into_iter().enumerate() {
            let mut assigned = fleet::with_containers(lab.assignment(host)?, index, &[]);
            let endpoint = |nth| Endpoint { node_id: nth as u32 + 1, ip: ip(nth), ..fleet::endpoint(nth) };
            assigned.endpoints = (0..HOSTS).map(endpoint).collect();
            assigned.containers = vec![Container { ip: ip(index), ..fleet::container(index) }];
            adjust(index, &mut assigned);
            lab.assign(host, &assigned)?;
        }
        for host in lab.host_names() {
            lab.wait_synced(host, lab.assignment(host)?.generation, START_LIMIT)?;
        }
        let containers =
            (0..HOSTS).map(|nth| Ok(Place { ip: ip(nth), ..fleet::place(nth)? })).collect::<Result<_>>()?;
        Ok(Pairs { hosts: lab.state.hosts.iter().map(fleet::host).collect(), containers, lab })
    }
}
