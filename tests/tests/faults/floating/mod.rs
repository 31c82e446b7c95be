//! A floating address through the failure of its holder, its holder's agent and the server.

mod bird;
mod blocks;
mod ipv6;
mod lease;
mod ports;

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use remuda_abi::addr::METRICS_PORT;
use remuda_lab::fault::Direction;
use remuda_lab::{netns, wait_for};
use remuda_tests::figure;
use remuda_tests::lasting::{Echo, Talkers};
use remuda_tests::stack::{Fleet, text};

use super::{LIMIT, pass};

/// The test listens in these containers.
const STACK: &str = "services:
  web:
    command: [sleep, '86400']
    ports: ['8080:7000', '8081:7001']
    deploy: {placement: {constraints: ['node.hostname == h1']}}
";
const CONNECTIONS: usize = 200;
const ATTEMPT: Duration = Duration::from_millis(100);

/// A backend on h1, which also runs the server and is never cut off.
struct Site {
    _echo: Echo,
    backend: String,
    client: String,
    fleet: Fleet,
}

impl Site {
    fn on(fleet: Fleet) -> Site {
        fleet.deploy("app", STACK).unwrap();
        let (backend, client) = (fleet.netns("app-web-1").unwrap(), fleet.lab.netns("client").unwrap());
        let everywhere = ["[::]:7000", "0.0.0.0:7000"].map(|at| at.parse().unwrap());
        let echo = everywhere.into_iter().find_map(|at| Echo::start(&backend, "web", at).ok()).unwrap();
        Site { _echo: echo, backend, client, fleet }
    }

    /// An address in the hosts' subnet.
    fn address(&self, last: u8) -> IpAddr {
        format!("{}.{last}", self.fleet.lab.state.client.ip.rsplit_once('.').unwrap().0).parse().unwrap()
    }

    /// Adds addresses until one is held by another host than h1, and returns that one with its holder.
    fn announce(&self, mut addresses: impl Iterator<Item = IpAddr>) -> (IpAddr, String) {
        let found = addresses.find_map(|ip| {
            let output = self.fleet.remuda(&["address", "add", &ip.to_string(), "--announce"]).unwrap();
            let is_named = |host: &&str| output.contains(&format!("announced by {host}"));
            let named = self.fleet.lab.host_names().into_iter().find(is_named).expect(&output);
            // If a claim is late, a second candidate takes the address too, and one of the two then releases it.
            let holder = self.wait_for_holders(ip, 1).remove(0);
            if holder != named {
                self.wait_for_conflict(named);
            }
            (holder != "h1").then_some((ip, holder))
        });
        found.unwrap()
    }

    /// The hosts whose kernel has the address.
    fn holders(&self, ip: IpAddr) -> Vec<String> {
        let has_it =
            |host: &&str| self.fleet.lab.output(host, &["ip", "-br", "address"]).unwrap().contains(&format!(" {ip}/"));
        self.fleet.lab.host_names().into_iter().filter(has_it).map(str::to_owned).collect()
    }

    fn wait_for_holders(&self, ip: IpAddr, count: usize) -> Vec<String> {
        let look = || {
            let holders = self.holders(ip);
            anyhow::ensure!(holders.len() == count, "{holders:?} hold it");
            Ok(Some(holders))
        };
        wait_for(&format!("{count} hosts hold {ip}"), LIMIT, look).unwrap()
    }

    fn wait_for_move(&self, ip: IpAddr, from: &str) {
        let has_moved = || Ok(matches!(&self.holders(ip)[..], [one] if one != from).then_some(()));
        wait_for("the address moves", 2 * LIMIT, has_moved).unwrap();
    }

    fn connect(&self, to: SocketAddr, limit: Duration) -> std::io::Result<TcpStream> {
        netns::inside(&self.client, || TcpStream::connect_timeout(&to, limit)).unwrap()
    }

    fn wait_for_service(&self, ip: IpAddr) {
        wait_for("a connection succeeds", LIMIT, || Ok(Some(self.connect((ip, 8080).into(), ATTEMPT)?))).unwrap();
    }

    /// Opens a connection whose client never sends. The result checks that data from the backend arrives.
    fn download(&self, ip: IpAddr) -> impl FnMut() + use<> {
        let any: IpAddr = if ip.is_ipv4() { [0; 4].into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let listener = netns::inside(&self.backend, || TcpListener::bind((any, 7001))).unwrap().unwrap();
        let mut client = self.connect((ip, 8081).into(), LIMIT).unwrap();
        let mut server = listener.accept().unwrap().0;
        client.set_read_timeout(Some(LIMIT)).unwrap();
        move || {
            server.write_all(b"!").unwrap();
            client.read_exact(&mut [0]).expect("a client that only receives");
        }
    }

    fn metric(&self, host: &str, name: &str) -> u64 {
        let url = format!("http://127.0.0.1:{METRICS_PORT}/metrics");
        let page = self.fleet.lab.output(host, &["curl", "-sS", "--max-time", "5", &url]).unwrap();
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
        value.unwrap_or_else(|| panic!("no {name} in {page}"))
    }

    /// The agent publishes the counter after it has released the address.
    fn wait_for_conflict(&self, host: &str) {
        let is_counted = || Ok((self.metric(host, "remuda_floating_conflicts_total") >= 1).then_some(()));
        wait_for(&format!("the former holder {host} counts the conflict"), LIMIT, is_counted).unwrap();
    }

    fn end(self) {
        let name = self.fleet.lab.name.clone();
        drop(self);
        assert_eq!(remuda_lab::residue(&name), Vec::<String>::new());
    }
}

#[test]
fn another_host_takes_over_without_a_server_and_no_connection_breaks() {
    let mut site = Site::on(Fleet::up("f-float", 4).unwrap());
    let (ip, holder) = site.announce((200..220).map(|last| site.address(last)));
    site.wait_for_service(ip);
    let talkers = Talkers::start(&site.client);
    talkers.open(&[(ip, 8080).into()], CONNECTIONS).unwrap();
    let mut download = site.download(ip);
    site.fleet.lab.kill("server").unwrap();

    // The holder keeps its carrier, so it does not notice and there are two holders.
    let partition = site.fleet.lab.one_way(&holder, Direction::Both).unwrap();
    let began = Instant::now();
    site.wait_for_service(ip);
    figure::seconds("new connections to a floating address after its holder is cut off", began.elapsed());
    download();
    assert_eq!(talkers.heard(), (CONNECTIONS, Vec::new()));
    let successor = site.wait_for_holders(ip, 2).into_iter().find(|host| *host != holder).unwrap();
    // The agent publishes the gauge after it has taken and announced the address.
    let gauge = format!("remuda_floating_address_held{{address=\"{ip}\"}}");
    let is_reported = || Ok((site.metric(&successor, &gauge) == 1).then_some(()));
    wait_for("the successor reports the address", LIMIT, is_reported).unwrap();

    partition.heal().unwrap();
    assert_eq!(site.wait_for_holders(ip, 1), [successor]);
    site.wait_for_conflict(&holder);
    download();
    assert_eq!(talkers.heard(), (CONNECTIONS, Vec::new()));
    drop(talkers);
    site.end();
}

#[test]
fn the_address_leaves_a_holder_that_sends_but_does_not_receive() {
    let site = Site::on(Fleet::up("f-float-inbound", 3).unwrap());
    let (ip, holder) = site.announce((200..220).map(|last| site.address(last)));
    site.wait_for_service(ip);
    let (fault, began) = (site.fleet.lab.one_way(&holder, Direction::ToHost).unwrap(), Instant::now());
    site.wait_for_service(ip);
    figure::seconds("new connections to a floating address after its holder stops receiving", began.elapsed());
    let successor = site.wait_for_holders(ip, 2).into_iter().find(|host| *host != holder).unwrap();
    fault.heal().unwrap();
    assert_eq!(site.wait_for_holders(ip, 1), [successor]);
    site.wait_for_service(ip);
    site.end();
}

#[test]
fn a_standby_that_receives_nothing_takes_nothing_and_a_holder_without_an_agent_gives_the_address_up() {
    let mut site = Site::on(Fleet::up("f-float-deaf", 3).unwrap());
    let (ip, holder) = site.announce((200..220).map(|last| site.address(last)));
    site.wait_for_service(ip);
    let standby = if holder == "h2" { "h3" } else { "h2" };
    let takeovers = site.metric(standby, "remuda_floating_takeovers_total");
    let fault = site.fleet.lab.one_way(standby, Direction::ToHost).unwrap();
    pass(Duration::from_secs(4));
    assert_eq!(site.holders(ip), [holder.as_str()]);
    assert_eq!(site.metric(standby, "remuda_floating_takeovers_total"), takeovers);
    fault.heal().unwrap();

    let talkers = Talkers::start(&site.client);
    talkers.open(&[(ip, 8080).into()], CONNECTIONS).unwrap();
    pass(Duration::from_secs(2));
    let holder = site.wait_for_holders(ip, 1).remove(0);
    site.fleet.lab.kill(&holder).unwrap();
    site.wait_for_move(ip, &holder);
    site.wait_for_service(ip);
    assert_eq!(talkers.heard(), (CONNECTIONS, Vec::new()));
    drop(talkers);
    site.end();
}

#[test]
fn the_last_host_takes_the_address() {
    let site = Site::on(Fleet::up("f-float-last", 2).unwrap());
    let (ip, holder) = site.announce((200..220).map(|last| site.address(last)));
    let fault = site.fleet.lab.one_way(&holder, Direction::Both).unwrap();
    wait_for("h1 takes it", LIMIT, || Ok(site.holders(ip).contains(&"h1".to_owned()).then_some(()))).unwrap();
    site.wait_for_service(ip);
    fault.heal().unwrap();
    site.end();
}

#[test]
#[ignore = "needs --full"]
fn the_address_outlives_its_agent_exposes_no_port_of_the_host_and_is_released() {
    let mut site = Site::on(Fleet::up("f-float-agent", 3).unwrap());
    let (ip, holder) = site.announce((200..220).map(|last| site.address(last)));
    let (address, lab) = (ip.to_string(), &site.fleet.lab);
    site.wait_for_service(ip);
    let trace = site.fleet.remuda(&["trace", "--from", "outside", "--to", &format!("{ip}:8080")]).unwrap();
    assert!(trace.contains(&format!("{holder} announces")), "{trace}");
    println!("{trace}\n{}", site.fleet.remuda(&["address", "ls"]).unwrap());
    let own = Echo::start(&lab.netns(&holder).unwrap(), "host", "0.0.0.0:2222".parse().unwrap()).unwrap();
    site.connect((lab.host(&holder).unwrap().underlay_ip.parse::<IpAddr>().unwrap(), 2222).into(), LIMIT).unwrap();
    assert!(site.connect((ip, 2222).into(), ATTEMPT * 5).is_err(), "the host's own port is open");

    site.fleet.lab.kill(&holder).unwrap();
    for is_down in [true, false] {
        pass(Duration::from_secs(4));
        assert_eq!(site.holders(ip), [holder.as_str()], "agent down: {is_down}");
        site.fleet.lab.output("client", &["ip", "neighbour", "flush", "all"]).unwrap();
        site.connect((ip, 8080).into(), LIMIT).unwrap();
        let listed = site.fleet.list(&["address", "ls"]).unwrap();
        assert_eq!(text(&listed.iter().find(|one| one["address"] == *address).unwrap()["announce"], "host"), holder);
        if is_down {
            site.fleet.lab.start(&holder).unwrap();
        }
    }
    assert_eq!(site.metric(&holder, "remuda_floating_takeovers_total"), 0);

    site.fleet.remuda(&["host", "drain", &holder]).unwrap();
    wait_for("it moves", LIMIT, || Ok(matches!(&site.holders(ip)[..], [one] if *one != holder).then_some(()))).unwrap();
    site.fleet.remuda(&["address", "rm", &address]).unwrap();
    site.wait_for_holders(ip, 0);
    drop(own);
    site.end();
}

#[test]
#[ignore = "needs --full"]
fn draining_a_holder_without_an_agent_prints_the_command_that_moves_the_address() {
    let mut site = Site::on(Fleet::up("f-float-drain", 3).unwrap());
    let (ip, holder) = site.announce((200..220).map(|last| site.address(last)));
    site.fleet.lab.kill(&holder).unwrap();
    let lab = &site.fleet.lab;
    let is_noticed = || {
        let hosts = site.fleet.list(&["hosts"])?;
        Ok(hosts.iter().any(|host| host["name"] == *holder && host["state"] == "control-lost").then_some(()))
    };
    wait_for("the server misses the agent", LIMIT, is_noticed).unwrap();

    let said = String::from_utf8(lab.remuda(&["host", "drain", &holder, "--detach"]).unwrap().stderr).unwrap();
    let warning = said.lines().find(|line| line.starts_with(&format!("warning: {ip} stays on {holder}")));
    let command: Vec<&str> = warning.expect(&said).split('`').nth(1).expect(&said).split(' ').collect();
    lab.output(&holder, &command).unwrap();
    assert_ne!(site.wait_for_holders(ip, 1), [holder]);
    site.wait_for_service(ip);
    site.end();
}

#[test]
#[ignore = "needs --full"]
fn an_address_in_use_is_not_taken_and_a_host_that_leaves_releases_its_own() {
    let site = Site::on(Fleet::up("f-float-use", 2).unwrap());
    let used = site.fleet.lab.state.client.ip.clone();
    let error = site.fleet.remuda(&["address", "add", &used, "--announce"]).unwrap_err().to_string();
    assert!(error.contains("in use by"), "{error}");
    assert_eq!(site.holders(used.parse().unwrap()), [""; 0]);
    let trace = site.fleet.lab.remuda(&["trace", "--from", "outside", "--at", "h1", "--to", &format!("{used}:8080")]);
    let trace = trace.unwrap();
    assert!(
        !trace.status.success() && String::from_utf8_lossy(&trace.stdout).contains("no host announces"),
        "{trace:?}"
    );
    site.fleet.remuda(&["address", "rm", &used]).unwrap();

    let (ip, holder) = site.announce((200..220).map(|last| site.address(last)));
    let host = site.fleet.lab.host(&holder).unwrap();
    site.fleet.lab.output(&holder, &[&host.argv[0], "leave", "--data-dir", host.data_dir.to_str().unwrap()]).unwrap();
    wait_for("only h1 holds it", LIMIT, || Ok((site.holders(ip) == ["h1"]).then_some(()))).unwrap();
    site.wait_for_service(ip);
    site.end();
}
