//! What is left of an assignment for a host without a dataplane ([`crate::hollow`]): its own containers and what they rest
//! on. One process holds a thousand of them.

use remuda_api::assignment::{Assignment, Container, Delta, Node};
use remuda_api::link::UpdateKind;

/// Drops what only leads packets. Whole and deltas stay a chain.
pub(super) fn reduce(update: &mut UpdateKind, node_id: u32) {
    match update {
        UpdateKind::Full(all) => {
            let (nodes, containers) = (own_node(&mut all.nodes, node_id), own_containers(&mut all.containers));
            *all = Assignment {
                generation: all.generation,
                node_id: all.node_id,
                fleet: all.fleet.take(),
                environment: all.environment.take(),
                checks: std::mem::take(&mut all.checks),
                blobs: std::mem::take(&mut all.blobs),
                block_sets: std::mem::take(&mut all.block_sets),
                nodes,
                containers,
                ..Assignment::default()
            };
        }
        UpdateKind::Delta(change) => {
            let (nodes, containers) = (own_node(&mut change.nodes, node_id), own_containers(&mut change.containers));
            *change = Delta {
                from: change.from,
                to: change.to,
                fleet: change.fleet.take(),
                environment: change.environment.take(),
                removed_containers: std::mem::take(&mut change.removed_containers),
                checks: std::mem::take(&mut change.checks),
                removed_checks: std::mem::take(&mut change.removed_checks),
                blobs: std::mem::take(&mut change.blobs),
                removed_blobs: std::mem::take(&mut change.removed_blobs),
                block_sets: std::mem::take(&mut change.block_sets),
                removed_block_sets: std::mem::take(&mut change.removed_block_sets),
                nodes,
                containers,
                ..Delta::default()
            };
        }
    }
}

fn own_node(nodes: &mut Vec<Node>, node_id: u32) -> Vec<Node> {
    std::mem::take(nodes).into_iter().filter(|node| node.id == node_id).collect()
}

/// Ports on the host are frontends, too.
fn own_containers(containers: &mut Vec<Container>) -> Vec<Container> {
    let without_ports = |container| Container { host_ports: Vec::new(), ..container };
    std::mem::take(containers).into_iter().map(without_ports).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::Held;
    use remuda_agent_model::desired::fixtures::two_hosts;

    #[test]
    fn what_is_left_of_whole_and_delta_is_valid_and_runs_the_same_containers() {
        let (first, mut second) = (two_hosts(), two_hosts());
        second.generation += 1;
        second.containers[0].command.push("--more".into());
        second.block_sets.push(remuda_api::assignment::BlockSet::new("a", [], 0));
        let units = |held: &Held| held.desired.units.clone();
        let whole = Held::whole(second.clone(), &[], true).expect("valid");
        let node_id = first.node_id;
        let (mut full, mut delta) = (UpdateKind::Full(first.clone()), UpdateKind::Delta(first.delta_to(&second)));
        reduce(&mut full, node_id);
        reduce(&mut delta, node_id);
        let (UpdateKind::Full(full), UpdateKind::Delta(delta)) = (full, delta) else { panic!("kinds stay") };
        assert_eq!((full.nodes.len(), full.services.len(), full.endpoints.len()), (1, 0, 0));
        let held = Held::whole(full, &[], true).expect("valid").after(delta, &[]).expect("it chains");
        assert_eq!(units(&held), units(&whole));
        assert_eq!(held.told.block_sets(), whole.told.block_sets());
    }
}
