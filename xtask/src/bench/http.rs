//! `cargo xtask bench http`: the ingress proxy against nginx, HAProxy and Traefik. It needs no fleet.

mod clients;
mod relay;
mod servers;
mod wrk;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use nix::sys::resource::{Resource, getrlimit};
use remuda_lab::{process, wait_for};
use serde_json::json;

use self::servers::{Control, Server, Site, WEBSOCKET_PORT};
use super::fleet::BASELINE_ENV;
use super::report::{Report, median};
use crate::{cargo, setup};

/// Names another command that runs the proxy, such as the `standalone` example of its crate.
pub const PROXY_ENV: &str = "REMUDA_BENCH_PROXY";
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
/// For the loads that have no target.
const OTHER_ROUNDS: usize = 3;
const LARGE_CONNECTIONS: u32 = 8;
const WEBSOCKETS: usize = 10_000;
/// Runs one round of each comparison and saves nothing, to check that the benchmark works.
const TRIAL_ENV: &str = "REMUDA_BENCH_TRIAL";

fn is_trial() -> bool {
    std::env::var_os(TRIAL_ENV).is_some()
}

/// An unoptimised proxy cannot finish many TLS handshakes within a round.
fn connections() -> u32 {
    if is_trial() { 4 } else { CONNECTIONS }
}

fn rounds(count: usize) -> std::ops::Range<usize> {
    0..if is_trial() { 1 } else { count }
}

pub fn run() -> Result<()> {
    setup::bench()?;
    remuda_lab::conda::PEERS.install()?;
    let program = std::env::var_os(PROXY_ENV).map_or_else(|| cargo::at("target/release/remuda"), PathBuf::from);
    let site = Site::create("http")?;
    let _backend = site.backend()?;
    let mut report = Report::new("http");
    let (ours, _) = site.remuda(&program, 1)?;
    let servers: Vec<Server> = [ours].into_iter().chain(site.peers()?).chain([site.relay()?]).collect();
    for scheme in ["http", "https"] {
        compare(&site, &servers, scheme, &mut report)?;
    }
    compare_latency(&site, &servers[..2], &mut report)?;
    compare_other_loads(&site, &servers[..servers.len() - 1], &mut report)?;
    if let Some(baseline) = std::env::var_os(BASELINE_ENV) {
        compare_baseline(&site, &servers[0], Path::new(&baseline), &mut report)?;
    }
    drop(servers);
    for scheme in ["http", "https"] {
        idle_websockets(&site, &program, scheme, &mut report)?;
    }
    let (ours, mut control) = site.remuda(&program, MANY_ROUTES)?;
    let scaled = scale(&site, &ours, &mut control, &mut report);
    report.print();
    if is_trial() { scaled } else { report.save().and(scaled) }
}

fn compare(site: &Site, servers: &[Server], scheme: &str, report: &mut Report) -> Result<()> {
    for server in servers {
        wrk::run(site, &server.url(scheme), connections(), 1)?;
    }
    for round in rounds(ROUNDS) {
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
    let samples = |name: &str| {
        let series = report.series.iter().find(|series| series.name == format!("{scheme}: {name}"));
        series.map(|series| series.samples.clone()).unwrap_or_default()
    };
    // By the median, because the better of two noisy samples in each round would be better than either proxy.
    let (nginx, haproxy) = (samples("nginx"), samples("HAProxy"));
    let better = if median(&nginx) > median(&haproxy) { "nginx" } else { "HAProxy" };
    for one in ["remuda", "minimal relay"] {
        let name = format!("{scheme}, requests per CPU-second: {one} / the better of nginx and HAProxy");
        report.ratio(&name, &format!("{scheme}: {one}"), &format!("{scheme}: {better}"));
    }
    let name = format!("{scheme}, p99 latency: remuda / nginx");
    report.ratio(&name, &format!("{scheme} p99: remuda"), &format!("{scheme} p99: nginx"));
    Ok(())
}

/// Large responses, HTTP/2 and new connections. Our proxy is the first of `servers`.
fn compare_other_loads(site: &Site, servers: &[Server], report: &mut Report) -> Result<()> {
    type Load<'a> = &'a dyn Fn(&Server) -> Result<f64>;
    let large = |url: String| Ok(wrk::run(site, &(url + "large"), LARGE_CONNECTIONS, ROUND_SECONDS)?.requests);
    let loads: [(&str, Load); 4] = [
        ("http, 1 MB responses", &|server| large(server.url("http"))),
        ("https, 1 MB responses", &|server| large(server.url("https"))),
        ("HTTP/2", &|server| clients::http2(site, server, ROUND_SECONDS)),
        ("new TLS connections", &|server| clients::handshakes(site, server, ROUND_SECONDS)),
    ];
    for (load, run) in loads {
        for round in rounds(OTHER_ROUNDS) {
            for server in servers.iter().cycle().skip(round).take(servers.len()) {
                let before = process::cpu_time(server.pid());
                let requests = run(server)?;
                let cpu = process::cpu_time(server.pid()).saturating_sub(before);
                report.sample(&format!("{load}: {}", server.name), "requests/CPU-s", requests / cpu.as_secs_f64());
            }
        }
        for peer in servers.iter().skip(1).map(|server| server.name) {
            let name = format!("{load}, requests per CPU-second: remuda / {peer}");
            report.ratio(&name, &format!("{load}: remuda"), &format!("{load}: {peer}"));
        }
    }
    Ok(())
}

/// The growth of a new proxy's resident size, per WebSocket. There are fewer if the descriptor limit is too low.
fn idle_websockets(site: &Site, program: &Path, scheme: &str, report: &mut Report) -> Result<()> {
    let count = WEBSOCKETS.min(usize::try_from(getrlimit(Resource::RLIMIT_NOFILE)?.0)?.saturating_sub(200) / 2);
    let (ours, mut control) = site.remuda(program, 1)?;
    let upstream = json!({ "backends": [{ "address": format!("127.0.0.1:{WEBSOCKET_PORT}"), "weight": 1 }] });
    // All clients have one address, and only a trusted proxy may open so many connections.
    control.update(json!({ "upstreams": { "0": upstream }, "settings": { "trusted_proxies": ["127.0.0.1/32"] } }))?;
    let before = process::rss_bytes(ours.pid());
    let open = clients::websockets(site, &ours, scheme, count)?;
    let growth_kb = process::rss_bytes(ours.pid()).saturating_sub(before) as f64 / 1e3;
    report.sample(
        &format!("remuda, each of {count} idle WebSockets over {scheme}"),
        "kB",
        growth_kb / open.len() as f64,
    );
    Ok(())
}

struct Round {
    requests_per_cpu_s: f64,
    p99_ms: f64,
}

fn measure(site: &Site, server: &Server, scheme: &str) -> Result<Round> {
    let before = process::cpu_time(server.pid());
    let load = wrk::run(site, &server.url(scheme), connections(), ROUND_SECONDS)?;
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
        wrk::run(&other_site, &other.url(scheme), connections(), 1)?;
        for round in rounds(BASELINE_ROUNDS) {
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
    for round in rounds(LATENCY_ROUNDS) {
        for server in servers.iter().cycle().skip(round).take(servers.len()) {
            let load = wrk::run(site, &server.url("https"), connections(), LATENCY_ROUND_SECONDS)?;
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
