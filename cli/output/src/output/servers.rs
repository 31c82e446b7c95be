//! The table of `remuda servers`, and the warnings about a fleet that tolerates no failure.

use remuda_api::servers::{Server, ServerState, ServerStore};

use super::listing::{Row, or_dash};

impl Row for Server {
    const COLUMNS: &'static [&'static str] = &["NAME", "ADDRESS", "ROLE", "STATE", "STORE", "VERSION", "REASON"];
    const WIDE: &'static [&'static str] = &["HOST", "ETCD", "ETCD SIZE", "ALARMS"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        vec![
            self.name.clone(),
            self.address.clone(),
            if self.is_leader { "leader" } else { "follower" }.into(),
            self.state.name().into(),
            self.store.name().into(),
            or_dash(&self.version),
            or_dash(&self.reason),
            or_dash(&self.host),
            or_dash(&self.etcd.as_ref().map(|member| &member.version)),
            or_dash(&self.etcd.as_ref().map(|member| remuda_api::units::bytes(member.size_bytes))),
            or_dash(&self.etcd.as_ref().map(|member| member.alarms.join(",")).filter(|alarms| !alarms.is_empty())),
        ]
    }
}

/// What the operator should know about the number of working servers.
pub fn warning(servers: &[Server]) -> Option<String> {
    let count = |is_counted: fn(&Server) -> bool| servers.iter().filter(|server| is_counted(server)).count();
    let (voters, working) = (
        count(|server| server.state != ServerState::Joining),
        count(|server| matches!(server.state, ServerState::Healthy | ServerState::Degraded)),
    );
    let (needed, is_managed) = (voters / 2 + 1, count(|server| server.store == ServerStore::Etcd) > 0);
    Some(if is_managed && working < needed {
        format!(
            "only {working} of {voters} servers respond, and changes need {needed}: start the others, or see `remuda \
             recover quorum --help` if they are lost"
        )
    } else if count(|server| server.is_leader) == 0 {
        "there is no leader, so changes are rejected until one is elected".to_owned()
    } else if is_managed && voters == 2 {
        "two servers are less available than one, because changes need both: add a third".to_owned()
    } else if is_managed && voters > 2 && working == needed {
        "changes will stop if one more server fails: repair or replace the servers that are not healthy".to_owned()
    } else {
        return None;
    })
}

#[cfg(test)]
mod tests {
    use ServerState::{Healthy, Joining, Unreachable};

    use super::*;

    fn warn(store: ServerStore, states: &[ServerState]) -> String {
        let server = |(index, state): (usize, &ServerState)| Server {
            store,
            state: *state,
            is_leader: index == 0,
            ..Server::default()
        };
        warning(&states.iter().enumerate().map(server).collect::<Vec<_>>()).unwrap_or_default()
    }

    #[test]
    fn a_fleet_that_tolerates_no_failure_gets_a_warning() {
        let managed = |states: &[ServerState]| warn(ServerStore::Etcd, states);
        assert_eq!(warn(ServerStore::Redb, &[Healthy]), "");
        assert_eq!(warn(ServerStore::ExternalEtcd, &[Healthy, Healthy]), "");
        assert_eq!(managed(&[Healthy, Joining]), "");
        assert_eq!(managed(&[Healthy, Healthy, Healthy]), "");
        assert!(managed(&[Healthy, Healthy]).contains("add a third"));
        assert!(managed(&[Healthy, Healthy, Unreachable]).contains("one more server"));
        assert!(managed(&[Healthy, Unreachable, Unreachable]).contains("recover quorum"));
    }
}
