//! The settings of a lab.

use std::path::PathBuf;

use crate::built;
use crate::xdp::Xdp;

/// How a lab is made.
#[derive(Clone, Debug)]
pub struct Options {
    /// `default` is the one of `cargo xtask lab`; others run beside it. At most 20 of a-z, 0-9 and `-`.
    pub name: String,
    /// 1 to 50, named h1, h2, …
    pub hosts: usize,
    /// The first so many hosts run a server. More than one need etcd.
    pub servers: usize,
    pub source: Source,
    pub runtime: Runtime,
    pub xdp: Xdp,
    /// The binary to start.
    pub remuda: PathBuf,
    /// Added to every agent's (and the server's) command line.
    pub extra_args: Vec<String>,
    /// Added to the server's command line alone.
    pub server_args: Vec<String>,
    /// Gives each host's directory a file system of this size, in memory.
    pub disk_bytes: Option<u64>,
    /// The addresses of the first hosts. The remaining hosts have only IPv4.
    pub families: Vec<Families>,
    /// Agents size their BPF maps as on a real host. Otherwise the sizes are fixed, so that 50 hosts fit one kernel.
    pub has_default_maps: bool,
}

/// The address families of a host's uplink.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Families {
    #[default]
    Ipv4,
    Ipv6,
    Dual,
}

/// Where agents get their assignments from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A file per host, written by the lab ([`Lab::assign`]).
    File,
    /// `remuda server` on h1.
    Server,
}

/// What runs containers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Runtime {
    /// The agents themselves; they are told of no engine, also where this machine has one.
    #[default]
    Process,
    /// A dockerd on every host ([`Engine`]), for services that want one.
    Docker,
}

impl Options {
    /// `hosts` hosts from the built `remuda`, with a server.
    pub fn new(name: &str, hosts: usize) -> Self {
        Self {
            name: name.to_owned(),
            hosts,
            servers: 1,
            source: Source::Server,
            runtime: Runtime::default(),
            xdp: Xdp::default(),
            remuda: built("remuda"),
            extra_args: Vec::new(),
            server_args: Vec::new(),
            disk_bytes: None,
            families: Vec::new(),
            has_default_maps: false,
        }
    }

    /// The same with assignments from files.
    pub fn from_files(self) -> Self {
        Self { source: Source::File, ..self }
    }

    /// The same with a server on each of the first `servers` hosts.
    pub fn with_servers(self, servers: usize) -> Self {
        Self { servers, ..self }
    }

    /// The same with these address families on the first hosts.
    pub fn with_families(self, families: &[Families]) -> Self {
        Self { families: families.to_vec(), ..self }
    }

    /// The same with XDP in this mode.
    pub fn with_xdp(self, xdp: Xdp) -> Self {
        Self { xdp, ..self }
    }

    /// The same with a container engine on every host.
    pub fn with_docker(self) -> Self {
        Self { runtime: Runtime::Docker, ..self }
    }
}
