//! Collects what the fleet has written and what it answers.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_tests::stack::{Fleet, text};
use serde_json::Value;

use super::markers::Place;

const OPENAPI: &str = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../orchestrator/src/http/openapi.json"));
/// Routes that never end, or that return only what the caller supplies or causes.
const SKIPPED: [&str; 7] = ["/v1/watch", "/v1/login/", "/exec", "/forward", "/dns", "/trace", "/archive"];
/// The values of the parameters in paths. A new route with a parameter needs a line.
const OBJECTS: [(&str, &[&str]); 17] = [
    ("catalog-entries/{catalog}/{entry}", &["team/blog"]),
    ("configs/{name}", &["shop_motd"]),
    ("containers/{name}", &["shop-web-1"]),
    ("docker/{path}", &["info", "services", "tasks", "secrets", "configs", "swarm", "nodes"]),
    ("hosts/{name}", &["h1", "h2"]),
    ("networks/{name}", &["shop_default"]),
    ("suggestions/{name}", &["shop"]),
    ("providers/{name}", &["corp", "directory"]),
    ("registries/{address}", &[super::peers::REGISTRY]),
    ("secrets/{name}", &["shop_word", "by-hand"]),
    ("services/{stack}/{service}", &["shop/web", "blog/web", "remuda-ingress/proxy"]),
    ("revisions/{revision}", &["1"]),
    ("stacks/{stack}", &["shop", "blog"]),
    ("users/{name}", &["ann"]),
    ("volume-operations/{id}", &["OPERATION"]),
    ("volume-targets/{name}", &["vault"]),
    ("volumes/{name}", &["shop_data"]),
];

/// The command lines of all processes, sampled until [`Processes::finish`].
pub struct Processes(mpsc::Sender<()>, JoinHandle<BTreeSet<Vec<u8>>>);

impl Processes {
    pub fn watch() -> Processes {
        let (stop, stopped) = mpsc::channel();
        let sample = move || {
            let mut lines = BTreeSet::new();
            while stopped.recv_timeout(Duration::from_millis(50)) == Err(RecvTimeoutError::Timeout) {
                let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
                lines.extend(entries.filter_map(|entry| fs::read(entry.path().join("cmdline")).ok()));
            }
            lines
        };
        Processes(stop, std::thread::spawn(sample))
    }

    pub fn finish(self, expected: &[&str]) -> Result<Place> {
        drop(self.0);
        let lines = self.1.join().ok().context("the sampling panicked")?;
        for program in expected {
            let runs =
                |line: &Vec<u8>| line.split(|byte| *byte == 0).take(1).any(|name| name.ends_with(program.as_bytes()));
            ensure!(lines.iter().any(runs), "no {program} was seen");
        }
        Ok(Place { name: "a command line".into(), content: lines.into_iter().flatten().collect() })
    }
}

pub fn support_bundle(fleet: &Fleet) -> Result<Place> {
    let path = fleet.lab.dir().join("bundle.tar.gz").display().to_string();
    fleet.remuda(&["support-bundle", &path])?;
    let content = Command::new("tar").args(["-xzOf", &path]).output()?.stdout;
    ensure!(String::from_utf8_lossy(&content).contains("shop-web-1"), "the bundle has no containers");
    Ok(Place { name: "the support bundle".into(), content })
}

/// The stores and logs of the server and the agents.
pub fn files(fleet: &Fleet) -> Result<Vec<Place>> {
    let (mut places, state) = (Vec::new(), &fleet.lab.state);
    let roots = state.hosts.iter().map(|host| &host.data_dir).chain(state.server.iter().map(|server| &server.data_dir));
    roots.for_each(|root| read_tree(root, &mut places));
    for name in ["/state.redb", "/remuda.log"] {
        ensure!(places.iter().any(|place| place.name.ends_with(name)), "no file is called {name}");
    }
    Ok(places)
}

fn read_tree(directory: &Path, places: &mut Vec<Place>) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        match entry.file_type() {
            // The engine's files include the containers' own.
            Ok(kind) if kind.is_dir() && entry.file_name() != "docker" => read_tree(&entry.path(), places),
            // The agent keeps a copy of the program for the proxy.
            Ok(kind) if kind.is_file() && entry.metadata().is_ok_and(|file| file.len() < 32 << 20) => {
                let content = fs::read(entry.path()).unwrap_or_default();
                places.push(Place { name: format!("file {}", entry.path().display()), content });
            }
            _ => {}
        }
    }
}

fn paths(fleet: &Fleet) -> Result<Vec<String>> {
    let api: Value = serde_json::from_str(OPENAPI)?;
    let routes = api["paths"].as_object().context("no paths")?.iter().filter(|(_, route)| route["get"].is_object());
    let mut paths: Vec<String> = routes.map(|(path, _)| path.clone()).collect();
    paths.retain(|path| !SKIPPED.iter().any(|part| path.ends_with(part) || path.starts_with(part)));
    for (pattern, names) in OBJECTS {
        let resource = pattern.split('/').next().unwrap_or_default();
        let fill =
            |path: &String| names.iter().map(|name| path.replace(pattern, &format!("{resource}/{name}"))).collect();
        paths = paths.iter().flat_map::<BTreeSet<_>, _>(fill).collect();
    }
    ensure!(paths.iter().all(|path| !path.contains('{')), "a parameter has no value: {paths:?}");
    let operations = fleet.list(&["volume", "operations"])?;
    let id = text(operations.first().context("no volume operation")?, "id");
    Ok(paths.iter().map(|path| path.replace("OPERATION", id)).collect())
}

/// The response of every route that reads, with its headers.
pub fn responses(fleet: &Fleet, role: &str, key: &str) -> Result<Vec<Place>> {
    let (paths, state, directory) = (paths(fleet)?, &fleet.lab.state, fleet.lab.dir().join(format!("as-{role}")));
    let (api, ca) = state.api.as_ref().zip(state.ca.as_ref()).context("the lab has no server")?;
    let header = fleet.file("header", &format!("Authorization: Bearer {key}"))?;
    let mut curl = Command::new("curl");
    curl.args([
        "--no-progress-meter",
        "--include",
        "--create-dirs",
        "--noproxy",
        "*",
        "--max-time",
        "60",
        "--parallel",
    ]);
    curl.args(["--parallel-max", "3", "--header", &format!("@{}", header.display()), "--cacert"]).arg(ca);
    for (index, path) in paths.iter().enumerate() {
        curl.arg(format!("{api}{path}")).arg("--output").arg(directory.join(index.to_string()));
    }
    curl.status()?;
    let read = |(index, path): (usize, &String)| {
        let name = format!("{role} GET {path}");
        Ok(Place { content: fs::read(directory.join(index.to_string())).context(name.clone())?, name })
    };
    let places: Vec<Place> = paths.iter().enumerate().map(read).collect::<Result<_>>()?;
    let is_ok = |place: &Place| place.content.split(|byte| *byte == b' ').nth(1) == Some(b"200");
    let failed: Vec<_> = places.iter().filter(|place| !is_ok(place)).map(|place| &place.name).collect();
    let allowed = if role == "administrator" { places.len() / 5 } else { places.len() * 4 / 5 };
    ensure!(failed.len() <= allowed, "{} of {} requests failed: {failed:?}", failed.len(), places.len());
    Ok(places)
}
