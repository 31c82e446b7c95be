//! Takes over the services of a running Docker Swarm, and hands them back.
//!
//! Start at [`Importer`]. Each module imports only from those listed before it:
//!
//! 1. `objects`, `record`: Swarm's objects, and the label that stores an import's progress on each of its services.
//!    `parked`: how Swarm stores a service that the import has stopped.
//! 2. `plan`: what each stack becomes, what differs and what blocks it. `step`: what to do next. Both are pure.
//! 3. `swarm`, `fleet`, `check`: the requests to a manager, to the fleet, and to published ports and sites.
//! 4. `run`, `importer`: observe, choose a step, execute it.
//!
//! Nothing is stored locally, so any machine can resume or undo an import.

mod check;
mod fleet;
mod importer;
mod objects;
mod parked;
mod plan;
mod record;
mod run;
mod step;
mod swarm;

pub use importer::Importer;
pub use plan::{Member, Plan, Stack, State};
pub use record::Kind;
pub use run::Options;
pub use swarm::Swarm;
