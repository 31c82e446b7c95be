//! `cargo xtask lab`: a fleet of network namespaces, by hand.

pub mod kubernetes;

use crate::{cargo, setup};
use anyhow::{Context, Result, bail};
use clap::{Subcommand, ValueEnum};
use remuda_lab::{Families, HollowFleet, Lab, Options, Source, State, Xdp, netns, process, residue};
use std::time::{Duration, Instant};

/// Hosts as network namespaces on this machine, running the real binaries.
#[derive(clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "Examples:
  cargo xtask lab up --hosts 3
  . target/lab/env && target/debug/remuda hosts
  cargo xtask lab exec client -- ping -c1 192.168.77.11
  cargo xtask lab cut h2
  cargo xtask lab heal h2
  cargo xtask lab restart h3
  cargo xtask lab up --servers 3
  cargo xtask lab stop server2
  cargo xtask lab up --runtime docker
  cargo xtask lab up --xdp native
  cargo xtask lab up --families dual,ipv4,ipv6
  cargo xtask lab load-image rawmind/hms --port 8080
  cargo xtask lab exec h1 -- docker ps
  cargo xtask lab up --kubernetes
  cargo xtask lab reload
  cargo xtask lab down";

#[derive(Subcommand)]
enum Command {
    /// Make the lab; returns when every host is ready
    Up(Up),
    /// End it and remove everything of it, also what an interrupted one left
    Down {
        /// Another lab, such as that of an interrupted benchmark; target/lab lists them
        #[arg(default_value = NAME)]
        name: String,
    },
    /// What runs
    Status {
        /// Print lab.json
        #[arg(long)]
        json: bool,
    },
    /// End `server` or a host's agent, as an init system would; containers go on
    Stop { who: String },
    /// Start it again
    Start { who: String },
    /// Stop, then start
    Restart { who: String },
    /// Pull a host's cable
    Cut { host: String },
    /// Plug it in again
    Heal { host: String },
    /// Give every host's engine an image of this name: the project's own `whoami`, as nothing can be pulled here
    LoadImage {
        /// `repository[:tag]`
        name: String,
        /// Where it answers
        #[arg(long, default_value_t = 80)]
        port: u16,
    },
    /// Upgrade the DaemonSet of a Kubernetes lab
    Reload {
        /// The `remuda` to run; default: a new build
        binary: Option<std::path::PathBuf>,
    },
    /// Run a command on a host, or on `client`
    Exec {
        host: String,
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
}

#[derive(clap::Args)]
struct Up {
    /// 1 to 50, named h1, h2, …; hollow ones up to 2000, named p1-1, p1-2, …
    #[arg(long, default_value_t = 3, default_value_if("kubernetes", "true", "2"))]
    hosts: usize,
    /// Number of servers, on the first hosts: `server`, `server2`, …
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=7))]
    servers: u8,
    /// What runs containers
    #[arg(long, value_enum, default_value_t = Runtime::Process)]
    runtime: Runtime,
    /// Where published ports are met on the uplinks; with `native` or `generic` the cables are slower, as wires are
    #[arg(long, value_enum, default_value_t = XdpMode::Auto)]
    xdp: XdpMode,
    /// Between hosts
    #[arg(long, value_enum, default_value_t = Encryption::None)]
    encryption: Encryption,
    /// The address families of the hosts in order, such as `dual,ipv4,ipv6`; the last one repeats
    #[arg(long, value_enum, value_delimiter = ',', conflicts_with = "kubernetes")]
    families: Vec<Family>,
    /// Where assignments come from; default: a server, if this tree has one
    #[arg(long, value_enum)]
    source: Option<From>,
    /// Start a Kubernetes cluster with the nodes n1, n2, … and install the Helm chart
    #[arg(long, conflicts_with_all = ["servers", "runtime", "xdp", "source", "json"])]
    kubernetes: bool,
    /// Take target/debug/remuda as it is
    #[arg(long)]
    no_build: bool,
    /// Print lab.json
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Runtime {
    Process,
    Docker,
    Hollow,
}

#[derive(Clone, Copy, ValueEnum)]
enum XdpMode {
    Native,
    Generic,
    Auto,
    Off,
}

#[derive(Clone, Copy, ValueEnum)]
enum Encryption {
    None,
    Wireguard,
}

#[derive(Clone, Copy, ValueEnum)]
enum Family {
    Ipv4,
    Ipv6,
    Dual,
}

#[derive(Clone, Copy, ValueEnum)]
enum From {
    Server,
    File,
}

/// The lab people play with; tests give theirs other names.
pub const NAME: &str = "default";

pub fn run(args: Args) -> Result<()> {
    if let Some(cluster) = kubernetes::open() {
        match &args.command {
            Command::Down { name } if name == NAME => cluster.down()?,
            Command::Status { json } => return kubernetes::status(&cluster, *json),
            Command::Exec { host, command } => return kubernetes::exec(&cluster, host, command),
            Command::Down { .. } | Command::Reload { .. } => {}
            _ => bail!("a Kubernetes lab is up; it supports `status`, `exec`, `reload` and `down`"),
        }
    }
    match args.command {
        Command::Up(args) if args.kubernetes => {
            if Lab::open(NAME).is_ok() {
                bail!("a lab is already up; run `cargo xtask lab down` first");
            }
            kubernetes::up(args.hosts, matches!(args.encryption, Encryption::Wireguard), args.no_build)
        }
        Command::Reload { binary } => kubernetes::reload(binary),
        Command::Up(args) => up(&args),
        Command::Down { name } => down(&name),
        Command::Status { json } => status(json),
        Command::Stop { who } => Lab::open(NAME)?.stop(&who),
        Command::Start { who } => Lab::open(NAME)?.start(&who),
        Command::Restart { who } => restart(&who),
        Command::Cut { host } => Lab::open(NAME)?.cut(&host),
        Command::Heal { host } => Lab::open(NAME)?.heal(&host),
        Command::LoadImage { name, port } => load_image(&name, port),
        Command::Exec { host, command } => exec(&host, &command),
    }
}

fn up(args: &Up) -> Result<()> {
    if args.servers > 1 {
        setup::etcd()?;
    }
    match args.runtime {
        Runtime::Process => {}
        Runtime::Docker => setup::engine()?,
        Runtime::Hollow => return up_hollow(args),
    }
    if let Encryption::Wireguard = args.encryption {
        if matches!(args.source, Some(From::File)) {
            bail!("`--encryption wireguard` needs a server, which distributes the keys: omit `--source file`");
        }
        crate::apt::install(&[crate::apt::Package::new("wireguard-go", "wireguard-go", "an encrypted lab")])?;
    }
    setup::lab()?;
    if !args.no_build {
        cargo::build_remuda()?;
    }
    let started = Instant::now();
    let xdp = match args.xdp {
        XdpMode::Native => Xdp::Native,
        XdpMode::Generic => Xdp::Generic,
        XdpMode::Auto => Xdp::Auto,
        XdpMode::Off => Xdp::Off,
    };
    let mut options = Options::new(NAME, args.hosts).with_xdp(xdp).with_servers(args.servers.into());
    let families = args.families.iter().chain(args.families.last().into_iter().cycle());
    options.families.extend(families.take(args.hosts.max(args.families.len())).map(|family| match family {
        Family::Ipv4 => Families::Ipv4,
        Family::Ipv6 => Families::Ipv6,
        Family::Dual => Families::Dual,
    }));
    match args.source {
        Some(From::File) => options.source = Source::File,
        Some(From::Server) => options.source = Source::Server,
        None => {}
    }
    if let Runtime::Docker = args.runtime {
        options = options.with_docker();
    }
    if let Encryption::Wireguard = args.encryption {
        options.server_args.extend(["--encryption".into(), "wireguard".into()]);
    }
    let lab = Lab::up(&options)?.keep();
    if args.json {
        println!("{}", serde_json::to_string_pretty(&lab.state)?);
    } else {
        println!("{} hosts ready in {:.1} s", lab.state.hosts.len(), started.elapsed().as_secs_f32());
        how_to_play(&lab.state);
    }
    Ok(())
}

/// Hosts without namespaces, whose containers run nothing: there is nothing to exec on, to cut or to show.
fn up_hollow(args: &Up) -> Result<()> {
    if !args.families.is_empty() {
        bail!("hollow hosts have only IPv4: omit --families");
    }
    if args.json {
        bail!("a hollow lab has no lab.json: its hosts are one process; `target/lab/env` leads to its server");
    }
    if !args.no_build {
        cargo::build_remuda()?;
    }
    let count = u16::try_from(args.hosts).context("--hosts is 1 to 2000 with --runtime hollow")?;
    let started = Instant::now();
    let fleet = HollowFleet::up_with_servers(NAME, &[count], args.servers.into())?;
    fleet.wait_in_sync(args.hosts, 0, HOLLOW_LIMIT)?;
    fleet.keep(&cargo::at("target/lab/env"))?;
    println!("{count} hollow hosts ready in {:.1} s", started.elapsed().as_secs_f32());
    println!("  . target/lab/env                    then plain `target/debug/remuda …` talks to this lab");
    println!("  cargo xtask lab down                end it");
    Ok(())
}

/// For 2,000 hosts to join.
const HOLLOW_LIMIT: Duration = Duration::from_secs(300);

/// What one can type next.
pub fn how_to_play(state: &State) {
    if state.api.is_some() {
        println!("  . target/lab/env                    then plain `target/debug/remuda …` talks to this lab");
    } else {
        println!("  target/lab/default/h1/assignment.json   what h1 is told; edit it, the agent applies it");
    }
    println!("  cargo xtask lab exec h1 -- CMD      run something on a host, or on `client` ({})", state.client.ip);
    if state.hosts.iter().any(|host| host.docker.is_some()) {
        println!("  cargo xtask lab load-image NAME --port N   a stand-in for an image: nothing can be pulled here");
        println!("  cargo xtask lab exec h1 -- docker ps       what its engine runs");
    }
    println!("  cargo xtask lab status              what runs");
    println!("  cargo xtask lab down                end it");
}

fn down(name: &str) -> Result<()> {
    Lab::down(name)?;
    let left = residue(name);
    if !left.is_empty() {
        bail!("still there:\n  {}", left.join("\n  "));
    }
    println!("nothing of the lab is left");
    Ok(())
}

fn status(json: bool) -> Result<()> {
    let lab = Lab::open(NAME)?;
    if json {
        println!("{}", serde_json::to_string_pretty(&lab.state)?);
        return Ok(());
    }
    println!("api     {}", lab.state.api.as_deref().unwrap_or("none: hosts read their assignments from files"));
    println!("client  {} in {}", lab.state.client.ip, lab.state.client.netns);
    println!(
        "{:<6} {:>4} {:<15} {:<14} {:>7} {:>8}  {:<6} log",
        "host", "node", "underlay", "namespace", "pid", "memory", "agent"
    );
    for host in &lab.state.hosts {
        let state = if process::is_alive(host.agent_pid) { "runs" } else { "ended" };
        let megabytes = process::rss_bytes(host.agent_pid) as f64 / 1e6;
        let log = lab.dir().join(&host.name).join("remuda.log");
        let (name, node, ip, netns, pid) = (&host.name, host.node_id, &host.underlay_ip, &host.netns, host.agent_pid);
        println!("{name:<6} {node:>4} {ip:<15} {netns:<14} {pid:>7} {megabytes:>5.1} MB  {state:<6} {}", log.display());
    }
    Ok(())
}

fn restart(who: &str) -> Result<()> {
    let mut lab = Lab::open(NAME)?;
    lab.stop(who)?;
    lab.start(who)
}

fn load_image(name: &str, port: u16) -> Result<()> {
    let lab = Lab::open(NAME)?;
    cargo::build_whoami()?;
    lab.load_image(name, port)?;
    println!("{name} is whoami on port {port} in the engines of {}", lab.host_names().join(", "));
    Ok(())
}

/// Hands over our terminal, and the command's exit code.
fn exec(host: &str, argv: &[String]) -> Result<()> {
    let lab = Lab::open(NAME)?;
    let (program, args) = argv.split_first().context("no command given")?;
    let mut command = netns::command(&lab.netns(host)?, program)?;
    command.env("PATH", with_our_programs()?);
    if let Ok(engine) = lab.engine(host) {
        command.env("DOCKER_HOST", engine.url());
    }
    let status =
        command.args(args).envs(lab.state.env()).status().with_context(|| format!("cannot start {program}"))?;
    std::process::exit(status.code().unwrap_or(1))
}

/// PATH with target/debug in front, so that `remuda` and `shop` are found on a host as well.
fn with_our_programs() -> Result<std::ffi::OsString> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    Ok(std::env::join_paths(std::iter::once(remuda_lab::built("")).chain(std::env::split_paths(&path)))?)
}
