//! This server's copies of one environment's catalogs.
//!
//! Only a catalog's source is replicated. A server fetches the files when a request first needs them, and stores them on its
//! disk, so that they remain available while the repository is down. Nothing runs between requests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use remuda_api::catalog::{BUILT_IN, Catalog};
use remuda_decide::state::{CatalogSource, State};
use remuda_storage::vault::Vault;
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, timeout_at};

use crate::git::Git;
use crate::snapshot::{Contents, Entry, Snapshot};
use crate::source::Credentials;
use crate::{Error, built_in};

/// Catalogs of one environment. Each is held in memory.
pub const CATALOGS_MAX: usize = 20;
/// Runs of git at a time, for one environment.
const FETCHES_MAX: usize = 4;
/// A request waits this long for a catalog of which the server has no copy.
const FIRST_FETCH_WAIT: Duration = Duration::from_secs(20);
const FIRST_FETCH_RETRY: Duration = Duration::from_secs(10);
const SCRATCH: &str = "tmp";

/// How current the copies must be.
#[derive(Clone, Copy)]
pub struct Freshness {
    /// If the last check is older, the repository is checked again.
    max_age: Duration,
    /// After this long, the request goes on with the copy that it has.
    wait: Duration,
}

impl Freshness {
    pub const CACHED: Freshness = Freshness { max_age: Duration::from_secs(300), wait: Duration::ZERO };
    pub const CHECKED: Freshness = Freshness { max_age: Duration::ZERO, wait: Duration::from_secs(5) };
    /// Waits until git has finished or reached its own time limit.
    pub const FETCHED: Freshness = Freshness { max_age: Duration::ZERO, wait: Duration::from_secs(300) };
}

/// A catalog as this server knows it.
#[derive(Clone, Default)]
pub struct View {
    pub source: Arc<CatalogSource>,
    pub snapshot: Option<Arc<Snapshot>>,
    pub error: Option<String>,
    refreshed_ms: Option<u64>,
    checked: Option<Instant>,
}

pub struct Library {
    directory: PathBuf,
    slots: Mutex<BTreeMap<String, Arc<Slot>>>,
    fetches: Semaphore,
}

struct Slot {
    view: Mutex<View>,
    /// Held during a refresh.
    turn: tokio::sync::Mutex<()>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Library {
    /// Keeps its files in `folder/catalogs`, and removes what an interrupted fetch has left there.
    pub fn open(folder: &Path) -> Arc<Library> {
        let directory = folder.join("catalogs");
        let _ = std::fs::remove_dir_all(directory.join(SCRATCH));
        Arc::new(Library { directory, slots: Mutex::default(), fetches: Semaphore::new(FETCHES_MAX) })
    }

    /// Fetches a catalog that is not stored yet, and adds its SSH host key to the source.
    pub async fn try_source(self: &Arc<Self>, mut source: CatalogSource, vault: &Vault) -> Result<View, Error> {
        let (credentials, scratch) = (Credentials::open(vault, &source), self.directory.join(SCRATCH));
        let _permit = self.fetches.acquire().await;
        let fetched = spawn_blocking(move || {
            let git = Git::new(&scratch, &source, &credentials?)?;
            let (contents, known_hosts) = (git.fetch()?, git.known_hosts());
            drop(git);
            source.known_hosts = known_hosts;
            let snapshot = Snapshot::new(&source.name, contents);
            if snapshot.entries.is_empty() {
                let example = "templates/NAME/0/docker-compose.yml";
                return Err(format!("the repository has no catalog entries: expected files such as {example}"));
            }
            let (refreshed_ms, checked) = (Some(remuda_sys::clock::now_ms()), Some(Instant::now()));
            Ok(View {
                source: Arc::new(source),
                snapshot: Some(Arc::new(snapshot)),
                error: None,
                refreshed_ms,
                checked,
            })
        });
        fetched.await.unwrap_or_else(|error| Err(error.to_string())).map_err(|why| Error::field("url", why))
    }

    /// Keeps the result of [`Library::try_source`], once its source is stored.
    pub async fn keep(self: &Arc<Self>, view: View) {
        let (library, name, snapshot) = (self.clone(), view.source.name.clone(), view.snapshot.clone());
        lock(&self.slots).insert(name.clone(), Slot::new(view));
        let _ = spawn_blocking(move || snapshot.inspect(|snapshot| library.store(&name, &snapshot.contents))).await;
    }

    /// Drops the copies of catalogs that are no longer in `state`.
    pub fn prune(&self, state: &State) {
        lock(&self.slots).retain(|name, _| state.catalogs.contains_key(name));
        for file in std::fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let name = file.file_name();
            if name
                .to_str()
                .and_then(|name| name.strip_suffix(".json"))
                .is_some_and(|name| !state.catalogs.contains_key(name))
            {
                let _ = std::fs::remove_file(file.path());
            }
        }
    }

    /// The catalogs of `state` and the built-in one, sorted by name. If `only` is not empty, the one with that name.
    pub async fn views(
        self: &Arc<Self>,
        state: &State,
        vault: &Vault,
        only: &str,
        freshness: Freshness,
    ) -> Result<Vec<View>, Error> {
        let (started, mut pending) = (Instant::now(), Vec::new());
        for source in state.catalogs.values().filter(|source| only.is_empty() || source.name == only) {
            let slot = self.slot(source).await;
            pending.push((self.start_refresh(&slot, vault, freshness, started), slot));
        }
        let mut views = Vec::new();
        for (task, slot) in pending {
            let has_copy = lock(&slot.view).snapshot.is_some();
            let wait = if has_copy { freshness.wait } else { freshness.wait.max(FIRST_FETCH_WAIT) };
            if let Some(task) = task.filter(|_| !wait.is_zero()) {
                let _ = timeout_at(started + wait, task).await;
            }
            views.push(lock(&slot.view).clone());
        }
        if only.is_empty() || only == BUILT_IN {
            let source = Arc::new(CatalogSource { name: BUILT_IN.into(), ..CatalogSource::default() });
            let at = views.partition_point(|view| view.source.name.as_str() < BUILT_IN);
            views.insert(at, View { source, snapshot: Some(built_in::snapshot()), ..View::default() });
        }
        if views.is_empty() {
            return Err(Error::NotFound(format!("there is no catalog `{only}`: list them with `remuda catalog ls`")));
        }
        Ok(views)
    }

    /// The slot of a source. A new one starts with the copy on disk.
    async fn slot(&self, source: &Arc<CatalogSource>) -> Arc<Slot> {
        let known = lock(&self.slots).get(&source.name).cloned();
        if let Some(slot) = known.filter(|slot| lock(&slot.view).source == *source) {
            return slot;
        }
        let (path, wanted) = (self.path(&source.name), source.clone());
        let snapshot = spawn_blocking(move || {
            let contents: Contents = serde_json::from_slice(&std::fs::read(path).ok()?).ok()?;
            let is_same = contents.url == wanted.url && contents.branch == wanted.branch;
            is_same.then(|| Arc::new(Snapshot::new(&wanted.name, contents)))
        });
        let slot =
            Slot::new(View { source: source.clone(), snapshot: snapshot.await.ok().flatten(), ..View::default() });
        lock(&self.slots).insert(source.name.clone(), slot.clone());
        slot
    }

    fn start_refresh(
        self: &Arc<Self>,
        slot: &Arc<Slot>,
        vault: &Vault,
        freshness: Freshness,
        now: Instant,
    ) -> Option<JoinHandle<()>> {
        let is_due = move |view: &View| {
            let max_age =
                if view.snapshot.is_some() { freshness.max_age } else { freshness.max_age.min(FIRST_FETCH_RETRY) };
            view.checked.is_none_or(|checked| checked + max_age < now)
        };
        let view = Some(lock(&slot.view).clone()).filter(is_due)?;
        let (library, slot, credentials) = (self.clone(), slot.clone(), Credentials::open(vault, &view.source));
        Some(tokio::spawn(async move {
            // Requests that arrive during a refresh share its result.
            let _turn = slot.turn.lock().await;
            let Some(view) = Some(lock(&slot.view).clone()).filter(is_due) else { return };
            let (_permit, worker) = (library.fetches.acquire().await, library.clone());
            let outcome = spawn_blocking(move || worker.refresh(&view, &credentials?)).await;
            lock(&slot.view).update(outcome.unwrap_or_else(|error| Err(error.to_string())));
        }))
    }

    fn refresh(&self, view: &View, credentials: &Credentials) -> Result<Arc<Snapshot>, String> {
        let git = Git::new(&self.directory.join(SCRATCH), &view.source, credentials)?;
        if let Some(snapshot) = &view.snapshot
            && git.is_at(&snapshot.contents.commit)?
        {
            return Ok(snapshot.clone());
        }
        let contents = git.fetch()?;
        self.store(&view.source.name, &contents);
        Ok(Arc::new(Snapshot::new(&view.source.name, contents)))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.json"))
    }

    fn store(&self, name: &str, contents: &Contents) {
        let json = serde_json::to_vec(contents).map_err(std::io::Error::other);
        if let Err(error) = json.and_then(|json| remuda_sys::durable::write(&self.path(name), &json, 0o600)) {
            tracing::warn!(catalog = name, %error, "cannot store the catalog; it is fetched again after a restart");
        }
    }
}

impl Slot {
    fn new(view: View) -> Arc<Slot> {
        Arc::new(Slot { view: Mutex::new(view), turn: tokio::sync::Mutex::new(()) })
    }
}

impl View {
    fn update(&mut self, outcome: Result<Arc<Snapshot>, String>) {
        self.checked = Some(Instant::now());
        match outcome {
            Ok(snapshot) => {
                (self.snapshot, self.error, self.refreshed_ms) =
                    (Some(snapshot), None, Some(remuda_sys::clock::now_ms()));
            }
            Err(error) => self.error = Some(error),
        }
    }

    /// Its files, or why the server has none.
    pub fn require(&self) -> Result<&Arc<Snapshot>, Error> {
        self.snapshot.as_ref().ok_or_else(|| Error::Unavailable(self.problem().unwrap_or_default()))
    }

    /// Why it is missing or may be out of date.
    pub fn problem(&self) -> Option<String> {
        let why = self.error.as_deref().or(self.snapshot.is_none().then_some("git is still running: try again"))?;
        Some(format!("cannot fetch catalog `{}`: {why}", self.source.name))
    }

    pub fn summary(&self) -> Catalog {
        let CatalogSource { name, url, branch, encrypted_credentials, .. } = &*self.source;
        let snapshot = self.snapshot.as_deref();
        let mut warnings = snapshot.map(|snapshot| snapshot.warnings.clone()).unwrap_or_default();
        if url.starts_with("http:") || url.starts_with("git:") {
            warnings.push(
                "the connection is not encrypted, so others can read it and alter the entries: use https or ssh".into(),
            );
        }
        Catalog {
            name: name.clone(),
            url: url.clone(),
            branch: branch.clone(),
            is_private: encrypted_credentials.is_some(),
            commit: snapshot.map(|snapshot| snapshot.contents.commit.clone()).unwrap_or_default(),
            entries: snapshot.map_or(0, |snapshot| u32::try_from(snapshot.entries.len()).unwrap_or(u32::MAX)),
            refreshed: self.refreshed_ms.map(remuda_api::moment::rfc3339),
            error: self.problem(),
            warnings,
        }
    }
}

/// The one entry called `name` among the catalogs.
pub fn find<'a>(views: &'a [View], name: &str) -> Result<(&'a Snapshot, &'a Entry), Error> {
    let mut found = Vec::new();
    for view in views {
        // A catalog that cannot be read may have the entry too.
        let snapshot = view.require()?;
        found.extend(snapshot.find(name).map(|entry| (&**snapshot, entry)));
    }
    match found[..] {
        [only] => Ok(only),
        [] => Err(Error::NotFound(format!("there is no entry `{name}`: look for one with `remuda catalog search`"))),
        _ => {
            let names: Vec<_> = found.iter().map(|(_, entry)| format!("{}/{name}", entry.summary.catalog)).collect();
            Err(Error::Conflict(format!("several catalogs have `{name}`: choose one of {}", names.join(", "))))
        }
    }
}
