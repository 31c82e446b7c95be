//! The metrics about adaptive balancing, for the services that this host's clients have used recently.

use remuda_agent_balance::load::Measured;
use remuda_sys::metrics::Scrape;

use super::catalog;
use crate::told::Told;

pub(super) fn add(scrape: &mut Scrape, measured: &[Measured], assignment: Option<&Told>) {
    let named = || measured.iter().filter_map(|one| Some((&assignment?.endpoint(one.backend_id)?.name, one)));
    scrape.family(&catalog::BALANCE_SHARE, named().filter_map(|(name, one)| Some(([name], one.assessment.share?))));
    let times = named().filter_map(|(name, one)| Some(([name], one.assessment.response_ns? as f64 / 1e9)));
    scrape.family(&catalog::BALANCE_RESPONSE_SECONDS, times);
    let weights = named().map(|(name, one)| ([name.as_str(), one.condition()], one.weight));
    scrape.family(&catalog::BALANCE_WEIGHT, weights);
}
