//! The problem of hosts whose agents are too old to enforce blocks and `client_rate`.

use remuda_api::block::FEATURE;
use remuda_api::problem::ProblemKind;
use remuda_api::resource::status::Severity::Warning;
use remuda_decide::network::blocks;
use remuda_decide::state::State;

use super::findings::Findings;

/// Adds its problems to the area that is concluded next.
pub(super) fn check(state: &State, findings: &mut Findings) {
    let has_rate = state.services.values().any(|service| service.spec.traffic.client_rate.is_some());
    let ignored = match (blocks::total(state) > 0, has_rate) {
        (true, true) => "blocks and `client_rate`",
        (true, false) => "blocks",
        (false, true) => "`client_rate`",
        (false, false) => return,
    };
    let message = format!("the host's agent is too old to enforce {ignored}");
    for node in state.nodes.values().filter(|node| !state.has_feature(node.id, FEATURE)) {
        let fix = format!("upgrade Remuda on {}", node.name);
        findings.add(ProblemKind::BlocksNotEnforced, Warning, &node.name, &message, fix);
    }
}
