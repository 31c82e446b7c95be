//! Applies network policy. That happens before a generation is reported, and before any container is connected.

use std::net::IpAddr;

use remuda_dns::view::Denied;

use super::Reconciler;
use crate::kernel::Kernel;

const PROBLEM: &str = "network policy";

impl Reconciler {
    /// Applies the current policy if it is not applied yet, and reports what stands in the way.
    pub(super) async fn enforce_policy(&self) {
        let mut denied = Denied::default();
        for (ip, denial) in &self.current.policy.dns_denials {
            denied.udp.extend(denial.is_udp_denied.then_some(IpAddr::V4(*ip)));
            denied.tcp.extend(denial.is_tcp_denied.then_some(IpAddr::V4(*ip)));
        }
        self.parts.names.lock().await.deny(denied);
        // The problem is reported, and the next round tries again.
        let _ = self.parts.dataplane().with(|kernel| self.enforce_policy_in(kernel)).await;
    }

    /// No container may be connected after an error, because its policy might be missing.
    pub(super) fn enforce_policy_in(&self, kernel: &mut Kernel) -> Result<(), String> {
        if self.current.told.is_none() {
            return Ok(());
        }
        let applied = kernel.apply_policy(&self.current.policy).map_err(|error| error.to_string());
        match applied.clone().err().or_else(|| self.full_map()) {
            Some(problem) => self.parts.problems.set(PROBLEM, problem),
            None => self.parts.problems.clear(PROBLEM),
        }
        applied
    }

    fn full_map(&self) -> Option<String> {
        let closed: Vec<u32> = self.current.policy.closed_identities().collect();
        let first = *closed.first()?;
        let service = self.current.told.as_ref()?.services().find(|service| service.id == first);
        let name = service
            .map_or_else(|| format!("identity {first}"), |service| format!("{}/{}", service.stack, service.name));
        let others = if closed.len() > 1 { format!(" and {} more", closed.len() - 1) } else { String::new() };
        Some(format!(
            "the policy map is full, so the connections of {name}{others} are denied: use fewer rules or port ranges, or run \
             fewer services on this host"
        ))
    }
}
