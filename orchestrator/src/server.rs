//! `remuda server`: opens the data directory, takes the port, serves until told to stop.

pub(crate) mod admin_key;
mod network;

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use ipnetwork::Ipv4Network;
use remuda_api::event::EventKind;
use remuda_decide::detector;
use remuda_decide::pools::Pool;
use remuda_decide::state::{ApiKey, FleetRecord, State, Token};
use remuda_sys::watchdog::Watchdog;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::backup::snapshots::{self, Schedule};
use crate::clock::now_ms;
use crate::data_dir::lock::Lock;
use crate::data_dir::{self, first_start, replace};
use crate::environments::{Common, Environments};
use crate::fleet::{ChangeError, Fleet};
use crate::pki::{self, Ca, token};
use crate::prefix6::Ipv6Prefix;
use crate::store::{STORE_FILE, StoreError};
use crate::{http, link, listen};

pub use self::network::NetworkOptions;
pub use crate::data_dir::ADMIN_KEY_FILE;
pub use crate::pki::token::join_command;
pub use remuda_decide::pools::Pools;

/// The token printed at start: long enough to paste a line on the hosts of a first fleet.
const START_TOKEN_USES: u32 = 100;
const START_TOKEN_TTL: Duration = Duration::from_secs(15 * 60);
/// A host is not found control-lost sooner.
const CONTROL_LOST_TIMEOUT_MIN: Duration = Duration::from_secs(5);
/// Work in progress when told to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

pub struct ServerOptions {
    pub data_dir: PathBuf,
    /// The address other hosts reach this server at; into its certificate and the printed line.
    pub advertise: Ipv4Addr,
    pub listen: SocketAddr,
    /// Additional DNS names and IP addresses for the server certificate.
    pub tls_names: Vec<String>,
    /// Used at first start; afterwards the store's own.
    pub overlay_pools: Vec<Ipv4Network>,
    pub vip_pools: Vec<Ipv4Network>,
    /// Overrides the pools above while the fleet is unused, and sets the tunnel port.
    pub network: NetworkOptions,
    /// None: as the store has it, at first none.
    pub ipv6_prefix: Option<Ipv6Prefix>,
    /// How long a host whose agent is silent keeps what runs there, as long as its kernel answers.
    pub control_lost_timeout: Duration,
    pub snapshots: Schedule,
    /// The command-line flags that led to these options. Backups record them.
    pub arguments: Vec<String>,
    /// Told once, when the server answers.
    pub ready: Option<oneshot::Sender<Ready>>,
}

impl ServerOptions {
    /// The defaults for a server reachable at `advertise`.
    pub fn new(data_dir: PathBuf, advertise: Ipv4Addr) -> ServerOptions {
        ServerOptions {
            data_dir,
            advertise,
            listen: SocketAddr::from(([0, 0, 0, 0], 8443)),
            tls_names: Vec::new(),
            overlay_pools: vec![pool([10, 42, 0, 0])],
            vip_pools: vec![pool([10, 43, 0, 0])],
            network: NetworkOptions::default(),
            ipv6_prefix: None,
            control_lost_timeout: Duration::from_millis(detector::CONTROL_LOST_TIMEOUT_MS),
            snapshots: Schedule::default(),
            arguments: Vec::new(),
            ready: None,
        }
    }
}

fn pool(octets: [u8; 4]) -> Ipv4Network {
    Ipv4Network::new_checked(octets.into(), 16).unwrap_or_else(|| Ipv4Network::from(Ipv4Addr::from(octets)))
}

/// What a host needs to join, and people to talk to the server.
#[derive(Clone, Debug)]
pub struct Ready {
    /// `ADDR:PORT` to dial.
    pub address: String,
    pub listen: SocketAddr,
    pub token: String,
    pub ca_path: PathBuf,
    pub key_path: PathBuf,
}

/// Runs the server until SIGTERM or SIGINT; prints the start message, the join line alone on its last line.
pub async fn run(mut options: ServerOptions) -> anyhow::Result<()> {
    let ready = options.ready.take();
    let server = start(options).await?;
    println!("{}", start_message(&server.ready));
    Watchdog::of_environment().ready();
    if let Some(ready) = ready {
        // The caller may not care.
        let _ = ready.send(server.ready.clone());
    }
    stop_signal().await?;
    tracing::info!("stopping");
    server.stop().await;
    Ok(())
}

/// A server that runs in the background until stopped or dropped.
pub struct Server {
    pub ready: Ready,
    pub environments: Arc<Environments>,
    task: JoinHandle<()>,
    _lock: Lock,
}

impl Server {
    /// Ends every connection, lets the change in progress finish, closes the store.
    pub async fn stop(mut self) {
        self.task.abort();
        let _ = tokio::time::timeout(STOP_TIMEOUT, &mut self.task).await;
        let _ = tokio::time::timeout(STOP_TIMEOUT, self.environments.close()).await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Opens everything and begins to serve. Errors are one sentence that says what to do.
pub async fn start(options: ServerOptions) -> anyhow::Result<Server> {
    if options.overlay_pools.is_empty() || options.vip_pools.is_empty() {
        bail!("a fleet needs at least one --overlay-pool and one --vip-pool");
    }
    check_pools(&options.overlay_pools, &options.vip_pools)?;
    check_pools(&options.network.pools.overlay, &options.network.pools.vip)?;
    check_timeout(options.control_lost_timeout)?;
    options.snapshots.check()?;
    for name in &options.tls_names {
        pki::names::check(name).map_err(|error| anyhow!("--tls-name {error}"))?;
    }
    create_dir(&options.data_dir)?;
    let listener = bind(options.listen).await?;
    let listen = listener.local_addr().context("the listening socket has no address")?;
    let lock = Lock::try_acquire(&options.data_dir)?;
    let lock = lock.ok_or_else(|| StoreError::InUse(options.data_dir.join(STORE_FILE)))?;
    replace::settle(&options.data_dir, &lock)?;
    let ca = open_ca(&options.data_dir)?;
    let tls = listen::tls_with_names(&ca, options.advertise, &options.tls_names)?;
    let address = format!("{}:{}", options.advertise, listen.port());
    let (ca_path, key_path) = (ca.path().to_owned(), options.data_dir.join(ADMIN_KEY_FILE));
    let ServerOptions { data_dir, overlay_pools, vip_pools, network, ipv6_prefix, control_lost_timeout, .. } = options;
    let (ca, arguments) = (Arc::new(ca), options.arguments);
    let common = Common { data_dir: data_dir.clone(), ca, address: address.clone(), control_lost_timeout, arguments };
    let first = FleetRecord { overlay_pools, vip_pools, ..FleetRecord::default() };
    let environments = Environments::open(common, first, ipv6_prefix).await?;
    network::settle(&environments, &network).await?;
    let token = prepare(&environments.default, &key_path).await?;
    if let Err(error) = admin_key::accept(&environments.default, &data_dir).await {
        tracing::error!("cannot add the requested administrator key: {error:#}");
    }
    let app = http::router(environments.clone()).merge(link::router(environments.clone()));
    let snapshots = snapshots::run(environments.clone(), options.snapshots);
    let key_requests = admin_key::watch(environments.default.clone(), data_dir);
    let task = tokio::spawn(async move {
        tokio::join!(listen::serve(listener, tls, app), snapshots, key_requests);
    });
    Ok(Server { ready: Ready { address, listen, token, ca_path, key_path }, environments, task, _lock: lock })
}

/// Only a first start creates the CA. With another one, no agent could connect.
fn open_ca(data_dir: &Path) -> anyhow::Result<Ca> {
    if first_start::begin(data_dir, data_dir)? {
        return Ca::open(data_dir).map_err(data_dir_error);
    }
    Ca::load(data_dir).map_err(|error| anyhow!("{error}: put the file back, or {}", data_dir::restore_advice(data_dir)))
}

fn check_pools(overlay: &[Ipv4Network], vip: &[Ipv4Network]) -> anyhow::Result<()> {
    let overlay = overlay.iter().map(|pool| ("--overlay-pool", *pool, Pool::Overlay));
    let vip = vip.iter().map(|pool| ("--vip-pool", *pool, Pool::Vip));
    let pools: Vec<_> = overlay.chain(vip).collect();
    for (index, (option, pool, kind)) in pools.iter().enumerate() {
        kind.check(*pool).map_err(|why| anyhow!("{option} {why}"))?;
        if let Some((other_option, other, _)) = pools[..index].iter().find(|(_, other, _)| other.overlaps(*pool)) {
            bail!("{option} {pool} and {other_option} {other} overlap: use separate ranges");
        }
    }
    Ok(())
}

fn check_timeout(timeout: Duration) -> anyhow::Result<()> {
    if timeout < CONTROL_LOST_TIMEOUT_MIN {
        bail!(
            "--control-lost-timeout {timeout:?} is too short: use at least {CONTROL_LOST_TIMEOUT_MIN:?}, so that \
             an agent restart does not reschedule its containers"
        );
    }
    Ok(())
}

fn create_dir(path: &Path) -> anyhow::Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    let probe = path.join(".writable");
    let written = created.and_then(|()| fs::write(&probe, b"x")).and_then(|()| fs::remove_file(&probe));
    written.map_err(|error| match error.kind() {
        io::ErrorKind::StorageFull => {
            anyhow!("{}: no space left on the device: free some space and start the server again", path.display())
        }
        _ => {
            anyhow!("{}: {error}: the data directory must be writable; choose another with --data-dir", path.display())
        }
    })
}

async fn bind(listen: SocketAddr) -> anyhow::Result<TcpListener> {
    TcpListener::bind(listen).await.map_err(|error| match error.kind() {
        io::ErrorKind::AddrInUse => anyhow!(
            "port {} is in use by another process (find it with `ss -ltnp 'sport = :{}'`): stop it, or choose \
             another port with --listen",
            listen.port(),
            listen.port()
        ),
        _ => anyhow!("cannot listen on {listen}: {error}: choose an address of this machine with --listen"),
    })
}

fn data_dir_error(error: pki::PkiError) -> anyhow::Error {
    anyhow!("{error}: fix the cause and start the server again")
}

/// The admin key at first start, and a join token at every start.
async fn prepare(fleet: &Arc<Fleet>, key_path: &Path) -> anyhow::Result<String> {
    let (secret, token_digest) = token::new_secret();
    let (key, key_digest) = token::new_key();
    let is_first = fleet.state().keys.is_empty();
    if is_first {
        // The file first: a key that is stored but nowhere to be read would lock everybody out.
        pki::write_secret(key_path, &format!("{key}\n")).map_err(data_dir_error)?;
    }
    let outcome = fleet.change(move |state: &mut State, now_ms| {
        if is_first {
            state
                .keys
                .insert(key_digest, Arc::new(ApiKey { name: "admin".into(), created_ms: now_ms, host_access: true }));
        }
        let expires_ms = now_ms + START_TOKEN_TTL.as_millis() as u64;
        token::add(state, token_digest, Token { uses_left: START_TOKEN_USES, expires_ms }, now_ms);
        state.record(now_ms, EventKind::ServerStarted, "server", format!("version {}", env!("CARGO_PKG_VERSION")));
        Ok::<(), std::convert::Infallible>(())
    });
    match outcome.await {
        Ok(_) => Ok(token::format(&fleet.ca.digest(), &secret)),
        Err(ChangeError::Store(error)) => Err(error.into()),
        Err(error) => Err(anyhow!("cannot store the server's state: {error}")),
    }
}

fn start_message(ready: &Ready) -> String {
    let until = remuda_api::moment::rfc3339_seconds(now_ms() + START_TOKEN_TTL.as_millis() as u64);
    format!(
        "remuda server {} is listening on {} (API and agents: https://{})\n\
         CA certificate: {}   (REMUDA_CA)\n\
         admin key:      {}   (REMUDA_KEY_FILE)\n\
         To add a host, run this command on it as root (valid for {START_TOKEN_USES} hosts until {until}):\n{}",
        env!("CARGO_PKG_VERSION"),
        ready.listen,
        ready.address,
        ready.ca_path.display(),
        ready.key_path.display(),
        join_command(&ready.token, &ready.address),
    )
}

async fn stop_signal() -> anyhow::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    tokio::select! {
        _ = terminate.recv() => {},
        _ = interrupt.recv() => {},
    }
    Ok(())
}
