//! Chooses the host and the runtime of each container. `remuda-place` ranks the hosts.

pub(crate) mod pending;
pub mod place;
pub mod rebalance;
pub mod runtime;
pub(crate) mod whole;
pub mod why;

#[cfg(test)]
pub(crate) mod tests {
    pub(crate) mod rebalance;
}
