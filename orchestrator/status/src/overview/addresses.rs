//! The problems of floating addresses.

use remuda_api::problem::ProblemKind;
use remuda_api::resource::status::Severity::Critical;
use remuda_decide::floating;
use remuda_decide::state::State;

use super::findings::{Findings, tally};

/// An environment without floating addresses does not get this area.
pub(super) fn check(state: &State, findings: &mut Findings) {
    let addresses = &state.fleet.floating_ips;
    if state.is_stale && !addresses.is_empty() {
        return findings.conclude_unknown("addresses");
    }
    let mut announced = 0;
    for (ip, status) in addresses.iter().filter_map(|ip| Some((ip, floating::status(state, *ip)?))) {
        if status.host.is_some() {
            announced += 1;
        } else {
            let message = format!("not announced: {}", status.message.unwrap_or_default());
            findings.add(
                ProblemKind::AddressDown,
                Critical,
                &ip.to_string(),
                &message,
                "run `remuda address ls`".to_owned(),
            );
        }
    }
    if !addresses.is_empty() {
        findings.conclude("addresses", tally(announced, addresses.len() as u32, "announced", &[]));
    }
}
