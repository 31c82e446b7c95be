//! The Vagrant lab's `provision.sh`, and the systemd units that it leaves running.

use crate::machine::Machine;
use crate::site::{DEB, Site};
use std::fs;

const STACK: &str = "services: {web: {command: [sleep, infinity], deploy: {mode: global}}}";

pub fn provision(host: &Machine, role: &str) {
    let script = fs::read(crate::repository("vagrant/provision.sh")).unwrap();
    host.write("provision.sh", &script).unwrap();
    let package = format!("mkdir -p /opt/remuda; cp {DEB} /opt/remuda/remuda_0_$(dpkg --print-architecture).deb");
    host.sh(&format!("{package}; sh provision.sh {role} 192.0.2.1 {} /opt/remuda token", host.ip)).unwrap();
}

/// Runs `script` on a host. Afterwards another agent process runs there, and the container is the same process.
fn assert_agent_is_replaced(site: &Site, host: &Machine, script: &str) {
    let container = || site.list(&format!("ps try --host {}", host.name)).unwrap()[0]["pid"].as_u64().unwrap();
    let before = container();
    let agent = host.sh("systemctl show -p MainPID --value remuda-agent").unwrap();
    let agent = agent.trim();
    host.sh(&script.replace("AGENT", agent)).unwrap();
    let is_back =
        format!("systemctl is-active remuda-agent; [ $(systemctl show -p MainPID --value remuda-agent) != {agent} ]");
    host.retry(&is_back).unwrap();
    site.wait_ready(3).unwrap();
    assert_eq!(container(), before);
}

#[test]
#[ignore = "needs --full"]
fn provisioning_makes_a_fleet_whose_agents_systemd_keeps_running() {
    let site = Site::boot(3).unwrap();
    let [h1, h2, h3] = &site.hosts[..] else { unreachable!() };
    provision(h1, "server");
    for host in [h2, h3] {
        host.write("token", site.token().unwrap().as_bytes()).unwrap();
        provision(host, "agent");
        host.sh("test ! -e /etc/remuda/token").unwrap();
    }
    for (host, unit) in [(h1, "remuda-server"), (h2, "remuda-agent")] {
        host.sh(&format!("systemctl is-active {unit}; systemctl is-enabled {unit}")).unwrap();
        assert_eq!(host.sh(&format!("systemd-analyze verify --man=no {unit}.service 2>&1")).unwrap(), "");
    }
    site.wait_ready(3).unwrap();
    h1.pipe("remuda up -f - -s try", STACK.as_bytes()).unwrap();
    h1.sh(include_str!("swarm-commands.sh")).unwrap();
    h1.retry(r#"[ "$(remuda ps try -o json | grep -c '"state": "running"')" = 3 ]"#).unwrap();

    assert_agent_is_replaced(&site, h2, "sh provision.sh agent 192.0.2.1 192.0.2.2 /opt/remuda token");
    assert_agent_is_replaced(&site, h2, "kill -9 AGENT");
    // The watchdog normally allows three minutes.
    h3.write("/run/systemd/system/remuda-agent.service.d/watchdog.conf", b"[Service]\nWatchdogSec=15\n").unwrap();
    assert_agent_is_replaced(&site, h3, "systemctl daemon-reload; systemctl restart remuda-agent");
    assert_agent_is_replaced(&site, h3, "kill -STOP AGENT");
    h3.sh("journalctl -q -u remuda-agent | grep -i 'watchdog timeout'").unwrap();
    h2.sh("remuda doctor").unwrap();

    // systemd tries to restart the agent of a host that has left, and the unit's condition stops it.
    h3.sh("remuda leave").unwrap();
    h3.retry("[ $(systemctl show -p ActiveState --value remuda-agent) = inactive ]").unwrap();
    assert!(!h3.sh("ip -o link").unwrap().contains("remuda0"));
}
