//! Where assignments come from: a [`mod@file`], or the orchestrator's [`stream`], which is [`stored`] for the next start.
//!
//! A source hands over whole assignments, newest last; what is not valid it keeps to itself and names the problem.

mod copies;
mod decode;
pub mod file;
mod own;
pub(crate) mod resume;
mod step;
pub mod stored;
pub mod stream;
mod volume_tasks;

use std::sync::Arc;

use remuda_api::assignment::{Assignment, Delta};
use tokio::sync::watch;

use crate::desired::{Desired, Problem, desired, desired_after};
use crate::told::Told;

/// The newest good assignment, shared.
pub type Assignments = watch::Receiver<Option<Arc<Held>>>;

/// An assignment this host goes by.
#[derive(Clone, Debug, PartialEq)]
pub struct Held {
    pub told: Told,
    /// What follows from it for this host.
    pub desired: Arc<Desired>,
    /// It is all there is: what it does not name may be removed. False for one read back from disk until the
    /// orchestrator confirmed it.
    pub synced: bool,
}

impl Held {
    /// A whole assignment, sorted. An error is everything wrong with it as one text.
    pub fn whole(assignment: Assignment, uplinks: &[String], synced: bool) -> Result<Held, String> {
        let desired = desired(&assignment, uplinks).map_err(|problems| list(&problems))?;
        Ok(Held { told: assignment.into(), desired: Arc::new(desired), synced })
    }

    /// What follows from a change of it. An error says that it does not start here, or what is wrong then.
    pub fn after(&self, delta: Delta, uplinks: &[String]) -> Result<Held, String> {
        let (generation, told) = (delta.to, self.told.after(delta).map_err(|error| error.to_string())?);
        self.next(told, uplinks).map_err(|what| format!("generation {generation} is not valid: {what}"))
    }

    /// What follows when `told` comes after this one.
    fn next(&self, told: Told, uplinks: &[String]) -> Result<Held, String> {
        let desired = desired_after(&self.desired, &self.told, &told, uplinks).map_err(|problems| list(&problems))?;
        Ok(Held { told, desired: Arc::new(desired), synced: true })
    }
}

fn list(problems: &[Problem]) -> String {
    let lines: Vec<_> = problems.iter().map(ToString::to_string).collect();
    lines.join("\n  ")
}
