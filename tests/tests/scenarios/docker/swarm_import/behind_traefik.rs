//! The stacks behind a real Traefik are imported one at a time under constant requests, as the guide describes.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use remuda_lab::wait_for;
use remuda_tests::size::short_or_full;
use serde_json::{Value, json};

use super::cluster::{Cluster, LIMIT, service};
use super::visitors::Visitors;
use crate::docker_socket::support::{TRAEFIK_OFFLINE, installed, program_image};

const SITES: [&str; 3] = ["shop", "blog", "docs"];
const STORE: &str = "echo $QUERY_STRING >>/data/rows && printf 'Content-Type: text/plain\\n\\nstored'";
const ASK_DATABASE: &str =
    "printf 'Content-Type: text/plain\\n\\n'; timeout 2 wget -qO- db/cgi-bin/write?$QUERY_STRING";

/// A web server that runs `script` for `/cgi-bin/write`, if `condition` succeeds at its start.
fn server(condition: &str, script: &str) -> Value {
    let mut server = service(&format!(
        "mkdir -p /tmp/cgi-bin; cd /tmp/cgi-bin; printf '#!/bin/sh\\n%s\\n' \"$SCRIPT\" >write; chmod +x write; \
         echo up >../index.html; {condition} && httpd -p 80 -h /tmp"
    ));
    server["environment"] = json!({"SCRIPT": script.replace('$', "$$")});
    server
}

fn site(name: &str, mut web: Value, has_database: bool) -> Value {
    web["networks"] = json!(["default", "public"]);
    web["deploy"]["labels"] = json!({
        "traefik.enable": "true",
        format!("traefik.http.routers.{name}.rule"): format!("Host(`{name}.test`)"),
        format!("traefik.http.services.{name}.loadbalancer.server.port"): "80",
    });
    let public = json!({"external": true, "name": "edge_public"});
    let mut file = json!({"version": "3.8", "services": {"web": web}, "networks": {"public": public}});
    if has_database {
        let mut db = server("true", STORE);
        (db["volumes"], file["volumes"]) = (json!(["data:/data"]), json!({"data": {}}));
        file["services"]["db"] = db;
    }
    file
}

/// Traefik has a volume, as it has for its certificates, so it never runs in Swarm and in the fleet at once.
fn edge() -> Value {
    let flags = ["", ".exposedbydefault=false", ".network=edge_public", ".refreshseconds=2"];
    let mut command = flags.map(|flag| format!("--providers.swarm{flag}")).to_vec();
    command.push("--entrypoints.web.address=:80".into());
    let traefik = json!({
        "image": "localhost/traefik:v3", "command": command, "networks": ["public"],
        "ports": [{"target": 80, "published": 80, "mode": "host"}],
        "volumes": ["/var/run/docker.sock:/var/run/docker.sock:ro", "acme:/acme"],
        "deploy": {"endpoint_mode": "dnsrr", "placement": {"constraints": ["node.role == manager"]}},
    });
    json!({"version": "3.8", "services": {"traefik": traefik}, "networks": {"public": {}}, "volumes": {"acme": {}}})
}

fn path(cluster: &Cluster, stack: &str) -> String {
    cluster.fleet.lab.dir().join(format!("{stack}.yml")).display().to_string()
}

fn deploy_in_swarm(cluster: &Cluster, stack: &str) -> Result<String> {
    cluster.docker(&["stack", "deploy", "--resolve-image", "never", "-c", &path(cluster, stack), stack])
}

/// The site of the stack `odd` answers only in Swarm.
fn deploy_all(cluster: &Cluster, with_odd: bool) -> Result<()> {
    let mut docs = server("true", "printf 'Content-Type: text/plain\\n\\nstored'");
    docs["deploy"]["replicas"] = 2.into();
    let files = [
        ("edge", edge()),
        ("shop", site("shop", server("true", ASK_DATABASE), true)),
        ("blog", site("blog", server("true", ASK_DATABASE), true)),
        ("docs", site("docs", docs, false)),
        ("odd", site("odd", server("grep 127.0.0.11 /etc/resolv.conf", "true"), false)),
    ];
    for (stack, file) in files.into_iter().filter(|(stack, _)| with_odd || *stack != "odd") {
        cluster.fleet.file(&format!("{stack}.yml"), &file.to_string())?;
        deploy_in_swarm(cluster, stack)?;
    }
    cluster.wait_for_tasks(if with_odd { 8 } else { 7 })
}

#[test]
fn stacks_move_one_at_a_time_and_the_other_sites_lose_no_request() -> Result<()> {
    let Some(traefik) = installed("traefik") else { return Ok(()) };
    let Some(mut cluster) = Cluster::of("import-proxy", &["h1", "h2"])? else { return Ok(()) };
    cluster.engines[0].load(&program_image(&["localhost/traefik:v3"], &traefik, &TRAEFIK_OFFLINE, None)?)?;
    let is_full = short_or_full(false, true);
    deploy_all(&cluster, is_full)?;
    let address = SocketAddr::new(cluster.fleet.lab.host("h1")?.underlay_ip.parse()?, 80);
    let visitors = Visitors::start(&cluster.fleet.lab.netns("client")?, address, &SITES)?;
    let blocked = cluster.rejected(&["edge"])?;
    ensure!(blocked.contains("docker_socket=read-only"), "{blocked}");
    cluster.fleet.remuda(&["env", "set", "docker_socket=read-only", "isolation=stack"])?;

    for stack in SITES {
        visitors.during(&format!("the import of {stack}"), &[stack], || cluster.import(&[stack]))?;
    }
    if is_full {
        visitors.during("a failed import", &[], || a_site_that_stops_answering_fails_its_import(&cluster))?;
    }
    visitors.during("a deployment to Swarm", &[], || {
        let error = deploy_in_swarm(&cluster, "shop").err().context("Swarm has started a second copy")?;
        ensure!(format!("{error:#}").contains("already exists"), "{error:#}");
        Ok(())
    })?;
    visitors.during("a restart of the agents", &[], || {
        ["h1", "h2"]
            .into_iter()
            .try_for_each(|host| cluster.fleet.lab.kill(host).and_then(|()| cluster.fleet.lab.start(host)))
    })?;
    let (fleet, never) = (&cluster.fleet, "--resolve-image=never");
    let up = |stack: &str| fleet.remuda(&["up", never, "-f", &path(&cluster, stack), "-s", stack]).map(drop);
    let deploy = |stack: &str| fleet.remuda(&["stack", "deploy", never, "-c", &path(&cluster, stack), stack]).map(drop);
    visitors.during("`up` of shop", &[], || up("shop"))?;
    visitors.during("`stack deploy` of blog and docs", &[], || deploy("blog").and_then(|()| deploy("docs")))?;
    if is_full {
        visitors.during("the undo of blog", &["blog"], || cluster.import(&["--undo", "blog"]))?;
        visitors.during("the second import of blog", &["blog"], || cluster.import(&["blog"]))?;
    }
    visitors.during("the import of Traefik", &SITES, || cluster.import(&["edge"]))?;
    visitors.during("`stack deploy` of Traefik", &[], || deploy("edge"))?;
    let enable = ["ingress", "enable", "--from-traefik", &path(&cluster, "edge")];
    wait_for("the host has reported that Swarm no longer holds the port", LIMIT, || {
        let planned = fleet.lab.remuda(&[&enable[..], &["--plan"]].concat())?;
        Ok((!String::from_utf8_lossy(&planned.stderr).contains("docker-proxy")).then_some(()))
    })?;
    visitors.during("the switch to the ingress", &SITES, || {
        fleet.remuda(&["rm", "--yes", "edge/traefik"])?;
        fleet.remuda(&enable).map(drop)
    })?;

    for stack in ["shop", "blog"] {
        let acknowledged = visitors.acknowledged(stack);
        let rows = cluster.shell(&format!("{stack}/db"), "cat /data/rows")?;
        let rows: BTreeSet<usize> = rows.lines().map(str::parse).collect::<Result<_, _>>()?;
        let lost: Vec<_> = acknowledged.iter().filter(|number| !rows.contains(number)).collect();
        ensure!(lost.is_empty() && !acknowledged.is_empty(), "{stack} has lost the writes {lost:?}");
    }
    Ok(())
}

fn a_site_that_stops_answering_fails_its_import(cluster: &Cluster) -> Result<()> {
    // The timeout shortens the final check, but it also limits every step, and Swarm takes about 15 s to stop a service.
    let progress = cluster.rejected(&["--timeout", "45s", "odd"])?;
    ensure!(progress.contains("http://odd.test/ at") && progress.contains("import --undo odd"), "{progress}");
    cluster.import(&["--undo", "odd"])?;
    // The undo has returned the service to its stack.
    let removed = cluster.docker(&["stack", "rm", "odd"])?;
    wait_for("the service is gone", LIMIT, || {
        ensure!(!cluster.docker(&["service", "ls"])?.contains("odd_web"), "{removed}");
        Ok(Some(()))
    })
}
