//! What the programs have counted.

use std::time::Instant;

use remuda_abi::counter::{Counter, DropReason};

use crate::Kernel;
use crate::error::{Attempt, KernelError};

impl Kernel {
    /// Every counter and drop reason by name, summed over CPUs.
    pub fn counters(&self) -> Result<Vec<(String, u64)>, KernelError> {
        let by_xdp = self.count_of(Counter::XdpPushed.index(), Counter::XdpPushed.name())?;
        let counters = Counter::ALL.iter().map(|c| (c.index(), c.name(), if c.includes_xdp() { by_xdp } else { 0 }));
        let drops = DropReason::ALL.iter().map(|r| (r.index(), r.name(), 0));
        let read = counters.chain(drops).map(|(index, name, more)| {
            let count = self.count_of(index, name)?;
            Ok((name.to_string(), count + more))
        });
        read.collect()
    }

    /// Logs what the programs themselves were refused, which they can only count.
    pub fn tell_of_unwritten_flows(&mut self) -> Result<(), KernelError> {
        let total = self.count_of(Counter::FlowInsertFailed.index(), Counter::FlowInsertFailed.name())?;
        if let Some(refused) = self.balance.refusals.news_of_flows(total, Instant::now()) {
            tracing::warn!(
                refused,
                "cannot add entries to the conntrack tables, so some new connections have failed. If this continues, \
                 raise `--conntrack-max`"
            );
        }
        Ok(())
    }

    fn count_of(&self, index: u32, name: &str) -> Result<u64, KernelError> {
        let values = self.maps.counters.get(&index, 0).attempt(|| format!("read counter {name}"))?;
        Ok(values.iter().sum())
    }
}
