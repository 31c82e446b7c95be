//! WordPress under its own host name, behind the built-in ingress, with a certificate from an ACME server.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Child, Stdio};

use anyhow::{Context, Result, ensure};
use remuda_lab::{debian, netns, wait_for};
use remuda_tests::figure;
use remuda_tests::stack::Fleet;

use super::support::{LIMIT, deploy, load};
use super::wordpress::{FILE, INSTALL_FORM};
use crate::ingress_control::pebble::Pebble;

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const STYLE_SHEET: &str = "https://blog.test/wp-includes/css/buttons.css";
/// The server renews after two thirds of this.
const LIFETIME_S: u32 = 45;

/// The command line of a client that reaches `blog.test` at `host`, and trusts only the ACME server's root.
fn curl(fleet: &Fleet, pebble: &Pebble, host: &str, args: &[&str]) -> Result<Vec<String>> {
    let to = format!("::{}:", fleet.lab.host(host)?.underlay_ip);
    let common = ["curl", "-sS", "-m", "120", "--noproxy", "*", "--connect-to", &to, "--cacert", &pebble.root];
    Ok(common.iter().chain(args).map(ToString::to_string).collect())
}

fn fetch(fleet: &Fleet, pebble: &Pebble, host: &str, args: &[&str]) -> Result<String> {
    fleet.lab.output("client", &curl(fleet, pebble, host, args)?.iter().map(String::as_str).collect::<Vec<_>>())
}

/// The serial number of the certificate that each host serves. Fails unless curl verifies every chain.
fn serials(fleet: &Fleet, pebble: &Pebble) -> Result<BTreeSet<String>> {
    let serial = |host: &&str| {
        let chain = fetch(fleet, pebble, host, &["--fail", "-o", "/dev/null", "-w", "%{certs}", STYLE_SHEET])?;
        Ok(chain.lines().find(|line| line.starts_with("Serial Number")).context("no serial number")?.to_owned())
    };
    HOSTS.iter().map(serial).collect()
}

/// Sends five requests per second over one connection. It logs the status and the new connections of each.
struct Visitor {
    process: Child,
    log: PathBuf,
}

impl Visitor {
    fn start(fleet: &Fleet, pebble: &Pebble, host: &str, version: &str) -> Result<Visitor> {
        let (urls, log) = (format!("{STYLE_SHEET}?[1-9999]"), fleet.lab.dir().join(format!("{host}{version}.log")));
        let args =
            [version, "--rate", "5/s", "-o", "/dev/null", "-w", "%{stderr}%{http_code} %{num_connects}\n", &urls];
        let argv = curl(fleet, pebble, host, &args)?;
        Ok(Visitor {
            process: netns::spawn_detached(&fleet.lab.netns("client")?, &argv, &[], Stdio::null(), &log)?,
            log,
        })
    }

    /// Waits for one more response, and returns all complete lines.
    fn lines(&self) -> Result<Vec<String>> {
        let read = || -> Result<Vec<String>> {
            let text = std::fs::read_to_string(&self.log)?;
            Ok(text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')).map(str::to_owned).collect())
        };
        let before = read()?.len();
        wait_for("another response", LIMIT, || Ok(Some(read()?).filter(|lines| lines.len() > before)))
    }
}

impl Drop for Visitor {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
#[ignore = "needs --full"]
fn wordpress_gets_a_certificate_that_every_host_serves_and_renewal_drops_no_connection() -> Result<()> {
    let Some(fleet) = Fleet::with_docker("wordpress-tls", 3)? else { return Ok(()) };
    load(&fleet, &debian::MARIADB, "mariadb", &["h2"])?;
    load(&fleet, &debian::WORDPRESS, "wordpress", &["h3"])?;
    let pebble = Pebble::start(&fleet, &fleet.lab.host("h1")?.underlay_ip, LIFETIME_S);
    fleet.remuda(&["ingress", "enable", "--acme-directory", &pebble.directory, "--acme-ca", &pebble.server_ca])?;
    let file = FILE.replace(r#"ports: ["8080:80"]"#, "x-remuda: {http: blog.test}");
    ensure!(file != FILE, "the port was not replaced by a route");
    deploy(&fleet, "blog", &file, "1")?;

    wait_for("every host serves the certificate", LIMIT, || serials(&fleet, &pebble).map(Some))?;
    let install = "https://blog.test/wp-admin/install.php?step=2";
    let page = fetch(&fleet, &pebble, "h1", &["--data", "weblog_title=Routed", "--data", INSTALL_FORM, install])?;
    ensure!(page.contains("WordPress has been installed"), "{page}");
    for host in HOSTS {
        let page = fetch(&fleet, &pebble, host, &["--location", "-w", "%{url_effective}", "http://blog.test/"])?;
        let has_secure_links = page.contains("https://blog.test/wp-includes/") && !page.contains("http://blog.test");
        ensure!(page.contains("<title>Routed") && has_secure_links && page.ends_with("https://blog.test/"), "{page}");
    }

    let clients = HOSTS.iter().flat_map(|host| [(host, "--http1.1"), (host, "--http2")]);
    let visitors: Vec<Visitor> =
        clients.map(|(host, version)| Visitor::start(&fleet, &pebble, host, version)).collect::<Result<_>>()?;
    visitors.iter().try_for_each(|visitor| visitor.lines().map(drop))?;
    let old = serials(&fleet, &pebble)?;
    wait_for("every host serves a renewed certificate", LIMIT, || {
        std::thread::sleep(std::time::Duration::from_millis(500));
        let now = serials(&fleet, &pebble).expect("new connections succeed during a renewal");
        Ok((now.len() == 1 && now.is_disjoint(&old)).then_some(()))
    })?;
    let mut count = 0;
    for visitor in &visitors {
        let lines = visitor.lines()?;
        let is_one_connection = lines[0] == "200 1" && lines[1..].iter().all(|line| line == "200 0");
        ensure!(is_one_connection, "{}: {lines:?}", visitor.log.display());
        count += lines.len();
    }
    figure::count("requests to WordPress during a renewal", count);
    Ok(())
}
