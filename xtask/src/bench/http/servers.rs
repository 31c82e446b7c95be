//! The proxies and their backend, in a network namespace of their own.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sched::{CpuSet, sched_setaffinity};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::Pid;
use remuda_lab::{conda, netns, wait_for};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use serde_json::{Value, json};

use super::relay;
use crate::bench::listening::wait_listening;
use crate::cargo;

pub const HOST: &str = "site-0.test";
/// The load generator and the backend share one core. The proxy that is measured has the other.
pub const LOAD_CORE: &str = "0";
const PROXY_CORE: &str = "1";
const BODY_BYTES: usize = 1024;
const LARGE_BODY_BYTES: usize = 1_000_000;
pub const WEBSOCKET_PORT: u16 = 9002;
const RELAY_PORT: u16 = 8040;
/// Enough for both ends of every idle WebSocket.
const DESCRIPTORS: u64 = 32_768;

/// The namespace and a directory for configuration files and logs.
pub struct Site {
    netns: String,
    directory: PathBuf,
}

/// A process that serves HTTP on `port`, and HTTPS on the next port.
pub struct Server {
    pub name: &'static str,
    port: u16,
    runner: Runner,
}

enum Runner {
    Child(Child),
    /// A thread of this process, which is otherwise idle during a round. It ends when the flag is set.
    Thread(Arc<AtomicBool>),
}

/// The control socket of our proxy.
pub struct Control(BufReader<UnixStream>);

impl Site {
    pub fn create(name: &str) -> Result<Site> {
        let (_, descriptors) = getrlimit(Resource::RLIMIT_NOFILE)?;
        let set = |limit| setrlimit(Resource::RLIMIT_NOFILE, limit, limit);
        set(descriptors.max(DESCRIPTORS)).or_else(|_| set(descriptors))?;
        let site = Site {
            netns: format!("rmbench{}-{name}", std::process::id()),
            directory: cargo::at("target/bench").join(name),
        };
        fs::create_dir_all(&site.directory)?;
        netns::add(&site.netns)?;
        let request =
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem -subj";
        let mut openssl = Command::new("openssl");
        openssl.current_dir(&site.directory).args(request.split(' ')).arg(format!("/CN={HOST}"));
        openssl.args(["-addext", &format!("subjectAltName=DNS:{HOST}"), "-addext", "basicConstraints=CA:FALSE"]);
        cargo::output(&mut openssl)?;
        site.write("both.pem", &(site.read("cert.pem")? + &site.read("key.pem")?))?;
        Ok(site)
    }

    pub fn write(&self, name: &str, text: &str) -> Result<PathBuf> {
        let path = self.directory.join(name);
        fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
        Ok(path)
    }

    fn read(&self, name: &str) -> Result<String> {
        fs::read_to_string(self.directory.join(name)).with_context(|| format!("reading {name}"))
    }

    pub fn pinned(&self, core: &str, program: &str) -> Result<Command> {
        let mut command = netns::command(&self.netns, "taskset")?;
        command.current_dir(&self.directory).args(["-c", core, program]);
        Ok(command)
    }

    /// Runs `work` on a thread in the namespace.
    pub fn on_core<T: Send>(&self, core: &str, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        netns::inside(&self.netns, || pin_thread(core).and_then(|()| work()))?
    }

    /// Trusts the proxies' certificate, and resumes no session. It offers one key exchange, so that all do the same work.
    pub fn client_tls(&self) -> Result<Arc<ClientConfig>> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.directory.join("cert.pem"))?)?;
        let mut provider = remuda_tls::provider();
        provider.kx_groups.retain(|group| group.name() == rustls::NamedGroup::X25519);
        let builder = ClientConfig::builder_with_provider(provider.into());
        let mut config =
            builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
        config.resumption = rustls::client::Resumption::disabled();
        Ok(Arc::new(config))
    }

    pub fn relay(&self) -> Result<Server> {
        let chain = vec![CertificateDer::from_pem_file(self.directory.join("cert.pem"))?];
        let key = PrivateKeyDer::from_pem_file(self.directory.join("key.pem"))?;
        let builder = ServerConfig::builder_with_provider(remuda_tls::provider().into());
        let tls = builder.with_safe_default_protocol_versions()?.with_no_client_auth().with_single_cert(chain, key)?;
        let bind = |port| self.on_core(PROXY_CORE, || Ok(TcpListener::bind(("127.0.0.1", port))?));
        let (listeners, stop) = ([bind(RELAY_PORT)?, bind(RELAY_PORT + 1)?], Arc::new(AtomicBool::new(false)));
        let runner = Runner::Thread(stop.clone());
        // The new thread inherits the namespace and the core.
        self.on_core(PROXY_CORE, || {
            std::thread::spawn(move || {
                relay::run(&listeners, &Arc::new(tls), 9000, &stop).unwrap_or_else(|error| println!("relay: {error}"));
            });
            Ok(Server { name: "minimal relay", port: RELAY_PORT, runner })
        })
    }

    fn spawn(&self, name: &'static str, port: u16, command: &mut Command) -> Result<Server> {
        let log = File::create(self.directory.join(format!("{name}.log")))?;
        let child = command.stdout(log.try_clone()?).stderr(log).spawn().with_context(|| format!("starting {name}"))?;
        Ok(Server { name, port, runner: Runner::Child(child) })
    }

    fn start(&self, name: &'static str, port: u16, core: &str, program: &str, arguments: &str) -> Result<Server> {
        let server = self.spawn(name, port, self.pinned(core, program)?.args(arguments.split(' ')))?;
        wait_listening(&self.netns, &(port + 1).to_string())
            .with_context(|| format!("see {name}.log in {}", self.directory.display()))?;
        Ok(server)
    }

    /// One nginx, which is two backends.
    pub fn backend(&self) -> Result<Server> {
        self.write("backend.conf", &include_str!("backend.conf").replace("BODY", &"x".repeat(BODY_BYTES)))?;
        self.write("large", &"x".repeat(LARGE_BODY_BYTES))?;
        self.start("backend", 9000, LOAD_CORE, "nginx", "-e stderr -p . -c backend.conf")
    }

    pub fn peers(&self) -> Result<Vec<Server>> {
        self.write("nginx.conf", include_str!("nginx.conf"))?;
        self.write("haproxy.cfg", include_str!("haproxy.cfg"))?;
        let mut peers = vec![
            self.start("nginx", 8010, PROXY_CORE, "nginx", "-e stderr -p . -c nginx.conf")?,
            self.start("HAProxy", 8020, PROXY_CORE, "haproxy", "-db -f haproxy.cfg")?,
        ];
        let Some(program) = conda::PEERS.find("traefik") else {
            println!("traefik is not installed, so it is left out");
            return Ok(peers);
        };
        self.write("traefik.yml", include_str!("traefik.yml"))?;
        self.write("traefik-routes.yml", include_str!("traefik-routes.yml"))?;
        let traefik =
            self.start("Traefik", 8030, PROXY_CORE, &program.to_string_lossy(), "--configFile=traefik.yml")?;
        wait_for("Traefik has its routes", Duration::from_secs(20), || {
            Ok(self.status_line(&traefik, HOST)?.contains(" 200 ").then_some(()))
        })?;
        peers.push(traefik);
        Ok(peers)
    }

    /// Our proxy with `routes` routes, each with an upstream of its own.
    pub fn remuda(&self, program: &Path, routes: usize) -> Result<(Server, Control)> {
        let server = self.spawn("remuda", 8000, self.pinned(PROXY_CORE, &program.to_string_lossy())?.arg("proxy"))?;
        let address = SocketAddr::from_abstract_name("remuda-proxy")?;
        let stream = wait_for("the proxy opens its control socket", Duration::from_secs(10), || {
            netns::inside(&self.netns, || UnixStream::connect_addr(&address).ok())
        })?;
        let backends = [9000, 9001].map(|port| json!({ "address": format!("127.0.0.1:{port}"), "weight": 1 }));
        let certificate =
            json!({ "chain_pem": self.read("cert.pem")?, "key_pem": self.read("key.pem")?, "is_default": true });
        let mut update = json!({ "is_complete": true, "certificates": { "default": certificate } });
        for number in (0..routes).map(|number| number.to_string()) {
            let name = format!("stack-{number}/web");
            update["routes"][&name] = route(&name, &format!("site-{number}.test"), &number);
            update["upstreams"][&number] = json!({ "backends": backends });
        }
        let mut control = Control(BufReader::new(stream));
        control.update(update)?;
        Ok((server, control))
    }

    pub fn status_line(&self, server: &Server, host: &str) -> Result<String> {
        let port = server.port;
        let mut stream = netns::inside(&self.netns, || TcpStream::connect(("127.0.0.1", port)))??;
        stream.write_all(format!("GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").as_bytes())?;
        Ok(BufReader::new(stream).lines().next().context("no response")??)
    }
}

fn pin_thread(core: &str) -> Result<()> {
    let mut cores = CpuSet::new();
    cores.set(core.parse()?)?;
    Ok(sched_setaffinity(Pid::from_raw(0), &cores)?)
}

pub fn route(name: &str, host: &str, upstream: &str) -> Value {
    let entry_points = json!([{ "port": 80, "protocol": "http" }, { "port": 443, "protocol": "https" }]);
    json!({ "name": name, "entry_points": entry_points, "rule": { "host": host }, "upstream": upstream })
}

impl Control {
    fn call(&mut self, request: &Value) -> Result<Value> {
        self.0.get_mut().write_all(format!("{request}\n").as_bytes())?;
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        serde_json::from_str::<Result<Value, String>>(&line)?.map_err(anyhow::Error::msg)
    }

    pub fn update(&mut self, mut update: Value) -> Result<()> {
        update["settings"]["listeners"] = json!({ "80": "127.0.0.1:8000", "443": "127.0.0.1:8001" });
        let reply = self.call(&json!({ "update": update }))?;
        ensure!(reply["problems"] == json!([]), "the proxy rejected its configuration: {reply}");
        Ok(())
    }

    /// Successful requests for [`HOST`].
    pub fn requests(&mut self) -> Result<u64> {
        Ok(self.call(&json!("stats"))?["routes"]["stack-0/web"]["requests"][2].as_u64().unwrap_or(0))
    }
}

impl Server {
    pub fn pid(&self) -> u32 {
        match &self.runner {
            Runner::Child(child) => child.id(),
            Runner::Thread(_) => std::process::id(),
        }
    }

    pub fn port(&self, scheme: &str) -> u16 {
        self.port + u16::from(scheme == "https")
    }

    pub fn url(&self, scheme: &str) -> String {
        format!("{scheme}://127.0.0.1:{}/", self.port(scheme))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        match &mut self.runner {
            Runner::Child(child) => drop(child.kill().and_then(|()| child.wait())),
            Runner::Thread(stop) => stop.store(true, Relaxed),
        }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let _ = netns::delete(&self.netns);
    }
}
