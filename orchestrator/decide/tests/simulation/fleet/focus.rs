//! The features that one seed uses. A seed with few of them reaches their rare cases sooner, and costs less.

use super::wish::one_in;
use crate::random::Random;

#[derive(Clone, Copy, Debug, Default)]
pub struct Focus {
    pub has_volumes: bool,
    pub has_sidekicks: bool,
    /// Canary steps, rollout analysis and ejection.
    pub has_traffic: bool,
    pub has_jobs: bool,
    /// `idle` and `autoscale`.
    pub has_scaling: bool,
    /// All other settings of a service, and services without containers.
    pub has_options: bool,
    /// Encryption, the gossip key and floating addresses.
    pub has_network: bool,
    pub has_restores: bool,
    /// The proxy, with routes and ACME.
    pub has_ingress: bool,
}

impl Focus {
    pub fn draw(random: &mut Random) -> Focus {
        let mut draw = || one_in(random, 4);
        Focus {
            has_volumes: draw(),
            has_sidekicks: draw(),
            has_traffic: draw(),
            has_jobs: draw(),
            has_scaling: draw(),
            has_options: draw(),
            has_network: draw(),
            has_restores: draw(),
            // Seldom, because the Maglev tables of its ports are slow to compute.
            has_ingress: one_in(random, 30),
        }
    }

    /// A restore of the server ends all operations, which the tests of `volumes::operations` cover.
    pub fn has_operations(self) -> bool {
        self.has_volumes && !self.has_restores
    }

    pub fn has_clients(self) -> bool {
        self.has_traffic || self.has_scaling
    }
}
