//! Removes the uplink programs on kernels without tcx, where no pin records which interfaces have them.

use aya::programs::TcAttachType;
use aya::programs::tc::SchedClassifierLink;

use super::{FILTER_HANDLE, FILTER_PRIORITY, filter_query, kernel_has_tcx};
use crate::netlink::Device;

/// Detaches the programs from every device that has a filter in our place in both directions.
pub(crate) fn remove(devices: &[Device]) {
    const SIDES: [TcAttachType; 2] = [TcAttachType::Ingress, TcAttachType::Egress];
    if kernel_has_tcx() {
        return;
    }
    let is_uplink = |device: &&Device| {
        SIDES.into_iter().all(|side| filter_query::exists(device.index, side, FILTER_PRIORITY, FILTER_HANDLE.into()))
    };
    for device in devices.iter().filter(is_uplink) {
        for side in SIDES {
            // Dropping the link detaches the filter.
            drop(SchedClassifierLink::attached(&device.name, side, FILTER_PRIORITY, FILTER_HANDLE, None));
        }
    }
}
