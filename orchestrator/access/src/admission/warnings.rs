//! What the author of a deployment should know about the services of limited keys.

use std::collections::{BTreeMap, BTreeSet};

use remuda_decide::ownership::SHARE_LABEL;
use remuda_decide::publish::policy::skipped_matches;
use remuda_decide::state::State;

use super::names::Networks;
use super::{confine, shown};

/// The warnings for the deployment of `stack` that led from `before` to `after`. `stacks` is the limit of its author.
pub fn warnings(stacks: Option<&BTreeSet<String>>, before: &State, after: &State, stack: &str) -> Vec<String> {
    if stacks.is_none() && after.services.values().all(|service| service.confined_to.is_none()) {
        return Vec::new();
    }
    let mut state = after.clone();
    confine(stacks, before, &mut state);
    let mut lines = Vec::new();
    for (own, network, name, other) in Networks::of(&state).contested(stack) {
        lines.push(format!(
            "service {}: on network {}, the name `{}` leads to {}, which a limited key deployed; clients should use \
             SERVICE.STACK, or a network that this stack does not share",
            own.name,
            shown(network),
            shown(name),
            other.path()
        ));
    }
    // One line for each service of the stack.
    let mut skipped = BTreeMap::new();
    for (limited, other) in skipped_matches(&state) {
        let Some((limited, other)) = state.services.get(&limited).zip(state.services.get(&other)) else { continue };
        if let Some(own) = [limited, other].into_iter().find(|one| one.stack == stack) {
            skipped.entry(own.id).or_insert((limited, other));
        }
    }
    lines.extend(skipped.into_values().map(|(limited, other)| {
        let label = format!("{SHARE_LABEL}selector.{}={}", other.name, limited.stack);
        format!(
            "network policy does not connect {} and {} by their labels, because a limited key deployed the first; to \
             allow it, add the label `{label}` to a service of stack {}",
            limited.path(),
            other.path(),
            other.stack
        )
    }));
    lines
}
