//! Steers a connection around a backend that keeps failing.

use crate::{
    lb::{self, policy::Dialler},
    tables::Tables,
};
use remuda_abi::{
    addr::PROTO_TCP,
    counter::Counter,
    frontend::{Backend, Frontend, Policy, backend_port_be, ring_slot},
    outcome::{HOST_EJECTS, OutcomeKey},
};

/// How many entries of a list are examined. VERIFIER: the cost of the connect hooks grows with its square.
const SAMPLE: u32 = 4;

/// The backend for a TCP connection for which the frontend's policy chose `first`.
///
/// If more than half of the backends fail, the cause is probably load, the client or the port, and `first` is kept.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn around<T: Tables>(t: &T, f: &Frontend, d: &Dialler, is_v6: bool, first: (u32, Backend)) -> (u32, Backend) {
    if d.proto != PROTO_TCP
        || t.host().is_none_or(|host| host.flags & HOST_EJECTS == 0)
        || !is_avoided(t, f, d, is_v6, &first.1)
    {
        return first;
    }
    // A client that must keep its backend also keeps its substitute.
    let is_by_client = f.policy == Policy::Maglev as u8 || f.policy == Policy::Source as u8;
    let any = if is_by_client { d.endpoint_id } else { d.any };
    let (count, mut good, mut other_id) = (f.list_count, 0, 0);
    let size = count.min(SAMPLE);
    // A draw of its own: the one that chose `first` would always lead to the same neighbour.
    let start = ring_slot(any.wrapping_mul(0x9e37_79b9), count);
    for i in 0..size {
        // Evenly spaced, because a weighted list repeats each backend.
        let offset = i.wrapping_mul(count).checked_div(size).unwrap_or(0);
        let Some(index) = offset.wrapping_add(start).checked_rem(count) else { break };
        let Ok((id, backend)) = lb::member(t, f, index) else { break };
        if !is_avoided(t, f, d, is_v6, &backend) {
            good += 1;
            // Reservoir sampling, so that the avoided backend's share is spread evenly.
            if any.is_multiple_of(good) {
                other_id = id;
            }
        }
    }
    match t.backend(other_id).filter(|_| good * 2 >= size && other_id != 0) {
        Some(other) => {
            t.count(Counter::BackendAvoided);
            (other_id, other)
        }
        None => {
            t.count(Counter::BackendAvoidanceLimited);
            first
        }
    }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_avoided<T: Tables>(t: &T, f: &Frontend, d: &Dialler, is_v6: bool, backend: &Backend) -> bool {
    t.is_avoided(&OutcomeKey::of_family(backend.ip_be, backend_port_be(f, backend, d.port_be), is_v6))
}

#[cfg(test)]
mod eject_tests {
    use super::*;
    use crate::userspace::model::Model;
    use remuda_abi::{hash::flow_hash, host::Host};
    use std::vec::Vec;

    /// How many of 3,000 connections to `port` each of `count` backends gets, if those in `failing` fail at port 80.
    fn spread(count: u32, failing: &[u32], flags: u16, port: u16) -> Vec<u32> {
        spread_in(false, count, failing, flags, port)
    }

    /// The failures are always those of IPv4.
    fn spread_in(is_v6: bool, count: u32, failing: &[u32], flags: u16, port: u16) -> Vec<u32> {
        let host = Host { abi_version: 1, flags, ..Host::default() };
        let mut model = Model { host, lists: (1..=count).collect(), ..Model::default() };
        model.backends.extend((1..=count).map(|id| (id, Backend { ip_be: id, ..Backend::default() })));
        model.avoided.extend(failing.iter().map(|id| OutcomeKey::new(*id, 80_u16.to_be())));
        let frontend = Frontend { id: 1, list_count: count, ..Frontend::default() };
        let mut counts = std::vec![0; count as usize];
        for any in (0..3000).map(|n| flow_hash(7, n, 0, 0)) {
            let d = Dialler { any, endpoint_id: 9, port_be: port.to_be(), proto: PROTO_TCP, is_counted: false };
            let (id, _) = around(&model, &frontend, &d, is_v6, lb::from_list(&model, &frontend, any).unwrap());
            counts[id as usize - 1] += 1;
        }
        counts
    }

    #[test]
    fn the_share_of_a_failing_backend_is_spread_over_the_others() {
        for count in [2, 3, 4, 10] {
            let (counts, even) = (spread(count, &[1], HOST_EJECTS, 80), 3000 / (count - 1));
            assert!(counts[0] == 0 && counts[1..].iter().all(|got| got.abs_diff(even) < even / 4), "{counts:?}");
        }
    }

    #[test]
    fn nothing_is_avoided_at_other_ports_without_the_setting_or_if_most_backends_fail() {
        let plain = spread(3, &[], HOST_EJECTS, 80);
        assert_eq!(spread(3, &[1], HOST_EJECTS, 81), plain);
        assert_eq!(spread_in(true, 3, &[1], HOST_EJECTS, 80), plain, "in the other family");
        assert_eq!(spread(3, &[1], 0, 80), plain);
        assert_eq!(spread(3, &[1, 2], HOST_EJECTS, 80), plain);
    }
}
