//! A stateless web server on every node, and clients that never retry a request.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use remuda_lab::{extended, netns, wait_for};
use serde_json::{Value, json};

use super::cluster::{Cluster, LIMIT, service};

const PORT: u16 = 8080;
const TIMEOUT: Duration = Duration::from_secs(10);
/// Leaves the CPU to the fleet.
const PAUSE: Duration = Duration::from_millis(20);
/// The web server closes a connection after 60 seconds without a header line.
const IDLE_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Server {
    Swarm,
    Fleet,
}

/// It serves `/etc`, in which the name server shows who runs the container.
pub fn front() -> Value {
    let mut front = service("httpd -p 80 -h /etc");
    front["ports"] = json!([{"target": 80, "published": PORT, "mode": "host"}]);
    front["configs"] = json!([{"source": "motd", "target": "/etc/motd"}]);
    front["healthcheck"] = json!({"test": "wget -qO- 127.0.0.1/motd", "interval": "1s", "start_period": "60s"});
    front["deploy"]["mode"] = "global".into();
    front
}

/// Opens a connection and sends the start of a request.
fn open(address: SocketAddr) -> Result<TcpStream> {
    let mut connection =
        TcpStream::connect_timeout(&address, extended(TIMEOUT)).with_context(|| format!("connect to {address}"))?;
    connection.set_read_timeout(Some(extended(TIMEOUT)))?;
    connection.write_all(b"GET /resolv.conf HTTP/1.0\r\n")?;
    Ok(connection)
}

fn finish(mut connection: TcpStream) -> Result<Server> {
    let mut response = String::new();
    connection.write_all(b"\r\n")?;
    connection.read_to_string(&mut response).context("read the response")?;
    ensure!(response.contains("200 OK") && response.contains("nameserver"), "{response:?}");
    Ok(if response.contains("nameserver 127.0.0.11") { Server::Swarm } else { Server::Fleet })
}

/// Runs the command under requests to all hosts, of which none may fail. One connection to each host is opened before
/// the ports switch, and must still be served by the old side afterwards.
pub fn switch(cluster: &Cluster, args: &[&str], [old, new]: [Server; 2]) -> Result<()> {
    let (lab, is_over) = (&cluster.fleet.lab, AtomicBool::new(false));
    let addresses = lab.state.hosts.iter().map(|host| Ok(SocketAddr::new(host.underlay_ip.parse()?, PORT)));
    let (addresses, client) = (addresses.collect::<Result<Vec<_>>>()?, lab.netns("client")?);
    let open_all = || netns::inside(&client, || addresses.iter().copied().map(open).collect::<Result<Vec<_>>>())?;
    let servers = |open: Vec<TcpStream>| open.into_iter().map(finish).collect::<Result<BTreeSet<_>>>();
    wait_for("all hosts answer", LIMIT, || Ok((servers(open_all()?)? == [old].into()).then_some(())))?;
    let held = Mutex::new(Some(open_all()?));
    let held = || held.lock().expect("no panic");
    std::thread::scope(|scope| {
        let load = scope.spawn(|| {
            let (mut seen, mut idle) = (BTreeSet::new(), Instant::now());
            while !is_over.load(Ordering::Relaxed) {
                if idle.elapsed() > IDLE_MAX {
                    held().iter_mut().flatten().try_for_each(|open| open.write_all(b"Accept: */*\r\n"))?;
                    idle = Instant::now();
                }
                seen.extend(servers(open_all()?)?);
                std::thread::sleep(extended(PAUSE));
            }
            anyhow::Ok(seen)
        });
        let ended = cluster.watch(args, |line| {
            let draining = held().take_if(|_| line.starts_with("Draining"));
            if let Some(held) = draining {
                ensure!(servers(open_all()?)? == [new].into(), "new connections have not switched");
                ensure!(servers(held).context("the open connections")? == [old].into(), "an open connection has moved");
            }
            Ok(true)
        });
        is_over.store(true, Ordering::Relaxed);
        let (has_succeeded, progress) = ended?;
        ensure!(has_succeeded && held().is_none(), "{progress}");
        let seen = load.join().expect("no panic").context("a request failed")?;
        ensure!(seen == [old, new].into() && servers(open_all()?)? == [new].into(), "{seen:?}");
        Ok(())
    })
}
