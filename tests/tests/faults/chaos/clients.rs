//! The clients outside the fleet. Each one records all that it observes, and never repeats a request.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_api::resource::status::{FleetStatus, Severity};
use remuda_lab::{debian, netns, wait_for};
use remuda_tests::capture::MARKER;

use super::LIMIT;
use super::history::{ClientRecord, Problem, Recorder, Request, Status};
use super::site::{Cli, FLOATING_IPV6, POSTGRES_BIN, Site};

pub const API: &str = "API";
pub const DATABASE: &str = "database";
/// The ID of the problem that stands for a `remuda status` without a result.
pub const NO_SERVER: &str = "no server responds";

/// The question mark turns the slash that `via` appends into a query.
const SLOW_API: &str = "api/cgi-bin/slow?";
/// Identifies one run of PostgreSQL.
const WRITER: &str = "extract(epoch FROM pg_postmaster_start_time())";
const TIMEOUT: Duration = Duration::from_secs(5);
const WAKE_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_PAUSE: Duration = Duration::from_millis(200);
const COMMAND_PAUSE: Duration = Duration::from_secs(1);
/// Long enough for the idle service to stop.
const IDLE_PAUSE: Duration = Duration::from_secs(25);

/// A page at one of the floating addresses.
#[derive(Clone)]
pub struct Page {
    namespace: String,
    address: SocketAddr,
    path: String,
    timeout: Duration,
}

impl Page {
    pub fn new(site: &Site, port: u16) -> Page {
        let namespace = site.fleet.lab.state.client.netns.clone();
        Page { namespace, address: (site.floating_ip, port).into(), path: "/".into(), timeout: TIMEOUT }
    }

    pub fn idle(site: &Site) -> Page {
        Page { timeout: WAKE_TIMEOUT, ..Page::new(site, 8081) }
    }

    /// The page that the container at this address fetches from `target`.
    fn via(&self, target: &str) -> Page {
        Page { path: format!("/cgi-bin/via?{target}"), ..self.clone() }
    }

    /// Returns the body.
    pub fn get(&self) -> Result<String> {
        let connect = || TcpStream::connect_timeout(&self.address, self.timeout);
        let mut stream = netns::inside(&self.namespace, connect)?.context("cannot connect")?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.write_all(format!("GET {} HTTP/1.0\r\nHost: shop.test\r\n\r\n", self.path).as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response).context("cannot read the response")?;
        let (head, body) = response.split_once("\r\n\r\n").context("the response is incomplete")?;
        let status = head.lines().next().unwrap_or_default();
        ensure!(status.contains(" 200 ") && body.as_bytes().starts_with(MARKER), "{status}: {}", body.trim());
        Ok(body.to_owned())
    }
}

/// What the guest must not reach: one service by the default policy, and one by its own rules.
pub fn denied_pages(site: &Site) -> Result<Vec<Page>> {
    let targets = ["web", "api"].map(|name| Ok([vec![format!("{name}.shop")], site.vips(name)?.into()].concat()));
    let targets: Vec<Vec<String>> = targets.into_iter().collect::<Result<_>>()?;
    Ok(targets.concat().iter().map(|target| Page::new(site, 8082).via(target)).collect())
}

/// PostgreSQL's own client, at the floating address.
#[derive(Clone)]
pub struct Psql {
    namespace: String,
    tree: PathBuf,
    server: IpAddr,
}

impl Psql {
    pub fn new(site: &Site) -> Result<Psql> {
        let namespace = site.fleet.lab.state.client.netns.clone();
        Ok(Psql { namespace, tree: debian::POSTGRES.cached()?, server: site.floating_ip.into() })
    }

    pub fn run(&self, sql: &str) -> Result<String> {
        let (timeout, tree) = (TIMEOUT.as_secs().to_string(), self.tree.display().to_string());
        let (psql, url) =
            (format!("{POSTGRES_BIN}/psql"), format!("postgres://postgres@{}?sslmode=disable", self.server));
        let output =
            netns::run(&self.namespace, &["timeout", &timeout, "chroot", &tree, &psql, &url, "-At", "-c", sql])?;
        ensure!(output.status.success(), "psql: {}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim());
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    pub fn keys(&self) -> Result<BTreeSet<String>> {
        Ok(self.run("SELECT key FROM writes")?.lines().map(str::to_owned).collect())
    }
}

/// Threads that repeat their work until this is dropped.
pub struct Clients {
    recorder: Arc<Recorder>,
    threads: Vec<(Sender<()>, JoinHandle<()>)>,
}

impl Clients {
    pub fn start(site: &Site, recorder: &Arc<Recorder>) -> Result<Clients> {
        let mut clients = Clients { recorder: recorder.clone(), threads: Vec::new() };
        let (web, [_, api_ipv6]) = (Page::new(site, 8080), site.vips("api")?);
        for (name, page, services) in [
            ("ingress", Page::new(site, 80), &["remuda-ingress/proxy", "shop/web"][..]),
            ("port", web.clone(), &["shop/web"]),
            ("port-ipv6", Page { address: (FLOATING_IPV6, 8080).into(), ..web.clone() }, &["shop/web"]),
            ("name", web.via("api"), &["shop/web", "shop/api"]),
            ("vip-ipv6", web.via(&api_ipv6), &["shop/web", "shop/api"]),
            // Only a request that is under way when its container is replaced needs the drain.
            ("slow-port", web.via(SLOW_API), &["shop/web", "shop/api"]),
            ("slow-ingress", Page::new(site, 80).via(SLOW_API), &["remuda-ingress/proxy", "shop/web", "shop/api"]),
        ] {
            wait_for(&format!("client {name} is served"), LIMIT, || page.get().map(Some))?;
            let record = ClientRecord { services, has_spare_replica: true, ..ClientRecord::default() };
            clients.request(name, record, REQUEST_PAUSE, move |_| page.get().map(drop));
        }
        let single = |services| ClientRecord { services, ..ClientRecord::default() };
        let wiki = Page::idle(site);
        clients.request("idle", single(&["shop/wiki"]), IDLE_PAUSE, move |_| wiki.get().map(drop));

        let (psql, marker) = (Psql::new(site)?, String::from_utf8_lossy(MARKER));
        psql.run("CREATE TABLE writes (key text, payload text)")?;
        clients.request(DATABASE, single(&["shop/db"]), COMMAND_PAUSE / 2, move |recorder| {
            write(recorder, DATABASE, |key| {
                let output =
                    psql.run(&format!("INSERT INTO writes VALUES ('{key}', '{marker}') RETURNING {WRITER}"))?;
                let writer = output.lines().next().unwrap_or_default().parse()?;
                recorder.history().writers.push((key.to_owned(), writer));
                Ok(output)
            })
        });
        let (cli, file) = (site.cli.clone(), site.fleet.file("value", "value")?.display().to_string());
        // A write that is rejected is not a violation: there may be no leader.
        clients.repeat(COMMAND_PAUSE * 2, move |recorder| {
            drop(write(recorder, API, |key| cli.run(&["secret", "create", key, &file])));
        });

        for page in denied_pages(site)? {
            clients.repeat(COMMAND_PAUSE, move |recorder| {
                if page.get().is_ok() {
                    recorder.history().denied_successes.push((recorder.now_s(), page.path.clone()));
                }
            });
        }
        let cli = site.cli.clone();
        clients.repeat(COMMAND_PAUSE, move |recorder| {
            let (start_s, problems) = (recorder.now_s(), problems(&cli));
            recorder.history().statuses.push(Status { start_s, end_s: recorder.now_s(), problems });
        });
        Ok(clients)
    }

    fn request(
        &mut self,
        name: &'static str,
        record: ClientRecord,
        pause: Duration,
        request: impl Fn(&Recorder) -> Result<()> + Send + 'static,
    ) {
        self.recorder.history().clients.insert(name, record);
        self.repeat(pause, move |recorder| {
            let start_s = recorder.now_s();
            recorder.history().clients.entry(name).or_default().pending_s = Some(start_s);
            let error = request(recorder).err().map(|error| format!("{error:#}"));
            let request = Request { start_s, end_s: recorder.now_s(), error };
            let mut history = recorder.history();
            let client = history.clients.entry(name).or_default();
            client.requests.push(request);
            client.pending_s = None;
        });
    }

    fn repeat(&mut self, pause: Duration, work: impl Fn(&Recorder) + Send + 'static) {
        let ((sender, receiver), recorder) = (mpsc::channel(), self.recorder.clone());
        let thread = thread::spawn(move || {
            work(&recorder);
            while receiver.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                work(&recorder);
            }
        });
        self.threads.push((sender, thread));
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        let threads: Vec<_> = self.threads.drain(..).map(|(_, thread)| thread).collect();
        for thread in threads {
            assert!(thread.join().is_ok() || thread::panicking(), "a client has panicked");
        }
    }
}

/// Writes a new key. It ends with a letter, so that no key contains another.
fn write(recorder: &Recorder, store: &'static str, write: impl FnOnce(&str) -> Result<String>) -> Result<()> {
    let start_s = recorder.now_s();
    let key = format!("write-{start_s}s");
    write(&key)?;
    recorder.history().stores.entry(store).or_default().acknowledged.insert(key, (start_s, recorder.now_s()));
    Ok(())
}

pub fn problems(cli: &Cli) -> Vec<Problem> {
    let status = cli.output(&["status", "-o", "json"]).and_then(|output| {
        let status = serde_json::from_slice::<FleetStatus>(&output.stdout);
        status.with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())
    });
    match status {
        Ok(status) => Vec::from_iter(status.problems.into_iter().map(|problem| Problem {
            is_critical: problem.severity == Severity::Critical,
            id: problem.id,
            message: problem.message,
        })),
        Err(error) => vec![Problem { id: NO_SERVER.into(), message: error.to_string(), is_critical: true }],
    }
}
