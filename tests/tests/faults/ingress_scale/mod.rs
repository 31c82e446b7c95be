//! An ingress with 10,000 routes: the time from an API request to the first response of a new route, and the proxy's memory.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use remuda_lab::memory::Memory;
use remuda_lab::{image, netns, wait_for};
use remuda_tests::figure::figure;
use remuda_tests::stack::Fleet;
use serde_json::{Value, json};

use super::LIMIT;

const STACKS: usize = 10;
const SERVICES_PER_STACK: usize = 100;
const ROUTES_PER_SERVICE: usize = 10;
/// Only the times of a release build are of interest.
const CHANGES: usize = if cfg!(debug_assertions) { 3 } else { 15 };
const IDLE_CONNECTIONS: usize = 1_000;
const MEMORY_MAX_BYTES: u64 = 60_000_000;

/// A request that deploys a stack. curl connects first and then waits for the body, so its start-up is not measured.
struct Deployment(Child);

impl Deployment {
    fn open(fleet: &Fleet, stack: &str) -> Result<Deployment> {
        let env: BTreeMap<_, _> = fleet.lab.state.env().into_iter().collect();
        let key = format!("Authorization: Bearer {}", std::fs::read_to_string(&env["REMUDA_KEY_FILE"])?.trim());
        let url = format!("https://{}/v1/stacks/{stack}", env["REMUDA_API"].trim_start_matches("https://"));
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--fail-with-body", "--http1.1", "--noproxy", "*", "--cacert", &env["REMUDA_CA"], "-T", "-"]);
        curl.args(["-H", &key, "-H", "Content-Type: application/json", "-H", "Expect:", &url]);
        Ok(Deployment(curl.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?))
    }

    fn send(&mut self, stack: &str, services: &Value) -> Result<()> {
        let body = json!({"spec": {"name": stack, "services": services}}).to_string();
        Ok(self.0.stdin.take().context("the body was sent")?.write_all(body.as_bytes())?)
    }

    fn finish(self) -> Result<()> {
        let output = self.0.wait_with_output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
        Ok(())
    }
}

fn deploy(fleet: &Fleet, stack: &str, services: &Value) -> Result<()> {
    let mut deployment = Deployment::open(fleet, stack)?;
    deployment.send(stack, services)?;
    deployment.finish()
}

fn service(replicas: u32, hosts: &[String]) -> Value {
    json!({
        "command": [image::whoami(), "8000"],
        "mode": {"kind": "replicated", "replicas": replicas},
        "http": [{"hosts": hosts, "port": 8000}],
    })
}

fn connect(fleet: &Fleet, count: usize) -> Result<Vec<BufReader<TcpStream>>> {
    let address = format!("{}:80", fleet.lab.host("h1")?.underlay_ip).parse()?;
    let open = |_| -> Result<_> {
        let stream = TcpStream::connect_timeout(&address, Duration::from_secs(5))?;
        stream.set_read_timeout(Some(LIMIT))?;
        Ok(BufReader::new(stream))
    };
    netns::inside(&fleet.lab.netns("client")?, || (0..count).map(open).collect())?
}

fn status(connection: &mut BufReader<TcpStream>, host: &str) -> Result<u16> {
    connection.get_mut().write_all(format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n").as_bytes())?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(connection.read_line(&mut head)? > 0, "the proxy closed the connection");
    }
    let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
    connection.read_exact(&mut vec![0; length.with_context(|| format!("no length in {head}"))?])?;
    Ok(head[9..12].parse()?)
}

/// Adds a route to the service with a container, and returns the time until the route answers.
fn add_route(fleet: &Fleet, hosts: &[String]) -> Result<Duration> {
    let (mut deployment, new) = (Deployment::open(fleet, "live")?, &hosts[hosts.len() - 1]);
    let mut client = connect(fleet, 1)?.remove(0);
    assert_eq!(status(&mut client, new)?, 404);
    sleep(Duration::from_millis(250));
    let began = Instant::now();
    deployment.send("live", &json!({"web": service(1, hosts)}))?;
    while status(&mut client, new)? != 200 && began.elapsed() < LIMIT {
        sleep(Duration::from_millis(2));
    }
    let took = began.elapsed();
    deployment.finish()?;
    assert_eq!(status(&mut client, new)?, 200);
    Ok(took)
}

#[test]
fn a_route_is_added_to_10000_and_the_proxy_stays_small() -> Result<()> {
    let (_, descriptors) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, descriptors, descriptors)?;
    let fleet = Fleet::up("f-routes", 1)?;
    fleet.remuda(&["ingress", "enable"])?;
    let mut hosts = vec!["live.test".to_owned()];
    deploy(&fleet, "live", &json!({"web": service(1, &hosts)}))?;
    for stack in 0..STACKS {
        let names = |n: usize| (0..ROUTES_PER_SERVICE).map(|r| format!("r{r}.w{n}.s{stack}.test")).collect::<Vec<_>>();
        let services = (0..SERVICES_PER_STACK).map(|n| (format!("w{n}"), service(0, &names(n))));
        deploy(&fleet, &format!("s{stack}"), &Value::Object(services.collect()))?;
    }
    // A route without a backend answers 503, and an unknown host name 404.
    let expected = [("live.test", 200), ("r0.w0.s0.test", 503), ("r9.w99.s9.test", 503)];
    for (host, code) in expected {
        wait_for(host, LIMIT, || Ok((status(&mut connect(&fleet, 1)?[0], host)? == code).then_some(())))?;
    }

    let mut times = Vec::new();
    for change in 0..CHANGES {
        hosts.push(format!("new{change}.test"));
        times.push(add_route(&fleet, &hosts)?.as_secs_f64() * 1e3);
    }
    times.sort_by(f64::total_cmp);
    figure("ingress, 10,000 routes: from the API request to a new route's response, median", times[CHANGES / 2], "ms");
    figure("ingress, 10,000 routes: from the API request to a new route's response, maximum", times[CHANGES - 1], "ms");

    let mut idle = connect(&fleet, IDLE_CONNECTIONS)?;
    for connection in &mut idle {
        assert_eq!(status(connection, "live.test")?, 200);
    }
    let proxy = fleet.list(&["ps", "remuda-ingress"])?[0]["pid"].as_u64().context("the proxy has no process")?;
    let private_bytes = Memory::of(u32::try_from(proxy)?)?.private_bytes;
    let name = "ingress, 10,000 routes: private memory of the proxy with 1,000 idle connections";
    figure(name, private_bytes as f64 / 1e6, "MB");
    assert!(private_bytes < MEMORY_MAX_BYTES, "{private_bytes} bytes");
    for (host, code) in expected {
        assert_eq!(status(&mut idle[0], host)?, code, "{host}");
    }
    Ok(())
}
