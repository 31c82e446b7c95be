//! Containers from images, each host with an engine of its own; the images are stand-ins (`remuda_lab::image`).
//!
//! Figures are printed (`cargo xtask bench docker` measures them); what is asserted is that a thing happens, and what must not.

mod adoption;
mod applications;
mod bad_edits;
mod data;
mod differential;
mod gate;
mod images;
mod leaks;
mod pre_start;
mod rejoin;
mod scale;
mod semantics;
mod swarm_import;
mod volume_data;

/// These tests run in one process and reuse fleets; see [`remuda_tests::shared`].
#[path = ""]
mod shared_fleet {
    use super::{LIMIT, corpus, ours_everywhere, page, pages, shared};

    mod beside;
    mod catalog;
    mod hms;
    mod login_tests;
    mod secrets;
    mod swarm_app;
    mod trouble;
}

use remuda_lab::{residue, wait_for};
use remuda_tests::shared::Shared;
use remuda_tests::stack::Fleet;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// For what has to happen: no promise, but after this it is stuck.
const LIMIT: Duration = Duration::from_secs(60);

/// Three hosts whose engines have these images; `None` where no engine can run.
fn fleet(name: &str, images: &[(&str, u16)]) -> Option<Fleet> {
    let fleet = Fleet::with_docker(name, 3).unwrap()?;
    images.iter().for_each(|(image, port)| fleet.lab.load_image(image, *port).unwrap());
    Some(fleet)
}

/// The same, shared with other tests. It is checked for leftovers when the process exits.
fn shared(images: &[(&str, u16)]) -> Option<Shared> {
    let fleet = Shared::with_docker(3).unwrap()?;
    images.iter().for_each(|(image, port)| fleet.lab.load_image(image, *port).unwrap());
    Some(fleet)
}

/// A health check that passes once `/tmp/ready` exists. Each run is a `docker exec`, so it is frequent only until then.
fn readiness_check() -> Value {
    json!({"test": "test -e /tmp/ready", "interval": "5s", "start_interval": "500ms", "start_period": "120s"})
}

/// Ends it and says what it left.
fn end(fleet: Fleet) {
    let name = fleet.lab.name.clone();
    drop(fleet);
    assert_eq!(residue(&name), Vec::<String>::new());
}

/// Names of the containers in a host's engine that are ours, holders too, running or not.
fn ours(fleet: &Fleet, host: &str) -> Vec<String> {
    let all = fleet.lab.engine(host).unwrap().containers().unwrap();
    let mut names: Vec<String> = all.iter().filter(|c| c["Labels"]["io.remuda.node"].is_string()).map(name).collect();
    names.sort();
    names
}

/// The same of all hosts.
fn ours_everywhere(fleet: &Fleet) -> Vec<String> {
    fleet.lab.host_names().iter().flat_map(|host| ours(fleet, host)).collect()
}

fn name(container: &Value) -> String {
    container["Names"][0].as_str().unwrap_or_default().trim_start_matches('/').to_owned()
}

/// What `curl` at the outside client gets of this address: the page, if it is a 200.
fn page(fleet: &Fleet, url: &str) -> anyhow::Result<String> {
    fleet.lab.output("client", &["curl", "--silent", "--show-error", "--fail", "--max-time", "5", url])
}

/// The pages of a published port of every host, in the order of hosts.
fn pages(fleet: &Fleet, port: u16) -> Vec<String> {
    let hosts = &fleet.lab.state.hosts;
    let page = |ip: &str| {
        let url = format!("http://{ip}:{port}/");
        wait_for(&format!("{url} answers"), LIMIT, || page(fleet, &url).map(Some)).unwrap()
    };
    hosts.iter().map(|host| page(&host.underlay_ip)).collect()
}

/// A directory of `tests/corpus`, which has files as users write them.
fn corpus(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(name)
}
