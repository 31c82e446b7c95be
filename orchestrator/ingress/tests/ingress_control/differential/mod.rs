//! Generated labels and requests, through Traefik and through the compiler and the proxy.
//!
//! Both must choose the same backend, and agree on the status and on the headers in `wire`. The exceptions are in
//! the table of differences in `docs/guides/migrate/from-traefik.md`: `known` accepts some, and the others are not generated.

mod generate;
mod known;
mod traefik;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;

use remuda_ingress::certificates::{self, SELF_SIGNED};
use remuda_ingress::delivery::Encoder;
use remuda_proxy::control::{self, Client};
use remuda_proxy::{Options, Proxy};
use remuda_routes::part::Target;
use remuda_routes::{Backend, Config, Upstream};

use self::generate::Case;
use self::traefik::Traefik;
use self::wire::Backends;
use super::support::{Fleet, Inverter, merged};

#[test]
fn generated_labels_are_served_as_by_traefik() {
    compare(0..4);
}

#[test]
#[ignore = "needs --full"]
fn many_generated_labels_are_served_as_by_traefik() {
    compare(4..24);
}

fn compare(seeds: Range<u64>) {
    let Some(program) = remuda_lab::conda::PEERS.find("traefik") else {
        return remuda_lab::skip("`traefik` is not installed");
    };
    let (backends, mut statuses, mut count) = (Backends::start(), BTreeSet::new(), 0);
    // By the names of the lines that differ.
    let mut differences: BTreeMap<BTreeSet<String>, Vec<String>> = BTreeMap::new();
    for seed in seeds {
        let case = generate::case(seed, &backends);
        let (theirs, (_proxy, ours)) = (Traefik::start(&program, &case), start_proxy(seed, &case));
        for request in &case.requests {
            let [expected, found] = [theirs.addresses, ours].map(|addresses| wire::send(addresses, request));
            let [theirs, ours] = known::unexplained(&case, request, &expected, &found);
            let name =
                |line: &String| line.split(':').next().filter(|name| *name != "status").unwrap_or(line).to_owned();
            let names: BTreeSet<String> = theirs.iter().chain(&ours).map(name).collect();
            if !names.is_empty() {
                let labels = case.labels_for(&request.host).join("\n  ");
                let text = format!("seed {seed}: {request:?}\nTraefik: {theirs:?}\nRemuda: {ours:?}\n  {labels}");
                differences.entry(names).or_default().push(text);
            }
            statuses.extend(expected.into_iter().filter(|line| line.starts_with("status")));
            count += 1;
        }
    }
    println!("{count} requests, with {statuses:?}");
    let shown: Vec<String> = differences.values().map(|all| format!("{} like {}", all.len(), all[0])).collect();
    assert!(shown.is_empty(), "requests differ:\n{}", shown.join("\n\n"));
    for status in [200, 301, 401, 403, 404, 418] {
        assert!(statuses.contains(&format!("status: {status}")), "no request got {status}");
    }
}

/// Returns the addresses for HTTP and HTTPS.
fn start_proxy(seed: u64, case: &Case) -> (Proxy, [SocketAddr; 2]) {
    let mut fleet = Fleet::off();
    fleet.state.certificates.insert(SELF_SIGNED.into(), Arc::new(certificates::self_signed(&Inverter).unwrap()));
    fleet.enable(case.settings.clone());
    let service = |(name, labels): &(String, generate::Labels)| {
        // Traefik finds the auth server by its address, because it has no DNS here.
        let text = |value: &String| value.replace('$', "$$").replace("//127.0.0.1:", "//shared:");
        let labels: serde_json::Map<_, _> =
            labels.iter().map(|(key, value)| (key.clone(), text(value).into())).collect();
        (name.clone(), serde_json::json!({"image": "localhost/app", "labels": labels}))
    };
    let services: serde_json::Map<_, _> = case.services.iter().map(service).collect();
    let warnings = fleet.deploy("s", &serde_json::json!({"services": services}).to_string()).unwrap();
    assert!(warnings.is_empty(), "seed {seed}: {warnings:?}");

    let part = merged(&Encoder::default().bundle(&fleet.state, &fleet.cache, &Inverter));
    let mut config = Config { settings: part.settings.unwrap(), certificates: part.certificates, ..Config::default() };
    config.settings.listeners.values_mut().for_each(|address| *address = (Ipv4Addr::LOCALHOST, 0).into());
    config.routes = part.routes.into_iter().map(|route| (route.name.clone(), route)).collect();
    for (name, targets) in part.upstreams {
        let backend = |target: &Target| Backend { address: (Ipv4Addr::LOCALHOST, target.port).into(), weight: 1 };
        let backends = targets.services.iter().map(backend).collect();
        config
            .upstreams
            .insert(name, Upstream { backends, protocol: targets.protocol, tls: targets.tls, ..Upstream::default() });
    }
    let socket = format!("remuda-differential-{}-{seed}", std::process::id());
    let options = Options { control_socket: socket.clone(), health_port: None, workers: 1, ..Options::default() };
    let proxy = Proxy::start(&options, Box::new(std::io::sink())).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let listeners = runtime.block_on(async {
        let mut client = Client::new(move || control::connect(&socket));
        assert_eq!(client.apply(&config).await.unwrap().problems, [""; 0], "seed {seed}");
        client.status().await.unwrap().listeners
    });
    (proxy, [listeners[&80], listeners[&443]])
}
