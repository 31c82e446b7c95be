//! What a bare Debian 12 lacks for lab, demo, tests and benches: installed once, each with its reason.

use crate::apt::{self, Package};
use crate::{cargo, node};
use anyhow::{Context, Result, bail};
use nix::mount::{MsFlags, mount};
use remuda_lab::{conda, debian};
use std::fs;
use std::path::Path;
use std::process::Command;

/// Hosts as namespaces: root, iproute2, nftables, bpffs.
pub fn lab() -> Result<()> {
    must_be_root()?;
    apt::install(&lab_packages())?;
    mount_bpffs()
}

/// The store of a lab with several servers.
pub fn etcd() -> Result<()> {
    apt::install(&[Package::new("etcd-server", "etcd", "a lab with several servers")])
}

/// The lab, and the real software of the example stack.
pub fn demo() -> Result<()> {
    lab()?;
    // The demo works without the web UI.
    if let Err(error) = node::install() {
        eprintln!("warning: {error:#}");
    }
    apt::install(&demo_packages())
}

/// The lab, and an engine for its hosts.
pub fn engine() -> Result<()> {
    lab()?;
    apt::install(&engine_packages())
}

/// The demo's software, and what the namespace tests look with.
pub fn tests() -> Result<()> {
    demo()?;
    apt::install(&test_packages())?;
    apt::install(&engine_packages())
}

/// The servers that unit tests start on loopback.
pub fn unit() -> Result<()> {
    apt::install(&[
        Package::new("etcd-server", "etcd", "tests with several servers"),
        Package::new("pebble", "pebble", "certificate tests: an ACME server"),
        Package::new("lego", "lego", "certificate tests: the DNS-01 client"),
        Package::new("docker.io", "dockerd", "Docker API tests: the docker CLI"),
        Package::new("git", "git", "catalog tests"),
        Package::new("restic", "restic", "tests of the server's backups"),
        Package::new("tzdata", "/usr/share/zoneinfo/Europe/Berlin", "schedule tests"),
        Package::new("prometheus", "promtool", "checking the example alerts"),
        Package::new("slapd", "slapd", "login tests: an LDAP server"),
        Package::new("samba", "samba", "login tests: an Active Directory domain controller"),
        Package::new("samba-ad-provision", "/usr/share/samba/setup", "login tests: the domain's schema"),
        Package::new("samba-dsdb-modules", "/usr/share/doc/samba-dsdb-modules", "login tests: the domain's database"),
        Package::new("samba-vfs-modules", "/usr/share/doc/samba-vfs-modules", "login tests: creating the domain"),
        Package::new("dnsutils", "dig", "DNS tests"),
        Package::new("mandoc", "mandoc", "checking the manual pages"),
    ])?;
    conda::PEERS.install()?;
    node::install()?;
    oidc_provider()
}

/// Installs Node.js, and the locked packages of the web UI, which its checks and the browser tests need.
pub fn web_ui_tools() -> Result<()> {
    node::install()?;
    let installed = cargo::at("ui/node_modules/.installed-lock.json");
    let lock = fs::read(cargo::at("ui/package-lock.json"))?;
    if fs::read(&installed).is_ok_and(|installed| installed == lock) {
        return Ok(());
    }
    println!("installing ui/node_modules: needed for the web UI's checks and browser tests");
    let mut npm = Command::new("npm");
    npm.args(["ci", "--ignore-scripts", "--include=dev", "--prefer-offline"]).current_dir(cargo::at("ui"));
    cargo::run(&mut npm, "npm could not install the web UI's packages")?;
    Ok(fs::write(installed, lock)?)
}

/// Installs the locked version of npm's `oidc-provider` outside the checkout, where the login tests look for it.
fn oidc_provider() -> Result<()> {
    let source = cargo::at("orchestrator/tests/server/login_tests/oidc-provider");
    let directory = Path::new("/usr/local/lib/remuda/oidc-provider");
    let (lock, installed) = (fs::read(source.join("package-lock.json"))?, directory.join("installed-lock.json"));
    if fs::read(&installed).is_ok_and(|installed| installed == lock) {
        return Ok(());
    }
    println!("installing oidc-provider in {}: needed for login tests", directory.display());
    fs::create_dir_all(directory).with_context(|| format!("creating {}; run this as root", directory.display()))?;
    for name in ["package.json", "package-lock.json"] {
        fs::copy(source.join(name), directory.join(name))?;
    }
    let mut npm = Command::new("npm");
    npm.args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"]).current_dir(directory);
    cargo::run(&mut npm, "npm could not install oidc-provider")?;
    Ok(fs::write(installed, lock)?)
}

/// What the test build needs: clippy and rustfmt, and a C++ compiler for the fuzz targets.
pub fn lint() -> Result<()> {
    if ["clippy-driver", "rustfmt"].iter().any(|tool| cargo::output(Command::new(tool).arg("--version")).is_err()) {
        let mut add = Command::new("rustup");
        cargo::run(add.args(["component", "add", "clippy", "rustfmt"]), "clippy and rustfmt could not be installed")?;
    }
    apt::install(&[Package::new("g++", "c++", "the fuzz targets: libFuzzer is C++")])
}

/// The Debian trees that the package tests boot and make images from. Their sandboxes have no network.
pub fn package_tests() -> Result<()> {
    debian_trees()?;
    [debian::HOST, debian::APPLICATIONS].iter().try_for_each(|tree| tree.cached().map(drop))
}

/// The programs that boot a Debian 13 guest. Returns its tree.
pub fn debian_guest() -> Result<std::path::PathBuf> {
    apt::install(&vm_packages())?;
    apt::install(&[
        Package::new("openssh-client", "ssh", "running commands in a Debian guest"),
        Package::new("e2fsprogs", "mke2fs", "the disk of a Debian guest"),
    ])?;
    chaos()?;
    debian::GUEST.cached_from("trixie")
}

/// The Debian trees that the images of WordPress, MariaDB, PostgreSQL and etcd are made from, and what their backups need.
pub fn application_tests() -> Result<()> {
    apt::install(&[Package::new("xfsprogs", "mkfs.xfs", "volume tests: a file system with reflinks")])?;
    apt::install(&[Package::new("ansible", "/usr/share/doc/ansible", "Docker API tests: a playbook")])?;
    conda::S3_SERVER.install()?;
    debian_trees()?;
    [debian::WORDPRESS, debian::MARIADB, debian::POSTGRES, debian::ETCD]
        .iter()
        .try_for_each(|tree| tree.cached().map(drop))
}

/// The image of the database in the chaos test.
pub fn chaos() -> Result<()> {
    debian_trees()?;
    debian::POSTGRES.cached().map(drop)
}

/// The program that makes Debian root file systems.
pub fn debian_trees() -> Result<()> {
    apt::install(&[Package::new("mmdebstrap", "mmdebstrap", "root file systems of images and test hosts")])
}

/// What boots another kernel: its emulator, and what unpacks and describes kernels.
pub fn vm() -> Result<()> {
    tests()?;
    apt::install(&vm_packages())
}

/// The lab, and the peers and load generators of the benches.
pub fn bench() -> Result<()> {
    lab()?;
    apt::install(&bench_packages())
}

/// The lab's namespaces, for the target that runs in the kernel, and what libFuzzer is built with.
pub fn fuzz() -> Result<()> {
    lab()?;
    apt::install(&[Package::new("g++", "c++", "fuzzing: libFuzzer is C++")])
}

pub fn everything() -> Result<()> {
    vm()?;
    bench()
}

fn lab_packages() -> Vec<Package> {
    vec![
        Package::new("iproute2", "ip", "namespaces and links of the lab"),
        Package::new("nftables", "nft", "the agent's SNAT table"),
    ]
}

fn demo_packages() -> Vec<Package> {
    vec![
        Package::new("nginx-light", "nginx", "the example stack's web service"),
        Package::new("redis-server", "redis-server", "the example stack's store"),
        Package::new("curl", "curl", "fetching a page from the outside"),
    ]
}

fn engine_packages() -> Vec<Package> {
    vec![
        Package::new(
            "docker.io",
            "dockerd",
            "lab and tests with runtime docker: a dockerd per host, started by the lab",
        ),
        Package::new("rsync", "rsync", "moving and copying volumes"),
        Package::new("restic", "restic", "backing up volumes"),
    ]
}

fn test_packages() -> Vec<Package> {
    vec![
        Package::new("iputils-ping", "ping", "namespace tests"),
        Package::new("procps", "ps", "namespace tests"),
        Package::new("ethtool", "ethtool", "namespace tests"),
        Package::new("acl", "setfacl", "volume tests"),
        Package::new("attr", "setfattr", "volume tests"),
        Package::new("xfsprogs", "mkfs.xfs", "volume tests: a file system with reflinks"),
        Package::new("openssh-server", "sshd", "volume tests: an SFTP server"),
        Package::new("rclone", "rclone", "volume tests: an append-only REST server"),
        Package::new("hey", "hey", "DNS tests: Go's client"),
        Package::new("ldnsutils", "drill", "DNS tests: a client"),
        Package::new("haproxy", "haproxy", "DNS tests: a client"),
        Package::new("musl-tools", "musl-gcc", "DNS tests: a client, as images made from Alpine have it"),
        Package::new(
            "python3-pycares",
            "/usr/lib/python3/dist-packages/pycares",
            "DNS tests: c-ares, the client inside Envoy, curl and Node.js",
        ),
        Package::new("python3-dnspython", "/usr/lib/python3/dist-packages/dns", "DNS tests: a client"),
        Package::new("netcat-openbsd", "nc.openbsd", "namespace tests"),
        Package::new("busybox-static", "/usr/share/doc/busybox-static", "engine tests: what their images are made of"),
        Package::new("unbound", "unbound", "DNS tests: a resolver with a stub zone"),
        Package::new("wireguard-go", "wireguard-go", "encryption tests on a kernel without WireGuard"),
        Package::new("wireguard-tools", "wg", "encryption tests"),
        Package::new("openssl", "openssl", "certificate tests: a strict client"),
        Package::new("lego", "lego", "certificate tests: the DNS-01 client"),
        Package::new("knot", "knotd", "certificate tests: a DNS server with dynamic updates"),
        Package::new("tinyproxy-bin", "tinyproxy", "certificate tests: an HTTP proxy"),
        Package::new("prometheus", "prometheus", "Docker API tests: service discovery"),
        Package::new("python3-docker", "/usr/lib/python3/dist-packages/docker", "Docker API tests: the Python SDK"),
        Package::new("bird2", "bird", "floating address tests: announcing over BGP"),
        Package::new("fail2ban", "fail2ban-server", "block tests: the shipped action"),
        Package::new("chromium", "chromium", "web UI tests: the browser"),
        Package::new("systemd", "systemd-analyze", "checking the unit files"),
        Package::new("faketime", "faketime", "fault tests: another time of day for one process"),
    ]
}

fn vm_packages() -> Vec<Package> {
    vec![
        Package::new("qemu-system-x86", "qemu-system-x86_64", "tests on other kernels"),
        Package::new(
            "busybox-static",
            "/usr/share/doc/busybox-static",
            "tests on other kernels: what the guest starts",
        ),
        Package::new("kmod", "depmod", "tests on other kernels: which module needs which"),
    ]
}

fn bench_packages() -> Vec<Package> {
    vec![
        Package::new("iperf3", "iperf3", "bench overlay: streams"),
        Package::new("sockperf", "sockperf", "bench overlay: request and response"),
        Package::new("ethtool", "ethtool", "bench overlay: frames of one MTU on the link"),
        Package::new("iptables", "iptables", "bench vip, conn and updates: the peer, DNAT as kube-proxy writes it"),
        Package::new("etcd-server", "etcd", "bench scale: three servers"),
        Package::new("wireguard-go", "wireguard-go", "bench encryption"),
        Package::new("wireguard-tools", "wg", "bench encryption: configuring the peer"),
        Package::new("nginx-light", "nginx", "bench http: the backend and a peer"),
        Package::new("haproxy", "haproxy", "bench http and balance: a peer"),
        Package::new("wrk", "wrk", "bench http: the load generator"),
        Package::new("nghttp2-client", "h2load", "bench http: the load generator for HTTP/2"),
        Package::new("redis-server", "redis-server", "bench overlay: a workload"),
        Package::new("postgresql", "pgbench", "bench overlay: a workload"),
        Package::new("iputils-ping", "ping", "bench overlay: waiting for the native path"),
        Package::new("dnsperf", "dnsperf", "bench dns: many queries at a time"),
        Package::new("unbound", "unbound", "bench dns: a peer"),
        Package::new("dnsmasq-base", "dnsmasq", "bench dns: a peer"),
        Package::new("knot", "knotd", "bench dns: a peer"),
    ]
}

fn must_be_root() -> Result<()> {
    if !nix::unistd::geteuid().is_root() {
        bail!("this needs root: it makes network namespaces and loads kernel programs; run it with sudo");
    }
    Ok(())
}

const BPFFS: &str = "/sys/fs/bpf";

fn mount_bpffs() -> Result<()> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").context("reading /proc/self/mountinfo")?;
    if mounts.lines().any(|line| line.split(' ').nth(4) == Some(BPFFS) && line.contains(" - bpf ")) {
        return Ok(());
    }
    println!("mounting bpffs at {BPFFS}: maps and programs are pinned there");
    mount(Some("bpf"), BPFFS, Some("bpf"), MsFlags::empty(), None::<&str>)
        .with_context(|| format!("cannot mount bpffs at {BPFFS}; is this kernel built with BPF?"))
}
