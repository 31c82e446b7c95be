//! The parts of the dataplane that load-balancer operations work on.

use super::audit::Audit;
use super::balance::Balance;
use crate::bpf::maps::Maps;
use crate::bpf::on_demand::Feature;

/// Borrowed from the `Kernel` for the duration of one operation.
pub(crate) struct LbState<'a> {
    pub(crate) node_id: u16,
    pub(crate) maps: &'a mut Maps,
    pub(crate) balance: &'a mut Balance,
    pub(crate) audit: &'a mut Audit,
    pub(crate) allocated: &'a [Feature],
}
