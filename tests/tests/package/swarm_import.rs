//! Follows the guide that imports a running Swarm, on hosts that have never had Remuda.

use crate::manual::follow_on;
use crate::site::{DEB, Site};
use std::fs;

/// The machine's kernel may lack IPVS, so the services use neither VIPs nor the routing mesh.
const STACK: &str = r#"
version: "3.8"
services:
  web:
    image: localhost/nginx:1.27
    ports: [{target: 80, published: 8000, mode: host}]
    deploy: {mode: global, endpoint_mode: dnsrr}
  db:
    image: localhost/redis:7
    command: [redis-server, --dir, /data, --appendonly, "yes"]
    volumes: [data:/data]
    secrets: [password]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role == worker]}}
volumes: {data: {}}
secrets: {password: {file: password}}
"#;

#[test]
#[ignore = "needs --full"]
fn the_guide_takes_over_a_swarm_and_the_services_outlive_it() {
    let site = Site::boot(2).unwrap();
    site.load_images().unwrap();
    let (h1, h2) = (&site.hosts[0], &site.hosts[1]);
    let token = h1.sh("docker swarm init --advertise-addr 192.0.2.1 >&2; docker swarm join-token -q worker").unwrap();
    h2.sh(&format!("docker swarm join --token {} 192.0.2.1", token.trim())).unwrap();
    h1.write("stack.yml", STACK.as_bytes()).unwrap();
    h1.sh(
        "printf hunter2 >password; docker stack deploy --resolve-image never -c stack.yml blog; rm stack.yml password",
    )
    .unwrap();
    h2.retry("docker exec $(docker ps -qf name=blog_db) redis-cli set post hello").unwrap();
    h1.retry("[ $(docker stack ps blog | grep -c 'Running  *Running') = 3 ]").unwrap();
    for host in &site.hosts {
        host.sh(&format!("apt install -y {DEB}")).unwrap();
    }

    let page = fs::read_to_string(crate::repository("docs/guides/migrate/import-a-swarm.md")).unwrap();
    let transcript = follow_on(&site, &page, "");
    assert!(transcript.contains("The tunnel uses UDP port 4790"), "{transcript}");
    assert!(!transcript.contains("\"live-restore\": true"), "{transcript}");
    let read = "remuda exec blog/db -- sh -c 'redis-cli get post; cat /run/secrets/password'";
    assert_eq!(h1.sh(read).unwrap(), "hello\nhunter2");
    for host in &site.hosts {
        assert_eq!(host.sh("docker info --format '{{.Swarm.LocalNodeState}}'").unwrap(), "inactive\n");
        assert!(site.get(&format!("http://{}:8000/", host.ip)).unwrap().contains("Welcome to nginx"));
    }
}
