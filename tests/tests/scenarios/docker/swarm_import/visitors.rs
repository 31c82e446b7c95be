//! Clients that request sites behind a proxy without retries, and record each result.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use remuda_lab::{netns, wait_for};
use remuda_tests::figure;

use super::cluster::LIMIT;

const TIMEOUT: Duration = Duration::from_secs(10);
/// Leaves the CPU to the fleet.
const PAUSE: Duration = Duration::from_millis(100);

struct Visit {
    site: &'static str,
    number: usize,
    began: Instant,
    error: Option<String>,
}

pub struct Visitors {
    sites: &'static [&'static str],
    visits: Arc<Mutex<Vec<Visit>>>,
    is_over: Arc<AtomicBool>,
}

/// Requests `/cgi-bin/write?NUMBER`, which a site with a database acknowledges only after it has stored the number.
fn visit(address: SocketAddr, site: &str, number: usize) -> Result<()> {
    let (mut stream, mut response) = (TcpStream::connect_timeout(&address, TIMEOUT)?, String::new());
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(format!("GET /cgi-bin/write?{number} HTTP/1.0\r\nHost: {site}.test\r\n\r\n").as_bytes())?;
    stream.read_to_string(&mut response)?;
    ensure!(response.contains(" 200 ") && response.contains("stored"), "{:?}", response.lines().next());
    Ok(())
}

impl Visitors {
    /// Starts one client for each site in the network namespace `namespace`, and waits until all are served.
    pub fn start(namespace: &str, address: SocketAddr, sites: &'static [&'static str]) -> Result<Visitors> {
        let visitors = Visitors { sites, visits: Arc::default(), is_over: Arc::default() };
        for &site in sites {
            let (namespace, visits, is_over) =
                (namespace.to_owned(), visitors.visits.clone(), visitors.is_over.clone());
            let client = move || {
                for number in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                    let began = Instant::now();
                    let error = visit(address, site, number).err().map(|error| error.to_string());
                    visits.lock().expect("no panic").push(Visit { site, number, began, error });
                    std::thread::sleep(PAUSE);
                }
            };
            std::thread::spawn(move || netns::inside(&namespace, client));
        }
        visitors.await_service().map(|()| visitors)
    }

    /// Waits for a series of successes at each site. A proxy with one stale backend fails every second request.
    fn await_service(&self) -> Result<()> {
        let since = Instant::now();
        wait_for("all sites answer", LIMIT, || {
            let visits = self.visits.lock().expect("no panic");
            for site in self.sites {
                let latest = visits.iter().rev().filter(|visit| visit.site == *site && visit.began > since).take(10);
                let errors: Vec<_> = latest.map(|visit| &visit.error).collect();
                ensure!(errors == [&None; 10], "{site}: {errors:?}");
            }
            Ok(Some(()))
        })
    }

    /// Runs `work`, after which all sites must answer. Only the `affected` ones may fail meanwhile.
    pub fn during(&self, what: &str, affected: &[&str], work: impl FnOnce() -> Result<()>) -> Result<()> {
        let since = Instant::now();
        work()?;
        self.await_service()?;
        let visits = self.visits.lock().expect("no panic");
        for site in self.sites {
            let own: Vec<&Visit> = visits.iter().filter(|visit| visit.site == *site && visit.began > since).collect();
            let errors: Vec<&String> = own.iter().flat_map(|visit| &visit.error).collect();
            ensure!(errors.is_empty() || affected.contains(site), "{what}: {site} has failed: {errors:?}");
            let failing = own.windows(2).filter(|pair| pair[0].error.is_some());
            if affected.contains(site) {
                let downtime = failing.map(|pair| pair[1].began - pair[0].began).sum();
                figure::seconds(&format!("downtime of {site} during {what}"), downtime);
            }
        }
        Ok(())
    }

    /// The numbers that `site` has acknowledged so far.
    pub fn acknowledged(&self, site: &str) -> Vec<usize> {
        let visits = self.visits.lock().expect("no panic");
        visits.iter().filter(|visit| visit.site == site && visit.error.is_none()).map(|visit| visit.number).collect()
    }
}

impl Drop for Visitors {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}
