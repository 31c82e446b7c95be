//! The handles that the reconcile loop shares with other tasks, and the requests that it accepts from them.

use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::{Mutex, oneshot, watch};

use crate::action::Plug;
use crate::dataplane::Dataplane;
use crate::freshness::Freshness;
use crate::health::rota::Verdicts;
use crate::kernel::Kernel;
use crate::names::Names;
use crate::permits::Permits;
use crate::problems::Problems;
use crate::runtime::Runtimes;

/// Something the loop is asked for.
pub enum Request {
    /// Stop and remove every unit and all of the dataplane; answered when nothing is left.
    Leave(oneshot::Sender<Result<(), String>>),
    /// Apply the policy of the newest assignment, and then connect an attached container.
    Connect { plug: Plug, netns: PathBuf, reply: oneshot::Sender<Result<(), String>> },
}

/// What the loop works with; the other tasks of the agent share it.
#[derive(Clone)]
pub struct Parts {
    /// None after leaving.
    pub kernel: Arc<Mutex<Option<Kernel>>>,
    pub runtimes: Arc<Runtimes>,
    pub names: Arc<Mutex<Names>>,
    pub problems: Problems,
    pub freshness: Freshness,
    pub uplinks: Vec<String>,
    /// How units with a health command are.
    pub health: watch::Receiver<Verdicts>,
    /// Which units may run that must not run twice; None: there is nobody to ask, and all may.
    pub permits: Option<watch::Receiver<Permits>>,
}

impl Parts {
    pub(crate) fn dataplane(&self) -> Dataplane {
        Dataplane::new(self.kernel.clone())
    }
}
