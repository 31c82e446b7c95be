//! Upgrading, removing and purging the package on hosts that serve traffic.

use crate::machine::{LIMIT, Machine};
use crate::site::{DEB, Site};
use remuda_lab::{netns, wait_until};
use std::io::{Read, Write};
use std::net::TcpStream;

const STACK: &str = r#"
services:
  db:
    image: localhost/redis:7
    command: redis-server --protected-mode no
    ports: ["6379:6379"]
    healthcheck: {test: redis-cli ping, interval: 1s}
    deploy: {mode: global}
"#;

/// What Remuda adds to the kernel, one item per line.
pub const KERNEL_STATE: &str = "
    { ip -o link; ip route show table all; ip rule; nft list ruleset; iptables-save; } | grep -iE 'remuda|10\\.4[23]\\.' || true
    ip -br link | grep -vE '^(lo|eth0|docker0)[ @]' || true
    tc filter show dev eth0 ingress; tc filter show dev eth0 egress
    find /sys/fs/bpf -mindepth 1 -path '*remuda*'
    docker ps --all --quiet
    pgrep -a remuda || true";

fn assert_open(connections: &mut [TcpStream]) {
    for connection in connections {
        connection.write_all(b"PING\r\n").unwrap();
        let mut reply = [0; 7];
        connection.read_exact(&mut reply).unwrap();
        assert_eq!(&reply, b"+PONG\r\n");
    }
}

pub fn containers(host: &Machine) -> String {
    host.sh("docker inspect --format '{{.Name}} {{.State.StartedAt}}' $(docker ps --quiet) | sort").unwrap()
}

/// The binaries that the server and agent processes run. One that a package has replaced ends in `(deleted)`.
pub fn running_binaries(host: &Machine) -> String {
    host.sh("for pid in $(pgrep -f '^/usr/bin/remuda (server|agent)'); do readlink /proc/$pid/exe; done").unwrap()
}

#[test]
fn an_upgrade_breaks_no_connection_and_a_purge_leaves_no_kernel_state() {
    let site = Site::fleet(2).unwrap();
    let [h1, h2] = &site.hosts[..] else { unreachable!() };
    h1.pipe("remuda up -f - -s app --timeout 2m", STACK.as_bytes()).unwrap();
    let connect = |number: usize| {
        let stream = TcpStream::connect((site.hosts[number % 2].ip.as_str(), 6379)).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        stream
    };
    let mut connections: Vec<TcpStream> = netns::inside(&site.client, || (0..40).map(connect).collect()).unwrap();
    let before = [h1, h2].map(containers);

    for (host, process_count) in [(h1, 2), (h2, 1)] {
        std::thread::scope(|scope| {
            let upgrade = scope.spawn(|| host.sh(&format!("apt install -y --reinstall {DEB}")).unwrap());
            let is_upgraded = || {
                assert_open(&mut connections);
                upgrade.is_finished() && running_binaries(host) == "/usr/bin/remuda\n".repeat(process_count)
            };
            wait_until("the new binary runs", LIMIT, is_upgraded).unwrap();
        });
        site.wait_ready(2).unwrap();
    }

    h2.sh("apt remove -y remuda").unwrap();
    assert_eq!(running_binaries(h2), "");
    assert_open(&mut connections);
    h2.sh(&format!("apt install -y {DEB}; systemctl is-active remuda-agent")).unwrap();
    site.wait_ready(2).unwrap();
    assert_open(&mut connections);
    assert_eq!([h1, h2].map(containers), before);

    // A purge after a removal has no installed binary to work with; a direct purge has.
    for (host, purge) in [(h2, "apt remove -y remuda; apt purge -y remuda"), (h1, "apt purge -y remuda")] {
        assert!(host.sh(KERNEL_STATE).unwrap().contains("remuda0"));
        host.sh(purge).unwrap();
        assert_eq!(host.sh(KERNEL_STATE).unwrap(), "", "{}", host.name);
        assert_eq!(
            host.sh("find /etc /usr /var/lib -xdev -name '*remuda*' -not -path '/var/lib/systemd/*'").unwrap(),
            ""
        );
    }
}

#[test]
#[ignore = "needs --full"]
fn a_purge_uses_the_installed_flags_and_works_after_docker_was_uninstalled() {
    let site = Site::boot(1).unwrap();
    let host = &site.hosts[0];
    site.load_images().unwrap();
    // Without a default route, an agent starts only with --advertise.
    let init = format!("apt install -y {DEB}; ip route flush default; remuda init --cni --advertise {}", host.ip);
    host.sh(&init).unwrap();
    host.pipe("remuda up -f - -s app --timeout 2m", STACK.as_bytes()).unwrap();
    let files = "find /etc /opt /usr /var/lib -xdev -name '*remuda*' -not -path '/var/lib/systemd/*'";
    assert!(host.sh(files).unwrap().contains("/opt/cni/bin/remuda"));

    host.sh("apt remove -y remuda; systemctl stop docker.socket docker; apt remove -y docker.io").unwrap();
    // `apt autoremove` would remove nftables too. The check below needs the program, so it is only hidden.
    host.sh("mv /usr/sbin/nft /root/nft").unwrap();
    host.sh("apt purge -y remuda; mv /root/nft /usr/sbin/nft").unwrap();
    let state = KERNEL_STATE.replace("docker ps --all --quiet", "grep /run/remuda /proc/mounts || true");
    assert_eq!(host.sh(&state).unwrap(), "");
    assert_eq!(host.sh(files).unwrap(), "");
}
