//! How much went to each frontend.

use remuda_abi::frontend::{Frontend, FrontendKey};
use remuda_abi::names::map;
use remuda_abi::traffic::TRAFFIC_SHARED;
use remuda_api::see::{Failures, Traffic};
use remuda_sys::clock::boot_ns;

use super::names::{Names, ip_of, proto_name};
use crate::kernel::live::LiveMaps;

/// Every frontend with a cell of its own, then what the others have together; by name. `wanted`: a stack, to
/// which they belong; empty = any.
pub(crate) fn traffic(maps: &LiveMaps, names: &Names, wanted: &str) -> Result<Vec<Traffic>, String> {
    let read = |error| format!("read the traffic: {error}");
    let frontends: Vec<(FrontendKey, Frontend)> = maps.entries(map::FRONTENDS4).map_err(read)?;
    let mut all = Vec::new();
    for (key, value) in frontends.iter().filter(|(_, value)| value.traffic != TRAFFIC_SHARED) {
        let (stack, service) = names.frontend(key).cloned().unzip();
        if !wanted.is_empty() && stack.as_deref() != Some(wanted) {
            continue;
        }
        let backends = backend_count(maps, value);
        all.push(row(
            maps,
            names,
            value.traffic,
            Traffic { stack, service, frontend: frontend(key), backends, ..Traffic::default() },
        )?);
    }
    all.sort_by(|a, b| (&a.stack, &a.service, &a.frontend).cmp(&(&b.stack, &b.service, &b.frontend)));
    if !wanted.is_empty() {
        return Ok(all);
    }
    let shared = row(maps, names, TRAFFIC_SHARED, Traffic { frontend: "shared".to_owned(), ..Traffic::default() })?;
    if shared.flows + shared.packets > 0 {
        all.push(shared);
    }
    Ok(all)
}

/// During canary steps, a list repeats its backends. Such a list is never short.
fn backend_count(maps: &LiveMaps, frontend: &Frontend) -> u64 {
    const WEIGHTED_MIN: u32 = 150;
    if frontend.list_count < WEIGHTED_MIN {
        return frontend.list_count.into();
    }
    let positions = frontend.list_base..frontend.list_base.saturating_add(frontend.list_count);
    let mut ids: Vec<u32> = positions.filter_map(|position| maps.value(map::LISTS, &position)).collect();
    ids.dedup();
    ids.len() as u64
}

fn row(maps: &LiveMaps, names: &Names, cell: u32, about: Traffic) -> Result<Traffic, String> {
    let count = maps.traffic(cell).map_err(|error| format!("read cell {cell} of map TRAFFIC: {error}"))?;
    let (flows, packets, bytes) = (count.flows, count.packets, count.bytes);
    let failures = maps.failures(cell).map_err(|error| format!("read cell {cell} of map FAILURES: {error}"))?;
    let [no_backend, refused, unanswered, broken] = failures;
    let failed = Failures { no_backend, refused, unanswered, broken };
    Ok(Traffic { host: names.host.clone(), flows, failed, packets, bytes, read_ms: boot_ns() / 1_000_000, ..about })
}

/// `10.43.0.3`, `10.43.0.3:80/tcp`, `published 8080/tcp`.
fn frontend(key: &FrontendKey) -> String {
    let (port, proto) = (u16::from_be(key.port_be), proto_name(key.proto));
    match (key.addr_be, key.proto) {
        (0, _) => format!("published {port}/{proto}"),
        (vip, 0) => ip_of(vip).to_string(),
        (vip, _) => format!("{}:{port}/{proto}", ip_of(vip)),
    }
}
