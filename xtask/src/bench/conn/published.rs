//! `bench published`: HTTP requests per CPU-second through a published port, compared with HAProxy and nftables DNAT.

use std::fs;

use anyhow::Result;

use super::{NODE_PORT, PUBLISHED, TARGET};
use crate::bench::cpu;
use crate::bench::fleet::Fleet;
use crate::bench::listening::{Scratch, Server};
use crate::bench::nat_table::{NatTable, NodePort, Tool};
use crate::bench::peers::KernelVxlan;
use crate::bench::report::Report;

const ROUNDS: usize = 11;
const PROXY_PORT: u16 = 8081;
const BODY_BYTES: usize = 1024;

const DIRECT: &str = "no load balancer, host process";
const REMOTE: &str = "remuda, remote backend";
const LOCAL: &str = "remuda, local backend";
const HAPROXY: &str = "HAProxy in TCP mode, remote backend";
const NFT_REMOTE: &str = "nftables DNAT, remote backend";
const NFT_LOCAL: &str = "nftables DNAT, local backend";
/// Each is reported as the first divided by the second. The last two are the most that any load balancer could reach.
const RATIOS: [(&str, &str); 7] = [
    (REMOTE, HAPROXY),
    (REMOTE, NFT_REMOTE),
    (LOCAL, NFT_LOCAL),
    (REMOTE, DIRECT),
    (LOCAL, DIRECT),
    (DIRECT, HAPROXY),
    (DIRECT, NFT_REMOTE),
];

pub fn run() -> Result<()> {
    let (fleet, scratch) = (Fleet::published(PUBLISHED, TARGET)?, Scratch::new("published")?);
    let [first, second] = fleet.hosts.as_slice() else { anyhow::bail!("this benchmark needs two hosts") };
    let kernel = KernelVxlan::build([&first.netns, &second.netns], [&first.ip, &second.ip])?;
    fs::write(scratch.0.join("index.html"), [b'x'; BODY_BYTES])?;
    let config = scratch.nginx_config(TARGET)?;
    let nginx = ["taskset", "-c", "1", "nginx", "-e", "stderr", "-c", &config];
    let start = |namespace: &String| Server::start(namespace, &nginx, &TARGET.to_string());
    let _backends = [start(&fleet.containers[1].netns)?, start(&kernel.netns(1))?, start(&second.netns)?];
    let backend = format!("{}:{TARGET}", KernelVxlan::address(1)).parse()?;
    let _proxy = haproxy(&first.netns, &scratch, backend)?;
    let dnat = |host: &str, hides_client| {
        NatTable::publish(Tool::Nftables, 1, host, &NodePort { port: NODE_PORT, backend, hides_client })
    };
    let _tables = [dnat(&first.netns, true)?, dnat(&second.netns, false)?];
    let paths = [
        (DIRECT, second, TARGET),
        (REMOTE, first, PUBLISHED),
        (HAPROXY, first, PROXY_PORT),
        (NFT_REMOTE, first, NODE_PORT),
        (LOCAL, second, PUBLISHED),
        (NFT_LOCAL, second, NODE_PORT),
    ];
    let mut report = Report::new("published");
    for round in 0..ROUNDS {
        eprintln!("round {} of {ROUNDS}", round + 1);
        for (name, host, port) in paths {
            let url = format!("http://{}:{port}/index.html", host.ip);
            report.sample(name, "requests per CPU-second", cpu::http_requests(&fleet.client, &url)?);
        }
    }
    RATIOS.iter().for_each(|(over, under)| report.ratio(&format!("{over} / {under}"), over, under));
    report.print();
    report.save()
}

fn haproxy(host: &str, scratch: &Scratch, backend: std::net::SocketAddr) -> Result<Server> {
    let path = scratch.0.join("haproxy.cfg");
    let config = format!(
        "global\n nbthread 1\n maxconn 1000\nlisten web\n mode tcp\n bind :{PROXY_PORT}\n timeout connect 5s\n \
         timeout client 30s\n timeout server 30s\n server backend {backend}\n"
    );
    fs::write(&path, config)?;
    Server::start(host, &["haproxy", "-db", "-f", &path.to_string_lossy()], &PROXY_PORT.to_string())
}
