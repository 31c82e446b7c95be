//! Finds the services whose published ports this host cannot open.

use std::collections::BTreeMap;

use remuda_abi::addr::PROTO_UDP;
use remuda_api::link::FailedPort;

use crate::action::FrontendKey;
use crate::desired::Desired;
use crate::told::Told;

/// The first failed port of each service.
pub(super) fn by_service<'a>(
    failed: impl Iterator<Item = (FrontendKey, &'a str, u64)>,
    desired: &Desired,
    assignment: &Told,
) -> Vec<FailedPort> {
    let mut failed = failed.peekable();
    if failed.peek().is_none() {
        return Vec::new();
    }
    let owners: BTreeMap<u32, u32> =
        assignment.services().flat_map(|one| one.ports.iter().map(|port| (port.frontend_id, one.id))).collect();
    let of_service = |(key, error, generation): (FrontendKey, &str, u64)| {
        let (protocol, port) = match key {
            FrontendKey::Vip(_) | FrontendKey::VipPort { .. } => return None,
            FrontendKey::Published { protocol, port }
            | FrontendKey::HostPort { protocol, port }
            | FrontendKey::External { protocol, port, .. } => (protocol, port),
        };
        let frontend = desired.frontends.get(&key)?;
        // A host port has an ID that only this host knows.
        let of_backend = || assignment.service_of(*frontend.backends.iter().chain(&frontend.draining).next()?);
        let service_id = owners.get(&frontend.id).copied().or_else(of_backend)?;
        let port = format!("{port}/{}", if protocol == PROTO_UDP { "udp" } else { "tcp" });
        Some(FailedPort::new(service_id, port, error.to_owned()).at(generation))
    };
    let mut found: Vec<FailedPort> = failed.filter_map(of_service).collect();
    found.sort_by_key(|one| one.service_id);
    found.dedup_by_key(|one| one.service_id);
    found.truncate(FailedPort::LISTED_MAX);
    found
}
