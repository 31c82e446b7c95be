//! `remuda server`: opens the data directory, takes the port, serves until told to stop.

pub(crate) mod admin_key;
mod audit;
mod network;
mod open;
#[cfg(test)]
mod panic_tests;
mod process;
mod public_tls;
mod roles;
mod stdout;
mod tasks;
mod user_checks;

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use ipnetwork::Ipv4Network;
use remuda_api::event::EventKind;
use remuda_cluster::etcd::Etcd;
use remuda_cluster::key::ClusterKey;
use remuda_decide::detector;
use remuda_decide::pools::Pool;
use remuda_decide::state::{ApiKey, FleetRecord, State, Token};
use remuda_sys::supervise;
use remuda_sys::watchdog::Watchdog;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use self::process::Process;
use self::roles::Roles;
use crate::backup::snapshots::Schedule;
use crate::clock::now_ms;
use crate::data_dir::lock::Lock;
use crate::data_dir::{self, first_start, replace};
use crate::environments::{Common, Environments};
use crate::fleet::{ChangeError, Fleet};
use crate::link::{Discovery, Role};
use crate::listen;
use crate::members::Members;
use crate::pki::{self, Ca, token};
use crate::prefix6::Ipv6Prefix;
use crate::replicated::gateway::Gateway;
use crate::replicated::{Replication, migration};
use crate::store::{STORE_FILE, StoreError};

pub(crate) use self::network::DEFAULT_TUNNEL_PORT;
pub use self::network::NetworkOptions;
pub use crate::data_dir::ADMIN_KEY_FILE;
pub use crate::pki::token::join_command;
pub use remuda_decide::pools::Pools;

/// The token printed at start: long enough to paste a line on the hosts of a first fleet.
const START_TOKEN_USES: u32 = 100;
const START_TOKEN_TTL: Duration = Duration::from_secs(15 * 60);
/// A host is not found control-lost sooner.
const CONTROL_LOST_TIMEOUT_MIN: Duration = Duration::from_secs(5);

pub struct ServerOptions {
    pub data_dir: PathBuf,
    /// The address other hosts reach this server at; into its certificate and the printed line.
    pub advertise: IpAddr,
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
    /// How this server joins others, or reaches an external etcd.
    pub cluster: remuda_cluster::member::Options,
    /// The command-line flags that led to these options. Backups record them.
    pub arguments: Vec<String>,
    /// Told once, when the server answers.
    pub ready: Option<oneshot::Sender<Ready>>,
}

impl ServerOptions {
    /// The defaults for a server reachable at `advertise`.
    pub fn new(data_dir: PathBuf, advertise: Ipv4Addr) -> ServerOptions {
        ServerOptions::at(data_dir, advertise.into())
    }

    /// As [`ServerOptions::new`], for an address of either family.
    pub fn at(data_dir: PathBuf, advertise: IpAddr) -> ServerOptions {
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
            cluster: remuda_cluster::member::Options::default(),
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
    /// Empty if the server started as one of several, because it may not be able to store a token.
    pub token: String,
    pub ca_path: PathBuf,
    pub key_path: PathBuf,
}

/// Runs the server until SIGTERM or SIGINT; prints the start message. Its last line is the join command, unless
/// the output goes to the journal or to a container's log.
pub async fn run(mut options: ServerOptions) -> anyhow::Result<()> {
    let ready = options.ready.take();
    let Server { ready: started, environments, process } = start(options).await?;
    // They would stay in memory after a change of role.
    drop(environments);
    println!("{}", start_message(&started, stdout::is_collected()));
    Watchdog::of_environment().ready();
    if let Some(ready) = ready {
        // The caller may not care.
        let _ = ready.send(started);
    }
    tokio::select! {
        signal = stop_signal() => signal?,
        _ = process.common.members.retired() => {}
    }
    tracing::info!("stopping");
    process.stop().await;
    Ok(())
}

/// A server that runs in the background until stopped or dropped.
pub struct Server {
    pub ready: Ready,
    /// As of the start. One of several servers replaces them at each change of role: see [`Server::current`].
    pub environments: Arc<Environments>,
    process: Process,
}

impl Server {
    /// Ends every connection, lets the change in progress finish, closes the store.
    pub async fn stop(self) {
        self.process.stop().await;
    }

    /// The environments of the server's current role.
    pub fn current(&self) -> Arc<Environments> {
        self.process.gateway.environments().unwrap_or_else(|| self.environments.clone())
    }
}

/// Opens everything and begins to serve. Errors are one sentence that says what to do.
/// A panic in a long-lived task of the server ends the process.
pub async fn start(mut options: ServerOptions) -> anyhow::Result<Server> {
    options.listen = listen::socket::covering(options.listen, options.advertise);
    check_addresses(options.advertise, options.listen)?;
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
    let members = Members::prepare(&options.data_dir, &options.cluster, options.advertise, listen).await?;
    let (data_dir, etcd) = (options.data_dir.clone(), members.etcd());
    let key = ClusterKey::load(&data_dir);
    let key = key.with_context(|| format!("cannot read {}", ClusterKey::path(&data_dir).display()))?;
    let ca = Arc::new(open_ca(&data_dir, key.is_some())?);
    let tls = listen::rotating_tls(ca.clone(), options.advertise, &options.tls_names)?;
    let address = SocketAddr::new(options.advertise, listen.port()).to_string();
    let (ca_path, key_path) = (ca.path().to_owned(), data_dir.join(ADMIN_KEY_FILE));
    let (replication, discovery) = (Replication::new(address.clone(), ca.clone()), Discovery::new(ca.clone()));
    let (control_lost_timeout, arguments) = (options.control_lost_timeout, options.arguments.clone());
    let common =
        Common { data_dir, ca, address: address.clone(), control_lost_timeout, arguments, replication, members };
    let (first, token) = match key {
        Some(key) => {
            discovery.set_role(Role::Follower { leader: None });
            open::rejoin(&common, etcd, key)?;
            (None, String::new())
        }
        None => open_own(&common, &options, etcd).await.map(|(environments, token)| (Some(environments), token))?,
    };
    let gateway = Gateway::new(common.replication.clone());
    let (app, tls) = (discovery.wrap(gateway.router()), public_tls::extend(tls, gateway.clone()));
    let mut process = Process { common: common.clone(), gateway: gateway.clone(), tasks: JoinSet::new(), _lock: lock };
    let ServerOptions { snapshots, network, ipv6_prefix, .. } = options;
    let outages = Arc::default();
    let roles = Roles { common, gateway, discovery, snapshots, network: network.clone(), ipv6_prefix, outages };
    process.tasks.spawn(supervise::task("server role", roles.run(first)));
    let environments = process.loaded().await?;
    if token.is_empty() {
        open::check_flags(&environments.default.state(), &network, ipv6_prefix)?;
    }
    process.tasks.spawn(supervise::task("API listener", listen::serve(listener, tls, app)));
    Ok(Server { ready: Ready { address, listen, token, ca_path, key_path }, environments, process })
}

/// Opens the redb stores, and moves them to `etcd` if there is one. Also returns a join token.
async fn open_own(
    common: &Common,
    options: &ServerOptions,
    etcd: Option<Etcd>,
) -> anyhow::Result<(Arc<Environments>, String)> {
    let (overlay_pools, vip_pools) = (options.overlay_pools.clone(), options.vip_pools.clone());
    let first = FleetRecord { overlay_pools, vip_pools, ..FleetRecord::default() };
    let environments = Environments::open(common.clone(), first, options.ipv6_prefix).await?;
    network::settle(&environments, &options.network).await?;
    let token = prepare(&environments.default, &common.data_dir.join(ADMIN_KEY_FILE)).await?;
    if let Err(error) = admin_key::accept(&environments).await {
        tracing::error!("cannot add the requested administrator key: {error:#}");
    }
    if let Some(etcd) = etcd {
        migration::migrate(&environments, etcd).await?;
    }
    Ok((environments, token))
}

/// Only a first start creates the CA. With another one, no agent could connect.
fn open_ca(data_dir: &Path, is_replicated: bool) -> anyhow::Result<Ca> {
    if !is_replicated && first_start::begin(data_dir, data_dir)? {
        return Ca::open(data_dir).map_err(data_dir_error);
    }
    Ca::load(data_dir).map_err(|error| anyhow!("{error}: put the file back, or {}", data_dir::restore_advice(data_dir)))
}

/// Fails if other hosts could not connect to an advertised IPv6 address.
pub fn check_addresses(advertise: IpAddr, listen: SocketAddr) -> anyhow::Result<()> {
    let IpAddr::V6(ip) = advertise else { return Ok(()) };
    if !ip.is_loopback() && !remuda_decide::facts::is_reachable6(&ip) {
        bail!("other hosts cannot reach {ip}: give a global or unique local IPv6 address with --advertise");
    }
    if listen.is_ipv4() {
        let any = listen::socket::any(listen.port());
        bail!("--listen {listen} does not include the advertised address {ip}: use --listen '{any}'");
    }
    Ok(())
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
    listen::socket::bind(listen).await.map_err(|error| match error.kind() {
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

fn start_message(ready: &Ready, omits_token: bool) -> String {
    let until = remuda_api::moment::rfc3339_seconds(now_ms() + START_TOKEN_TTL.as_millis() as u64);
    let join = if ready.token.is_empty() || omits_token {
        "To add a host, run `remuda token create`. `remuda servers` shows the servers and their leader.".to_owned()
    } else {
        let command = join_command(&ready.token, &ready.address);
        format!(
            "To add a host, run this command on it as root (valid for {START_TOKEN_USES} hosts until {until}):\n{command}"
        )
    };
    let key_note = match ready.key_path.parent().filter(|_| !ready.key_path.exists()) {
        Some(dir) => format!("is missing: create a new one with {}", data_dir::command(dir, "recover admin-key")),
        None => "  (REMUDA_KEY_FILE)".to_owned(),
    };
    format!(
        "remuda server {} is listening on {} (API and agents: https://{})\n\
         CA certificate: {}   (REMUDA_CA)\n\
         admin key:      {} {key_note}\n\
         {join}",
        env!("CARGO_PKG_VERSION"),
        ready.listen,
        ready.address,
        ready.ca_path.display(),
        ready.key_path.display(),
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
