//! Reports a conntrack table that has no room for new flows.

use remuda_abi::flow::tick;
use remuda_abi::flow_table::{FIRST_OF_IPV6, POLICY_FLOWS, TABLES, Usage, VIPFLOWS};
use remuda_sys::clock::boot_ns;

use crate::Kernel;
use crate::error::{Attempt, KernelError};

/// A table counts as full for about a minute after it has rejected a flow.
const REPORTED_TICKS: u32 = 56;

impl Kernel {
    /// Fails if a conntrack table has recently had no room for a new flow.
    pub fn check_flow_tables(&self) -> Result<(), KernelError> {
        for table in 0..TABLES {
            let usage = self.maps.flow_usage.get(&table, 0).attempt(|| "read the usage of the conntrack tables")?.0;
            if let Some(problem) = problem(table, &usage, tick(boot_ns())) {
                return Err(KernelError::Unusable(problem));
            }
        }
        Ok(())
    }
}

fn problem(table: u32, usage: &Usage, now: u32) -> Option<String> {
    if usage.full_tick == 0 || now.wrapping_sub(usage.full_tick) as i32 > REPORTED_TICKS as i32 {
        return None;
    }
    let family = if table < FIRST_OF_IPV6 { "IPv4" } else { "IPv6" };
    let failing = match table % FIRST_OF_IPV6 {
        VIPFLOWS => "from virtual machines and raw sockets to VIPs".to_owned(),
        POLICY_FLOWS => "under network policy".to_owned(),
        _ => format!("to port {}", usage.full_owner),
    };
    Some(format!(
        "open connections fill the {family} conntrack table, so new ones {failing} fail: restart the agent with a \
         larger `--conntrack-max`"
    ))
}

#[cfg(test)]
mod tests {
    use remuda_abi::flow_table::CONNTRACK;

    use super::*;

    #[test]
    fn a_full_table_is_reported_with_its_port_for_a_minute() {
        let mut usage = Usage::default();
        assert_eq!(problem(0, &usage, 10), None);
        (usage.full_tick, usage.full_owner) = (1_000, 443);
        let text = problem(FIRST_OF_IPV6 + CONNTRACK, &usage, 1_050).expect("a problem");
        assert!(text.contains("IPv6 conntrack table, so new ones to port 443 fail"), "{text}");
        assert!(problem(VIPFLOWS, &usage, 1_000).is_some_and(|text| !text.contains("443")));
        assert_eq!(problem(0, &usage, 1_060), None);
    }
}
