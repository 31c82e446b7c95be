//! The handles that the tasks of the Docker runtime share.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use remuda_agent_model::action::UnitSpec;
use remuda_sys::problems::Problems;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;

use super::engine::Engine;
use super::images::Images;
use super::labels::Owner;
use super::logging::DaemonLogging;
use super::pauses::Pauses;
use super::retention::state::Retention;
use super::state::{Drills, Kept, Looks, Placed};
use super::table::Table;
use crate::api_socket::Sockets;
use crate::contents::Contents;
use crate::past_logs::PastLogs;

/// Containers the engine creates, starts or removes for us at the same time: with more it only switches between them.
const AT_ONCE: usize = 8;

/// See [`AT_ONCE`].
pub(super) struct Places(pub(super) Semaphore);

impl Default for Places {
    fn default() -> Places {
        Places(Semaphore::new(AT_ONCE))
    }
}

/// What the runtime works with.
#[derive(Clone)]
pub struct DockerOptions {
    pub engine: Engine,
    /// Whose containers are ours: this fleet's on this node.
    pub fleet: String,
    pub node_id: u16,
    /// This host's name, for people.
    pub host: String,
    pub problems: Problems,
}

/// What the work on units shares.
pub(super) struct Shared {
    pub(super) engine: Engine,
    pub(super) owner: Owner,
    /// This host's name, for people.
    pub(super) host: String,
    pub(super) table: Table,
    pub(super) problems: Problems,
    pub(super) images: Images,
    /// Of secrets and configs, and which units have files of them.
    pub(super) contents: Contents,
    pub(super) placed: Placed,
    pub(super) sockets: Arc<Sockets>,
    pub(super) past_logs: PastLogs,
    pub(super) looks: Looks,
    /// The engine has told of all its containers since it was last away.
    pub(super) is_seen: AtomicBool,
    /// Taken to import the holders' image: once is enough.
    pub(super) importing: tokio::sync::Mutex<()>,
    pub(super) kept: Kept,
    pub(super) retention: Retention,
    pub(super) watched_sources: tokio::sync::watch::Sender<remuda_api::link::WatchedSources>,
    pub(super) pauses: Pauses,
    pub(super) drills: Drills,
    pub(super) logging: DaemonLogging,
    pub(super) places: Places,
    /// Of the work on each unit, by its name.
    pub(super) tasks: Mutex<HashMap<String, AbortHandle>>,
}

/// The work a task does: on which unit, and its number.
#[derive(Clone)]
pub(super) struct Job {
    pub(super) shared: Arc<Shared>,
    pub(super) spec: Arc<UnitSpec>,
    pub(super) number: u64,
}

impl Shared {
    pub(super) fn new(
        options: DockerOptions,
        table: Table,
        kept: Kept,
        contents: Contents,
        past_logs: PastLogs,
    ) -> Shared {
        let DockerOptions { engine, fleet, node_id, host, problems } = options;
        let owner = Owner { fleet, node_id };
        let images = Images::new(engine.clone(), kept.path.with_file_name("images.json"));
        let retention = Retention::open(kept.path.with_file_name("volumes.json"), &engine);
        let (looks, is_seen, importing, places, tasks, placed) = Default::default();
        Shared {
            engine,
            owner,
            host,
            problems,
            table,
            kept,
            retention,
            watched_sources: tokio::sync::watch::Sender::default(),
            pauses: Pauses::default(),
            drills: Drills::default(),
            logging: DaemonLogging::default(),
            images,
            contents,
            placed,
            sockets: Arc::default(),
            past_logs,
            looks,
            is_seen,
            importing,
            places,
            tasks,
        }
    }
}
