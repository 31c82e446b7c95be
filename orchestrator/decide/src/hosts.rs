//! Hosts: how they join, what they report, whether they are alive, and how they are emptied.

pub mod detector;
pub mod drain;
pub mod environments;
pub mod facts;
pub mod gossip;
pub mod join;
pub mod permits;
pub mod report;
pub mod underlay;

#[cfg(test)]
pub(crate) mod tests {
    mod arrivals;
    pub(crate) mod avoided;
    pub(crate) mod held;
    pub(crate) mod underlay;
}
