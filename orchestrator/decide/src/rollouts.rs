//! Rolling updates, rollbacks and the revisions of a service.

pub mod fields;
pub(crate) mod members;
pub(crate) mod prefetch;
pub(crate) mod replace;
pub mod revisions;
pub(crate) mod rollback;
pub mod rollout;
pub(crate) mod trial;
pub(crate) mod update;
pub(crate) mod waiting;

#[cfg(test)]
pub(crate) mod tests {
    pub(crate) mod ingress_control;
    pub(crate) mod interrupted;
    pub(crate) mod prefetch;
    mod unplaced;
    pub(crate) mod updates;
}
