//! Requests per CPU-second with and without adaptive balancing. The fleet has one host, because the hosts of a lab share a
//! kernel, in which the timing programs of each would see every packet.

use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_lab::{netns, queueing, wait_until};

use super::{REPLICAS, lab};
use crate::bench::cpu;
use crate::bench::listening::number_before;
use crate::bench::report::Report;

const ROUNDS: usize = 9;
const NGINX: &str = "daemon off; master_process off; pid /dev/null; events {} http { access_log off; \
                     keepalive_requests 1000000; server { listen 8000; return 200 ok; } }";

pub(super) fn run(report: &mut Report) -> Result<()> {
    println!("requests per CPU-second");
    let lab = lab(1)?;
    let (config, file) = (lab.dir().join("nginx.conf"), lab.dir().join("cost.yml"));
    std::fs::write(&config, NGINX)?;
    let nginx = format!("web: {{command: [nginx, -e, stderr, -c, {}]", config.display());
    std::fs::write(
        &file,
        queueing::compose(&[("web", "")], REPLICAS).replace("web: {command: [sleep, '86400']", &nginx),
    )?;
    queueing::remuda(&lab, &["up", "-f", &file.display().to_string(), "-s", queueing::STACK])?;
    let (inside, outside, host) = (queueing::client(&lab, "h1")?, lab.netns("client")?, &lab.host("h1")?.underlay_ip);
    let vip = queueing::vip(&lab, "web")?;
    let cases = [
        ("new connections by VIP", &inside, format!("http://{vip}/"), "Connection: close"),
        ("kept connections by VIP", &inside, format!("http://{vip}/"), "Connection: keep-alive"),
        ("new connections by published port", &outside, format!("http://{host}:8100/"), "Connection: close"),
        ("kept connections by route", &outside, format!("http://{host}/"), "Host: web.test"),
    ];
    let link = lab.host("h1")?.bpf_dir.join("links/timing_egress");
    for round in 0..ROUNDS {
        for balance in if round % 2 == 0 { ["default", "adaptive"] } else { ["adaptive", "default"] } {
            queueing::remuda(&lab, &["env", "set", &format!("balance={balance}")])?;
            wait_until("the setting applies", Duration::from_secs(20), || link.exists() == (balance == "adaptive"))?;
            std::thread::sleep(Duration::from_secs(1));
            for (case, client, url, header) in &cases {
                let rate = cpu::per_second(|| requests(client, url, header))?;
                report.sample(&format!("{case}: Remuda, {balance}"), "requests per CPU-second", rate);
            }
        }
    }
    for (case, ..) in cases {
        let [on, off] = ["adaptive", "default"].map(|balance| format!("{case}: Remuda, {balance}"));
        report.ratio(&format!("{case}: adaptive / default"), &on, &off);
    }
    Ok(())
}

fn requests(client: &str, url: &str, header: &str) -> Result<f64> {
    let text = netns::output(client, &["wrk", "-t1", "-c32", "-d1s", "-H", header, url])?;
    ensure!(!text.contains("Non-2xx") && !text.contains("Socket errors"), "{url} failed:\n{text}");
    number_before(&text, " requests in")
}
