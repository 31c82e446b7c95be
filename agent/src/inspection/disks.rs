//! Measures the disks of Docker, its image store, its volumes, writable bind mounts and the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::Duration;

use nix::sys::statvfs::{FsFlags, statvfs};
use remuda_api::engine::Mount;
use remuda_api::inspection::{DISKS_MAX, Disk, VOLUME_ROLE_PREFIX};
use remuda_api::link::DataSource;
use tokio::net::UnixStream;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::containerd::StoreDirectory;
use crate::runtime::Engine;

/// A measurement that takes longer is collected in the next round.
const WAIT: Duration = Duration::from_secs(1);
/// After this time, the file system counts as not responding.
const HUNG_AFTER: Duration = Duration::from_secs(15);
/// More than are reported, because most bind sources share a file system.
const DIRECTORIES_MAX: usize = 4 * DISKS_MAX;
const STORE_ROLE: &str = "containerd";
/// The measurement of a bind source that is not reported.
const NO_SIZE: [u64; 5] = [0; 5];

type Measurement = oneshot::Receiver<Result<[u64; 5], String>>;

pub(super) struct Disks {
    data_dir: PathBuf,
    engine: Option<Engine>,
    store: StoreDirectory,
    /// By role.
    known: BTreeMap<String, Watched>,
}

#[derive(Default)]
struct Watched {
    last: Option<Disk>,
    /// The measurement in progress and its start. There is at most one, because a thread cannot be cancelled.
    pending: Option<(Measurement, Instant)>,
}

/// A directory to measure.
#[derive(Debug, PartialEq)]
struct Directory {
    role: String,
    /// As its owner sees it.
    path: PathBuf,
    /// The root directory of its owner.
    root: PathBuf,
}

impl Disks {
    pub(super) fn new(data_dir: PathBuf, engine: Option<Engine>) -> Disks {
        Disks { data_dir, engine, store: StoreDirectory::default(), known: BTreeMap::new() }
    }

    pub(super) async fn measure(&mut self, binds: BTreeSet<String>) -> Vec<Disk> {
        let (directories, unknown) = self.directories(binds).await;
        let mut before = std::mem::take(&mut self.known);
        for directory in &directories {
            let mut watched = before.remove(&directory.role).unwrap_or_default();
            watched.pending.get_or_insert_with(|| match &self.engine {
                Some(engine) if is_bind(&directory.role) => (directory.measure_bind(engine.clone()), Instant::now()),
                _ => (directory.measure(), Instant::now()),
            });
            self.known.insert(directory.role.clone(), watched);
        }
        let (deadline, mut disks) = (Instant::now() + WAIT, Vec::from_iter(unknown));
        for directory in &directories {
            if let Some(watched) = self.known.get_mut(&directory.role) {
                disks.extend(watched.collect(directory, deadline).await);
            }
        }
        without_redundant_binds(disks)
    }

    /// Docker's come first, because the first role of a file system names its problem. Also returns the image store
    /// if its directory cannot be found.
    async fn directories(&mut self, binds: BTreeSet<String>) -> (Vec<Directory>, Option<Disk>) {
        let (mut all, mut unknown) = (Vec::new(), None);
        let is_full =
            |role: &str| self.known.get(role).and_then(|one| one.last.as_ref()).is_some_and(|disk| disk.is_full);
        if let Some((engine, root_dir)) = self.engine.as_ref().and_then(|engine| Some((engine, engine.root_dir()?))) {
            if let Ok(path) = engine.active_socket()
                && let Ok(socket) = UnixStream::connect(path).await
            {
                // The engine may have a mount namespace of its own, and so may this agent.
                let pid = socket.peer_cred().ok().and_then(|peer| peer.pid()).filter(|pid| *pid > 0);
                let process = Path::new("/proc").join(pid.map_or("self".to_owned(), |pid| pid.to_string()));
                let mounts = tokio::fs::read(process.join("mounts")).await.unwrap_or_default();
                let store = self.store.find(engine).await.unwrap_or_else(|error| {
                    unknown = Some(Disk::new(STORE_ROLE, "unknown directory", Err(format!("{error:#}")), false));
                    None
                });
                all = of_engine(&root_dir, store.as_deref(), &process.join("root"), &String::from_utf8_lossy(&mounts));
            } else if is_full("docker") || is_full(STORE_ROLE) {
                // A stopped engine is reported by itself, but its full disk may be the cause.
                all = of_engine(&root_dir, self.store.last().as_deref(), Path::new("/proc/1/root"), "");
            }
        }
        let own = Directory { role: "agent".into(), path: self.data_dir.clone(), root: PathBuf::new() };
        all.insert(all.iter().take_while(|one| !one.role.starts_with(VOLUME_ROLE_PREFIX)).count(), own);
        if self.engine.is_some() {
            all.extend(binds.into_iter().map(|source| Directory {
                role: format!("{VOLUME_ROLE_PREFIX}{source}"),
                path: source.into(),
                root: PathBuf::new(),
            }));
        }
        all.truncate(DIRECTORIES_MAX);
        (all, unknown)
    }
}

/// The engine's directory, those of its volumes and its image store, and each writable volume that is a mount of its own.
fn of_engine(root_dir: &Path, store: Option<&Path>, root: &Path, mounts: &str) -> Vec<Directory> {
    let volumes = root_dir.join("volumes");
    let directory = |role: String, path: &Path| Directory { role, path: path.to_owned(), root: root.to_owned() };
    let volume = |line: &str| {
        let [_, point, _, options] = line.split(' ').take(4).collect::<Vec<_>>().try_into().ok()?;
        let name = Path::new(point).strip_prefix(&volumes).ok()?.to_str()?.strip_suffix("/_data")?;
        (options.starts_with("rw") && !name.contains('/')).then(|| (name.to_owned(), PathBuf::from(point)))
    };
    let mounted: BTreeMap<String, PathBuf> = mounts.lines().filter_map(volume).collect();
    let own = mounted.iter().map(|(name, path)| directory(format!("{VOLUME_ROLE_PREFIX}{name}"), path));
    let store = store.map(|path| directory(STORE_ROLE.into(), path));
    [directory("docker".into(), root_dir), directory("volumes".into(), &volumes)]
        .into_iter()
        .chain(store)
        .chain(own)
        .collect()
}

/// The host paths that containers store data in.
pub(super) fn of_binds<'a>(mounts: impl Iterator<Item = &'a Mount>) -> BTreeSet<String> {
    mounts.filter(|mount| DataSource::is_tracked(mount)).map(|mount| mount.source.clone()).collect()
}

/// A bind source has the role of a volume that is named by its path, because servers of every version keep placing
/// containers on a host with a full volume.
fn is_bind(role: &str) -> bool {
    role.strip_prefix(VOLUME_ROLE_PREFIX).is_some_and(|name| name.starts_with('/'))
}

/// Sockets, devices, missing paths and read-only file systems have no size. Neither have pseudo file systems.
fn bind_space(path: &Path) -> Result<[u64; 5], String> {
    let has_no_size = match path.metadata() {
        Ok(found) if found.is_dir() || found.is_file() => {
            statvfs(path).is_ok_and(|fs| fs.flags().contains(FsFlags::ST_RDONLY))
        }
        Ok(_) => true,
        Err(error) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
    };
    if has_no_size { Ok(NO_SIZE) } else { remuda_sys::machine::disk_space(path) }
}

/// Removes the bind sources that have no size, or whose file system is already listed, and applies the limit.
fn without_redundant_binds(mut disks: Vec<Disk>) -> Vec<Disk> {
    let mut devices = BTreeSet::new();
    disks.retain(|disk| {
        let is_new = devices.insert(disk.device) && (disk.used_bytes > 0 || disk.available_bytes > 0);
        is_new || !disk.error.is_empty() || !is_bind(&disk.role)
    });
    // One dead mount fails every source on it, and those must not displace a measured disk.
    disks.sort_by_key(|disk| is_bind(&disk.role) && !disk.error.is_empty());
    disks.truncate(DISKS_MAX);
    disks
}

impl Directory {
    /// Uses a thread in the engine's mount namespace, where symbolic links lead to the files that the container gets.
    fn measure_bind(&self, engine: Engine) -> Measurement {
        let ((send, receive), path) = (oneshot::channel(), self.path.clone());
        tokio::spawn(async move {
            let space = engine.in_namespace(move || Ok(bind_space(&path))).await;
            // An engine that cannot be reached is reported by itself.
            if let Err(error) = &space
                && engine.active_socket().is_ok()
                && !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused)
            {
                static WARNED: Once = Once::new();
                WARNED.call_once(|| tracing::warn!(%error, "cannot measure the disks of bind mounts"));
            }
            drop(send.send(space.unwrap_or(Ok(NO_SIZE))));
        });
        receive
    }

    /// Uses a thread of its own, because a network file system can block it for ever.
    fn measure(&self) -> Measurement {
        let ((send, receive), mut path) = (oneshot::channel(), self.root.clone().into_os_string());
        path.push(&self.path);
        let work = move || drop(send.send(remuda_sys::machine::disk_space(Path::new(&path))));
        // If there is no thread, the channel closes.
        drop(std::thread::Builder::new().name("remuda-disk".into()).spawn(work));
        receive
    }
}

impl Watched {
    async fn collect(&mut self, directory: &Directory, deadline: Instant) -> Option<Disk> {
        let (result, began) = self.pending.as_mut()?;
        let space = match timeout_at(deadline, result).await {
            Ok(space) => {
                self.pending = None;
                space.unwrap_or_else(|_| Err("the agent cannot start a thread".into()))
            }
            Err(_) if began.elapsed() < HUNG_AFTER => return self.last.clone(),
            Err(_) => Err("the file system does not respond".into()),
        };
        let was_full = self.last.as_ref().is_some_and(|disk| disk.is_full);
        self.last = Some(Disk::new(&directory.role, &directory.path.to_string_lossy(), space, was_full));
        self.last.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_writable_volume_with_its_own_file_system_is_measured() {
        let mounts = "/dev/sdb /srv/docker/volumes/db/_data ext4 rw,relatime 0 0\n\
                      /dev/sdc /srv/docker/volumes/iso/_data iso9660 ro 0 0\n\
                      overlay /srv/docker/overlay2/1f/merged overlay rw 0 0\n";
        let found = of_engine(Path::new("/srv/docker"), None, Path::new("/proc/7/root"), mounts);
        assert_eq!(found.iter().map(|one| one.role.as_str()).collect::<Vec<_>>(), ["docker", "volumes", "volume:db"]);
    }

    #[test]
    fn only_writable_bind_sources_that_store_files_are_measured() {
        let bind = |(source, read_only): (&str, bool)| Mount {
            kind: "bind".into(),
            source: source.into(),
            read_only,
            ..Mount::default()
        };
        let mounts = [("/srv/db", false), ("/srv/db", false), ("/srv/www", true), ("/run/app", false)].map(bind);
        assert_eq!(Vec::from_iter(of_binds(mounts.iter())), ["/srv/db"]);
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let _socket = std::os::unix::net::UnixListener::bind(at("socket")).unwrap();
        assert_ne!(bind_space(directory.path()).unwrap(), NO_SIZE);
        for path in [at("socket"), at("missing"), at("socket/below"), "/dev/null".into()] {
            assert_eq!(bind_space(&path), Ok(NO_SIZE), "{path:?}");
        }
        std::os::unix::fs::symlink("loop", at("loop")).unwrap();
        assert!(bind_space(&at("loop")).unwrap_err().contains("symbolic links"));
    }

    #[test]
    fn a_bind_source_is_listed_if_it_hangs_or_adds_a_file_system() {
        let disk = |role: &str, device: u64, size: u64| Disk::new(role, "/", Ok([device, size, 0, 0, 0]), false);
        let listed = without_redundant_binds(vec![
            disk("docker", 1, 9),
            disk("volumes", 1, 9),
            disk("volume:/beside-docker", 1, 9),
            disk("volume:/mnt/a", 2, 9),
            disk("volume:/mnt/b", 2, 9),
            disk("volume:/pseudo", 3, 0),
            Disk::new("volume:/nfs", "/nfs", Err("no response".into()), false),
        ]);
        let roles: Vec<&str> = listed.iter().map(|disk| disk.role.as_str()).collect();
        assert_eq!(roles, ["docker", "volumes", "volume:/mnt/a", "volume:/nfs"]);
        let on_devices = |devices: Vec<u64>| Vec::from_iter(devices.into_iter().map(|one| disk("volume:/a", one, 9)));
        assert_eq!(without_redundant_binds(on_devices([vec![1; 100], vec![2]].concat())).len(), 2);
        assert_eq!(without_redundant_binds(on_devices((1..100).collect())).len(), DISKS_MAX);
        let mut many = vec![Disk::new("volume:/nfs", "/nfs", Err("no response".into()), false); DISKS_MAX];
        many.push(disk("volume:/srv", 1, 9));
        assert_eq!(without_redundant_binds(many)[0].role, "volume:/srv");
    }

    #[tokio::test]
    async fn a_measurement_that_hangs_becomes_an_error_and_is_not_repeated() {
        let ((_never, result), directory) =
            (oneshot::channel(), of_engine(Path::new("/"), None, Path::new(""), "").remove(0));
        let mut watched = Watched { last: None, pending: Some((result, Instant::now())) };
        assert_eq!(watched.collect(&directory, Instant::now()).await, None);
        watched.pending.as_mut().unwrap().1 -= HUNG_AFTER;
        assert!(watched.collect(&directory, Instant::now()).await.unwrap().error.contains("does not respond"));
        assert!(watched.pending.is_some());
    }
}
