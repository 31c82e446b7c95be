//! Backends that refuse or ignore connections, and updates that are judged by their traffic.

mod load;
mod rollouts;

use std::time::{Duration, Instant};

use remuda_lab::{netns, wait_for, wait_until};
use remuda_tests::figure;
use remuda_tests::stack::{Fleet, text};

use self::load::{Load, Worker, answers, failures, serve};
use crate::diagnosis::Diagnosis;

const LIMIT: Duration = Duration::from_secs(30);
const REPLICAS: [&str; 3] = ["app-web-1", "app-web-2", "app-web-3"];
const BROKEN: &str = REPLICAS[1];
/// The test serves port 8000 itself, inside the containers' namespaces.
const STACK: &str = "services:
  web:
    command: [sleep, '86400']
    ports: ['8080:8000']
    deploy: {replicas: 3}
    x-remuda: {eject: true}
  client:
    command: [sleep, '86400']
";

/// A fleet that runs the stack `app`.
struct App(Diagnosis);

impl App {
    fn up(name: &str, stack: &str) -> App {
        let app = App(Diagnosis(Fleet::up(name, 2).unwrap()));
        app.0.deploy("app", stack).unwrap();
        app
    }

    fn serve(&self, name: &str) -> Worker {
        serve(&self.0.netns(name).unwrap(), name, 512, Duration::ZERO)
    }

    fn vip(&self) -> String {
        let service = serde_json::from_str(&self.0.remuda(&["inspect", "app/web"]).unwrap()).unwrap();
        format!("{}:8000", text(&service, "vip"))
    }

    /// From a container to the VIP.
    fn inside(&self, per_second: u32) -> Load {
        Load::start(&self.0.netns("app-client-1").unwrap(), &self.vip(), per_second)
    }

    /// From outside to a port of the first host.
    fn outside(&self, port: u16, per_second: u32) -> Load {
        let address = format!("{}:{port}", self.0.lab.state.hosts[0].underlay_ip);
        Load::start(&self.0.lab.netns("client").unwrap(), &address, per_second)
    }

    /// Returns how long it took until the name of the service had this many addresses.
    fn wait_for_addresses(&self, count: usize) -> Duration {
        let (client, begin) = (self.0.netns("app-client-1").unwrap(), Instant::now());
        let dig = || netns::output(&client, &["dig", "+short", "@169.254.169.250", "web"]).unwrap();
        wait_until(&format!("web has {count} addresses"), LIMIT, || dig().lines().count() == count).unwrap();
        begin.elapsed()
    }

    fn events(&self, kind: &str) -> Vec<String> {
        let events = self.0.list(&["events"]).unwrap();
        let chosen = events.iter().filter(|event| event["kind"] == kind);
        chosen.map(|event| format!("{}: {}", text(event, "object"), text(event, "message"))).collect()
    }

    /// Waits for one output with all `parts`. An ejection can expire between two commands, and then begins again.
    fn prints(&self, args: &[&str], parts: &[&str]) {
        let output = wait_for(&format!("{args:?} prints {parts:?}"), LIMIT, || {
            let output = self.0.remuda(args)?;
            anyhow::ensure!(parts.iter().all(|part| output.contains(part)), "{output}");
            Ok(Some(output))
        });
        println!("{args:?}:\n{}", output.unwrap());
    }
}

#[test]
fn a_refusing_backend_costs_few_connections_leaves_dns_and_returns() {
    let app = App::up("eject", STACK);
    let [_first, second, _third] = REPLICAS.map(|name| app.serve(name));
    // Each server has one thread. If it stalls, all of its clients wait, and that is not a failure of the product.
    let start_load = || Load::with_read_timeout(&app.0.netns("app-client-1").unwrap(), &app.vip(), 200, LIMIT);
    let load = start_load();
    assert!(answers(&load.next(200), BROKEN) > 0);
    // Closing a listener resets the connections in its accept queue, which is long if its thread was starved.
    let before = load.stop();
    drop(second);
    let load = start_load();
    figure::seconds("a refusing backend leaves DNS", app.wait_for_addresses(2));
    app.prints(&["why", BROKEN], &["ejected", "refused connections to port 8000", "failing since", "connect latency"]);
    app.prints(&["ps"], &["unhealthy", "ejected: it refused"]);
    app.prints(&["trace", "--from", "app-client-1", "--to", &app.vip()], &["app-web-2 is ejected"]);
    app.prints(&["top", "--once"], &["FAILING SINCE", BROKEN, " ms"]);
    let _second = app.serve(BROKEN);
    wait_until("it gets connections again", LIMIT, || answers(&load.next(20), BROKEN) > 0).unwrap();
    app.wait_for_addresses(3);
    let results = [before, load.stop()].concat();
    figure::count("connections that failed at 200 per second", failures(&results));
    assert!((1..=10).contains(&failures(&results)), "{} of {} failed", failures(&results), results.len());
    assert!(app.events("container-ejected").iter().all(|event| event.starts_with(BROKEN)));
}

#[test]
#[ignore = "needs --full"]
fn outside_clients_alone_eject_a_refusing_backend_and_an_ignoring_one() {
    let app = App::up("eject-port", STACK);
    let _others = [REPLICAS[0], REPLICAS[2]].map(|name| app.serve(name));
    for (count, how) in [(1, "refused"), (2, "did not answer")] {
        let _stuck = (count == 2).then(|| serve(&app.0.netns(BROKEN).unwrap(), BROKEN, 0, LIMIT * 10));
        app.wait_for_addresses(3);
        let load = app.outside(8080, 100);
        figure::seconds(&format!("a backend that {how} outside clients leaves DNS"), app.wait_for_addresses(2));
        wait_until("the published port avoids it", LIMIT, || failures(&load.next(50)) == 0).unwrap();
        figure::count(&format!("outside connections that it {how}, at 100 per second"), failures(&load.stop()));
        let events = app.events("container-ejected");
        assert!(
            events.len() == count && events[count - 1].starts_with(BROKEN) && events[count - 1].contains(how),
            "{events:?}"
        );
    }
}

#[test]
#[ignore = "needs --full"]
fn slow_backends_and_a_closed_port_eject_nothing_but_one_that_ignores_connections_is_ejected() {
    let app = App::up("eject-slow", STACK);
    for backlog in [5, 128] {
        let _slow = REPLICAS.map(|name| serve(&app.0.netns(name).unwrap(), name, backlog, Duration::from_millis(300)));
        assert!(failures(&app.inside(200).next(1000)) > 0, "the backends are overloaded");
    }
    let [_first, second, _third] = REPLICAS.map(|name| app.serve(name));
    let closed = Load::start(&app.0.netns("app-client-1").unwrap(), &app.vip().replace(":8000", ":8009"), 100);
    let load = app.inside(200);
    assert_eq!((failures(&closed.next(400)), app.events("container-ejected")), (400, vec![]));
    drop((closed, load, second));

    let _stuck = serve(&app.0.netns(BROKEN).unwrap(), BROKEN, 0, LIMIT * 10);
    let load = app.inside(200);
    figure::seconds("a backend that ignores connections leaves DNS", app.wait_for_addresses(2));
    load.next(200);
    figure::count("connections that it ignored at 200 per second", failures(&load.stop()));
    assert!(app.events("container-ejected")[0].starts_with(BROKEN));
}

#[test]
#[ignore = "needs --full"]
fn a_host_avoids_a_refusing_backend_while_its_agent_is_down_and_detaches_the_program_when_it_is_off() {
    let mut app = App::up("eject-alone", STACK);
    let [_first, second, _third] = REPLICAS.map(|name| app.serve(name));
    let client = app.0.containers().unwrap().into_iter().find(|container| container["service"] == "client").unwrap();
    let (host, load) = (text(&client, "host"), app.inside(200));
    let pins = ["h1", "h2"].map(|host| app.0.lab.host(host).unwrap().bpf_dir.join("links/sock_handshake"));
    let links = || pins.iter().filter(|pin| pin.exists()).count();
    wait_until("both hosts follow handshakes", LIMIT, || links() == 2).unwrap();
    app.0.lab.kill(host).unwrap();
    drop(second);
    load.next(400);
    app.0.lab.start(host).unwrap();
    app.wait_for_addresses(2);
    let failed = failures(&load.stop());
    assert!((1..=10).contains(&failed), "{failed} failed");
    app.0.deploy("app", &STACK.replace("eject: true", "eject: false")).unwrap();
    app.wait_for_addresses(3);
    wait_until("no host follows handshakes", LIMIT, || links() == 0).unwrap();
}
