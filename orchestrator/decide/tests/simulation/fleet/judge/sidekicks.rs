//! Each container of a primary has one container of each sidekick, on its host.

use remuda_decide::state::{Container, Service, State};

pub fn check(state: &State, sidekick: &Service) -> Result<(), String> {
    let is_needed = |primary: &Container| sidekick.is_active() && primary.is_staying() && !primary.is_done;
    for primary in state.containers_of(sidekick.sidekick_of).filter(|primary| is_needed(primary)) {
        let all = state.containers_of(sidekick.id).filter(|one| one.is_wanted() && one.beside == primary.name);
        let hosts: Vec<u32> = all.map(|one| one.node_id).collect();
        if !matches!(hosts[..], [id] if id == 0 || id == primary.node_id || state.is_lost(id)) {
            return Err(format!("{} is on node {}, and its sidekicks are on {hosts:?}", primary.name, primary.node_id));
        }
    }
    Ok(())
}
