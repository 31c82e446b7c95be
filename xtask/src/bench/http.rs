//! `cargo xtask bench http`: the ingress proxy against nginx, HAProxy and Traefik. It needs no fleet.

mod servers;
mod wrk;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use remuda_lab::{process, wait_for};
use serde_json::json;

use self::servers::{Control, Server, Site};
use super::BASELINE_ENV;
use super::report::Report;
use crate::{cargo, setup};

const ROUNDS: usize = 7;
const ROUND_SECONDS: u32 = 2;
/// wrk stalls for about 50 ms while it does its TLS handshakes. In a round of this length, that is less than 1% of the time.
const LATENCY_ROUND_SECONDS: u32 = 10;
const LATENCY_ROUNDS: usize = 5;
/// Two builds of one proxy differ by less than the noise of a round.
const BASELINE_ROUNDS: usize = 21;
const CONNECTIONS: u32 = 64;
const MANY_ROUTES: usize = 10_000;
const IDLE_CONNECTIONS: u32 = 1000;
const CHANGES: usize = 15;

pub fn run() -> Result<()> {
    setup::bench()?;
    remuda_lab::conda::PEERS.install()?;
    // Any command that runs the proxy, such as the `standalone` example of its crate.
    let program = match std::env::var_os("REMUDA_BENCH_PROXY") {
        Some(program) => PathBuf::from(program),
        None => cargo::build_remuda().map(|()| cargo::at("target/release/remuda"))?,
    };
    let site = Site::create("http")?;
    let _backend = site.backend()?;
    let mut report = Report::new("http");
    let (ours, _) = site.remuda(&program, 1)?;
    let servers: Vec<Server> = [ours].into_iter().chain(site.peers()?).collect();
    for scheme in ["http", "https"] {
        compare(&site, &servers, scheme, &mut report)?;
    }
    compare_latency(&site, &servers[..2], &mut report)?;
    if let Some(baseline) = std::env::var_os(BASELINE_ENV) {
        compare_baseline(&site, &servers[0], Path::new(&baseline), &mut report)?;
    }
    drop(servers);
    let (ours, mut control) = site.remuda(&program, MANY_ROUTES)?;
    let scaled = scale(&site, &ours, &mut control, &mut report);
    report.print();
    report.save().and(scaled)
}

fn compare(site: &Site, servers: &[Server], scheme: &str, report: &mut Report) -> Result<()> {
    for server in servers {
        wrk::run(site, &server.url(scheme), CONNECTIONS, 1)?;
    }
    for round in 0..ROUNDS {
        // Each round starts with another proxy.
        for server in servers.iter().cycle().skip(round).take(servers.len()) {
            let (name, measured) = (server.name, measure(site, server, scheme)?);
            report.sample(&format!("{scheme}: {name}"), "requests/CPU-s", measured.requests_per_cpu_s);
            report.sample(&format!("{scheme} p99: {name}"), "ms", measured.p99_ms);
        }
    }
    for peer in servers.iter().skip(1).map(|server| server.name) {
        let name = format!("{scheme}, requests per CPU-second: remuda / {peer}");
        report.ratio(&name, &format!("{scheme}: remuda"), &format!("{scheme}: {peer}"));
    }
    let name = format!("{scheme}, p99 latency: remuda / nginx");
    report.ratio(&name, &format!("{scheme} p99: remuda"), &format!("{scheme} p99: nginx"));
    Ok(())
}

struct Round {
    requests_per_cpu_s: f64,
    p99_ms: f64,
}

fn measure(site: &Site, server: &Server, scheme: &str) -> Result<Round> {
    let before = process::cpu_time(server.pid());
    let load = wrk::run(site, &server.url(scheme), CONNECTIONS, ROUND_SECONDS)?;
    let cpu = process::cpu_time(server.pid()).saturating_sub(before);
    Ok(Round { requests_per_cpu_s: load.requests / cpu.as_secs_f64(), p99_ms: load.p99_us / 1000.0 })
}

/// Our proxy against that of another release. A namespace has only one control socket, so the baseline runs in another.
fn compare_baseline(site: &Site, ours: &Server, program: &Path, report: &mut Report) -> Result<()> {
    let other_site = Site::create("http-baseline")?;
    let _backend = other_site.backend()?;
    let (other, _) = other_site.remuda(program, 1)?;
    let builds = [("this build", site, ours), ("baseline", &other_site, &other)];
    for scheme in ["http", "https"] {
        let series = |name: &str| format!("{scheme}, two builds: {name}");
        wrk::run(&other_site, &other.url(scheme), CONNECTIONS, 1)?;
        for round in 0..BASELINE_ROUNDS {
            for (name, site, server) in builds.iter().cycle().skip(round).take(builds.len()) {
                report.sample(&series(name), "requests/CPU-s", measure(site, server, scheme)?.requests_per_cpu_s);
            }
        }
        let name = format!("{scheme}, requests per CPU-second: this build / baseline");
        report.ratio(&name, &series("this build"), &series("baseline"));
    }
    Ok(())
}

/// The p99 of established TLS connections. `servers` are our proxy and nginx.
fn compare_latency(site: &Site, servers: &[Server], report: &mut Report) -> Result<()> {
    let series = |name: &str| format!("https p99, long rounds: {name}");
    for round in 0..LATENCY_ROUNDS {
        for server in servers.iter().cycle().skip(round).take(servers.len()) {
            let load = wrk::run(site, &server.url("https"), CONNECTIONS, LATENCY_ROUND_SECONDS)?;
            report.sample(&series(server.name), "ms", load.p99_us / 1000.0);
        }
    }
    report.ratio("https, p99 latency in long rounds: remuda / nginx", &series("remuda"), &series("nginx"));
    Ok(())
}

/// With many routes: the time until a change is live, and the memory with many open connections.
fn scale(site: &Site, ours: &Server, control: &mut Control, report: &mut Report) -> Result<()> {
    for change in 0..CHANGES {
        let name = format!("added-{change}");
        let began = Instant::now();
        control.update(json!({ "routes": { &name: servers::route(&name, &format!("{name}.test"), "0") } }))?;
        let status = site.status_line(ours, &format!("{name}.test"))?;
        let took_ms = began.elapsed().as_secs_f64() * 1000.0;
        ensure!(status.contains(" 200 "), "a route that was just added answered {status}");
        report.sample("remuda, 10,000 routes: a new route serves", "ms", took_ms);
    }
    for scheme in ["http", "https"] {
        let goal = control.requests()? + u64::from(IDLE_CONNECTIONS);
        let resident = wrk::while_open(site, &ours.url(scheme), IDLE_CONNECTIONS, || {
            wait_for("each connection has had its request", Duration::from_secs(60), || {
                Ok((control.requests()? >= goal).then(|| process::rss_bytes(ours.pid())))
            })
        })?;
        report.sample(&format!("remuda, 10,000 routes, 1,000 idle {scheme} connections"), "MB", resident as f64 / 1e6);
    }
    Ok(())
}
