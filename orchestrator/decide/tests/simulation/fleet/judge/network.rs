//! No step of encryption cuts a host off, and a floating address has hosts that can announce it.

use remuda_api::assignment::Assignment;
use remuda_api::encryption::Plan;
use remuda_api::resource::HostState;
use remuda_decide::state::State;

use crate::fleet::host::Host;

pub fn changed(before: &State, after: &State, hosts: &[Host]) -> Result<(), String> {
    let (old, new) = (&before.fleet.encryption.plan, &after.fleet.encryption.plan);
    // A restore can bring a plan from the hosts' copies.
    if old == new || before.restore.is_waiting {
        return Ok(());
    }
    let members = hosts.iter().filter(|host| after.nodes.contains_key(&host.node_id));
    for host in members.filter(|host| after.host_state(host.node_id) != HostState::Dead) {
        let applied = host.plan().unwrap_or_default();
        if host.held.is_some() && can_talk(old, &applied) && !can_talk(new, &applied) {
            return Err(format!("{new:?} cuts off {}, which has {applied:?}", host.name));
        }
    }
    Ok(())
}

fn can_talk(one: &Plan, other: &Plan) -> bool {
    let reaches = |from: &Plan, to: &Plan| match from.send_epoch {
        0 => !to.is_required,
        epoch => to.epochs.contains(&epoch),
    };
    reaches(one, other) && reaches(other, one)
}

pub fn assigned(state: &State, assignment: &Assignment) -> Result<(), String> {
    let floating = assignment.environment.iter().flat_map(|environment| &environment.floating);
    for address in floating {
        let first = address.candidates.first();
        if first.is_none_or(|id| state.is_down(*id)) && state.nodes.keys().any(|id| !state.is_down(*id)) {
            return Err(format!("{} has no running host as its first candidate", address.address));
        }
    }
    Ok(())
}
