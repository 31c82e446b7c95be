//! The scheduling request of a container together with its sidekicks.

use remuda_api::placement::Constraint;
use remuda_api::spec::RuntimeKind;

use super::place::{self, Pin, Wish};
use crate::replicas::sidekicks::of;
use crate::state::{Claim, Service, State};
use crate::volumes;

/// What a container and its sidekicks ask of their host together.
pub struct Whole {
    pub claim: Claim,
    pub constraints: Vec<Constraint>,
    pub data: Option<Pin>,
}

impl Whole {
    /// Errors as [`volumes::pin`] does, for each of them.
    pub fn of(state: &State, service: &Service, seat: u32) -> Result<Whole, String> {
        let mut whole = Whole {
            claim: Claim::of(&service.spec),
            constraints: service.spec.constraints.clone(),
            data: volumes::pin(state, service, seat)?,
        };
        for sidekick in of(state, service) {
            whole.claim.add(&Claim::of(&sidekick.spec));
            whole.constraints.extend(sidekick.spec.constraints.iter().cloned());
            whole.data = match (whole.data, volumes::pin(state, sidekick, seat)?) {
                (Some(own), Some(other)) if own.node_id != other.node_id => {
                    return Err(format!(
                        "volume {} is on {}, but its sidekick's volume {} is on {}: no host has both",
                        own.volume, own.host, other.volume, other.host
                    ));
                }
                (own, other) => own.or(other),
            };
        }
        Ok(whole)
    }

    /// The scheduling request for a container of `service` together with its sidekicks.
    pub fn wish<'a>(&'a self, state: &State, service: &'a Service, runtime: RuntimeKind, pinned_node: u32) -> Wish<'a> {
        Wish {
            data: self.data.clone(),
            rules: place::rules(state, service),
            constraints: &self.constraints,
            ..place::wish(state, service, runtime, &self.claim, pinned_node)
        }
    }
}
