//! The trait that each runtime implements, and the types that the runtimes share.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use remuda_agent_model::action::Action;
use remuda_agent_model::observed::Unit;
use tokio::sync::{mpsc, watch};

use crate::exec::{ExecSession, NotStarted};
use crate::log::LogChunk;

/// The background tasks of the runtimes, with their names. None of them ends.
pub type Tasks = Vec<(&'static str, BoxFuture<'static, ()>)>;

/// Option of every resolv.conf that names our name server: names without a dot are asked for as they are, before any
/// search list is tried. The server completes them, and knows links and aliases; `api.STACK.ENV.remuda.internal` is the
/// stack's own `api` whatever the asker's link `api` leads to. So there is no search list either, unless a unit asks for one:
/// glibc goes through it also when a name exists and nobody serves there. (Without one it takes the domain of a host name
/// that has one.)
pub(crate) const AS_IT_IS: &str = "ndots:0";

/// What each of them can do with a unit of its own.
pub(crate) trait Runtime: Send + Sync {
    /// Whether it knows a unit of this name.
    fn holds(&self, name: &str) -> bool;

    fn observe(&self) -> BTreeMap<String, Unit>;

    /// Does `CreateUnit`, `StartUnit`, `StopUnit` or `RemoveUnit`; nothing for other actions. What takes long goes on
    /// in the background and is observed.
    fn apply<'a>(&'a self, action: &'a Action) -> BoxFuture<'a, Result<(), RuntimeError>>;

    fn namespace(&self, name: &str) -> Option<PathBuf>;

    fn logs<'a>(&'a self, name: &'a str, follow: bool, tail: u32) -> BoxFuture<'a, Result<Log, RuntimeError>>;

    fn exec<'a>(&'a self, name: &'a str, command: Command<'a>) -> BoxFuture<'a, Result<ExecSession, NotStarted>>;
}

/// Lines as they are read.
pub(crate) type Log = mpsc::Receiver<LogChunk>;

/// A command to run in a unit.
#[derive(Clone, Copy)]
pub(crate) struct Command<'a> {
    pub(crate) argv: &'a [String],
    /// Rows, columns.
    pub(crate) terminal: Option<(u16, u16)>,
    /// Nobody types: when its output is dropped it is killed with all it started, instead of being hung up.
    pub(crate) is_check: bool,
    /// Only a container engine receives any.
    pub(crate) settings: Option<&'a remuda_api::link::ExecSettings>,
}

/// The number of the last thing that changed; clones share it.
#[derive(Clone)]
pub(crate) struct Changes(pub(crate) Arc<watch::Sender<u64>>);

impl Default for Changes {
    fn default() -> Changes {
        Changes(Arc::new(watch::Sender::new(0)))
    }
}

impl Changes {
    pub(crate) fn note(&self) {
        self.0.send_modify(|n| *n += 1);
    }
}

/// A unit, and why something could not be done with it.
#[derive(Debug)]
pub struct RuntimeError {
    unit: String,
    pub(crate) reason: String,
}

impl RuntimeError {
    pub(crate) fn new(unit: &str, reason: impl Into<String>) -> RuntimeError {
        RuntimeError { unit: unit.into(), reason: reason.into() }
    }

    /// The reason alone, for status listings that name the unit already.
    pub fn reason(&self) -> &str {
        &self.reason
    }
}

impl fmt::Display for RuntimeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.unit, self.reason)
    }
}

impl std::error::Error for RuntimeError {}
