//! An etcd with one member on a loopback address.

use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use remuda_cluster::election::Election;
use remuda_cluster::etcd::{Etcd, Settings};
use remuda_cluster::key::ClusterKey;
use remuda_cluster::replica::Replica;
use remuda_cluster::term::Term;
use tempfile::TempDir;

use crate::common::LIMIT;

pub struct LocalEtcd {
    pub url: String,
    peer_url: String,
    dir: TempDir,
    process: Option<Child>,
}

/// An address that no other test uses, so that a port stays free while its owner restarts.
pub fn own_ip() -> Ipv4Addr {
    static NEXT: AtomicU8 = AtomicU8::new(1);
    let [.., high, low] = std::process::id().to_be_bytes();
    Ipv4Addr::new(127, 2 + NEXT.fetch_add(1, Ordering::Relaxed) % 70, high, low)
}

impl LocalEtcd {
    /// Reports the test as skipped if etcd is not installed.
    pub fn start() -> Option<LocalEtcd> {
        if Command::new("etcd").arg("--version").output().is_err() {
            remuda_lab::skip("etcd is not installed");
            return None;
        }
        let ip = own_ip();
        let sockets = [(); 2].map(|()| TcpListener::bind((ip, 0)).unwrap());
        let [url, peer_url] = sockets.map(|socket| format!("http://{}", socket.local_addr().unwrap()));
        let mut etcd = LocalEtcd { url, peer_url, dir: tempfile::tempdir().unwrap(), process: None };
        etcd.run();
        Some(etcd)
    }

    /// Starts etcd, and waits until it accepts connections.
    pub fn run(&mut self) {
        let mut command = Command::new("etcd");
        command.arg("--data-dir").arg(self.dir.path().join("data"));
        command.args(["--listen-client-urls", &self.url, "--advertise-client-urls", &self.url]);
        command.args(["--listen-peer-urls", &self.peer_url, "--initial-advertise-peer-urls", &self.peer_url]);
        command.args(["--initial-cluster", &format!("default={}", self.peer_url)]);
        command.args(["--heartbeat-interval", "20", "--election-timeout", "100"]);
        let log = std::fs::File::create(self.dir.path().join("log")).unwrap();
        self.process = Some(command.stdout(Stdio::null()).stderr(log).spawn().unwrap());
        let address = self.url.trim_start_matches("http://");
        remuda_lab::wait_until("etcd listens", LIMIT, || TcpStream::connect(address).is_ok()).unwrap();
    }

    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    /// All keys and values.
    pub async fn dump(&self) -> Vec<(String, Vec<u8>)> {
        let client = etcd_client::Client::connect([&self.url], None).await.unwrap();
        let mut client = client.kv_client().max_decoding_message_size(usize::MAX);
        let all = client.get("/", Some(etcd_client::GetOptions::new().with_prefix())).await.unwrap();
        all.kvs().iter().map(|pair| (pair.key_str().unwrap().to_owned(), pair.value().to_vec())).collect()
    }
}

impl Drop for LocalEtcd {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
            log.lines().rev().take(15).for_each(|line| eprintln!("etcd: {line}"));
        }
    }
}

/// A server at `address` of the fleet whose key is in `dir`. It starts with an empty replica.
pub async fn election(url: &str, dir: &Path, address: &str) -> Election {
    let etcd = Etcd::connect(Settings { endpoints: vec![url.to_owned()], tls: None }).await.unwrap();
    let key = ClusterKey::load(dir).unwrap().unwrap();
    Election::new(Replica::open(etcd, key, dir), address.to_owned())
}

/// Creates the fleet of `dir`, or takes it over as a restarted leader does.
pub async fn lead(url: &str, dir: &Path) -> Arc<Term> {
    let is_new = ClusterKey::load(dir).unwrap().is_none();
    if is_new {
        ClusterKey::generate().save(dir).unwrap();
    }
    let election = election(url, dir, "first:1").await;
    if is_new { election.create().await.unwrap() } else { elected(&election).await }
}

pub async fn elected(election: &Election) -> Arc<Term> {
    tokio::time::timeout(LIMIT, election.campaign()).await.unwrap_or_else(|_| panic!("{:?}", election.error()))
}
