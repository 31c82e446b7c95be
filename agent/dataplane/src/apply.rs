//! Which file does which action.

use std::path::Path;

use remuda_agent_model::action::{Action, HostConfig};

use crate::host::{self, endpoint};
use crate::lb::balance::{self, Balance, Results};
use crate::lb::{locals, rescues};
use crate::overlay::peers;
use crate::{Breaker, Kernel, KernelError};

impl Kernel {
    /// Does one action; `netns` is the unit's network namespace and needed by `PlugEndpoint` alone.
    /// Actions of the runtime and of names are not for here and do nothing.
    pub async fn apply(&mut self, action: &Action, netns: Option<&Path>) -> Result<(), KernelError> {
        if action.is_of_balancer() {
            return self.apply_together(&[action]).into_iter().collect();
        }
        match action.unit() {
            Some(_) => self.are_endpoints_seen = false,
            None => self.seen = None,
        }
        match action {
            Action::SetHost(config) => self.set_host(config),
            Action::PutRoute(prefix, route) => peers::put_route(&mut self.overlay(), *prefix, *route),
            Action::RemoveRoute(prefix) => peers::remove_route(&mut self.overlay(), *prefix),
            Action::PutNode(node) => peers::put_node(&mut self.overlay(), *node),
            Action::RemoveNode(node) => peers::remove_node(&mut self.overlay(), *node),
            Action::PlugEndpoint(plug) => match netns {
                Some(netns) => endpoint::plug(&mut self.host_setup(), plug, netns),
                None => Err(KernelError::Unusable(format!(
                    "{} has no network namespace: create the container first",
                    plug.name
                ))),
            },
            Action::UnplugEndpoint { name, ip } => endpoint::unplug(&mut self.host_setup(), name, *ip),
            Action::PutRescue(rescue) => rescues::put(&mut self.maps, rescue),
            Action::RemoveRescue(ip) => rescues::remove(&mut self.maps, *ip),
            Action::BreakFlows { peers } => Breaker::of(self)?.break_flows(peers),
            Action::MoveDatagrams(flows) => Breaker::of(self)?.move_datagrams(flows),
            _ => Ok(()),
        }
        .inspect_err(|error| self.balance.refusals.count_step(action, error))
    }

    /// Does steps of the balancer, which are all of one kind, in batches: one result for each, in order.
    pub fn apply_together(&mut self, actions: &[&Action]) -> Results {
        let done = match actions.first() {
            None => Ok(Results::new()),
            Some(Action::PutBackend(_)) => {
                let backends: Vec<_> =
                    actions.iter().filter_map(|a| if let Action::PutBackend(b) = a { Some(b) } else { None }).collect();
                balance::put_backends(&mut self.lb(), &backends)
            }
            Some(Action::RemoveBackend { .. }) => {
                let ids: Vec<_> = actions
                    .iter()
                    .filter_map(|a| if let Action::RemoveBackend { id } = a { Some(*id) } else { None })
                    .collect();
                balance::remove_backends(&mut self.lb(), &ids)
            }
            Some(Action::PutFrontend(_)) => {
                let frontends: Vec<_> = actions
                    .iter()
                    .filter_map(|a| if let Action::PutFrontend(f) = a { Some(f) } else { None })
                    .collect();
                self.put_frontends(&frontends)
            }
            Some(Action::RemoveFrontend(_)) => {
                let keys: Vec<_> = actions
                    .iter()
                    .filter_map(|a| if let Action::RemoveFrontend(key) = a { Some(*key) } else { None })
                    .collect();
                balance::remove_frontends(&mut self.lb(), &keys)
            }
            Some(other) => Err(KernelError::Unusable(format!("{other} is not a load balancer action"))),
        };
        let results = done.unwrap_or_else(|error| {
            actions.iter().take(1).for_each(|first| self.balance.refusals.count_step(first, &error));
            let text = error.to_string();
            actions.iter().map(|_| Err(KernelError::Unusable(text.clone()))).collect()
        });
        for (action, result) in actions.iter().zip(&results) {
            if let Err(error) = result {
                self.balance.refusals.count_step(action, error);
            }
        }
        results
    }

    /// In another environment, other frontends are ours.
    fn set_host(&mut self, config: &HostConfig) -> Result<(), KernelError> {
        let before = self.maps.host().map_or(config.vni, |host| host.vni);
        host::apply(&mut self.host_setup(), config)?;
        if before != config.vni {
            self.balance = Balance::adopt(&self.maps, &self.data_dir, self.balance.ring_slots_max)?;
            locals::mend(&mut self.lb())?;
        }
        Ok(())
    }
}
