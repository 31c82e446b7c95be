//! What the systemd units do when Docker is stopped, when the host is busy and when it shuts down.

use remuda_tests::probe::{Connects, Tally};

use crate::machine::Machine;
use crate::site::Site;

/// A service that takes three seconds to stop, and logs its signals to the directory that all machines share.
pub fn recorder(host: &str) -> String {
    format!(
        r#"
services:
  recorder:
    image: localhost/nginx:1.27
    stop_signal: SIGINT
    stop_grace_period: 1m
    restart: on-failure
    volumes: ["/mnt/backups:/share", "data:/data"]
    command: [sh, -c, 'trap "echo TERM >>/share/signals; exit 1" TERM; trap "sleep 3; echo INT >>/share/signals; exit 0" INT;
      echo start >/share/signals; while :; do sleep 3600 & wait; done']
    deploy: {{placement: {{constraints: [node.hostname == {host}]}}}}
volumes: {{data: {{}}}}
"#
    )
}

/// Shuts down the host of the [`recorder`], with live-restore and a stop timeout that the unit has to extend.
pub fn assert_graceful_shutdown(host: &Machine, unit: &str, survivor: &Machine) {
    host.write("/etc/docker/daemon.json", br#"{"live-restore": true}"#).unwrap();
    host.write(&format!("/run/systemd/system/{unit}.service.d/stop.conf"), b"[Service]\nTimeoutStopSec=8\n").unwrap();
    host.sh("systemctl daemon-reload; systemctl reload docker").unwrap();
    host.retry("docker info | grep 'Live Restore Enabled: true'; grep start /mnt/backups/signals").unwrap();
    host.shut_down().unwrap();
    assert_eq!(survivor.sh("cat /mnt/backups/signals").unwrap(), "start\nINT\n");
}

/// A machine has no disk to boot from again, so a restart of the agent stands in for the boot.
pub fn assert_recorder_returns_after_a_shutdown(host: &Machine) {
    let ask = r#"perl -MIO::Socket::UNIX -e '$s = IO::Socket::UNIX->new("/var/lib/remuda/agent/admin.sock");
        print $s qq({"do": "shutdown"}\n); print scalar <$s>'"#;
    host.retry("grep start /mnt/backups/signals").unwrap();
    assert_eq!(host.sh(ask).unwrap(), "{\"still_running\":[]}\n");
    host.sh("grep INT /mnt/backups/signals; systemctl restart remuda-agent").unwrap();
    // Its exit code was 0, which `restart: on-failure` must not take for the end of its work.
    host.retry(r#"[ "$(cat /mnt/backups/signals)" = start ]"#).unwrap();
}

/// Stops Docker on a host without a server, and starts it again.
pub fn assert_docker_stays_stopped(host: &Machine, server: &Machine) {
    host.sh("systemctl stop docker").unwrap();
    server.retry("remuda status | grep 'Docker is stopped'").unwrap();
    // An agent contacts Docker before it is ready.
    host.sh("systemctl restart remuda-agent; remuda doctor | grep 'Docker is stopped'").unwrap();
    assert_eq!(host.sh("systemctl show -p ActiveState --value docker").unwrap(), "inactive\n");
    host.sh("systemctl start docker").unwrap();
}

#[test]
#[ignore = "needs --full"]
fn only_the_control_plane_has_priority_and_the_servers_host_shuts_down_without_a_lost_request() {
    const STACK: &str = r#"
services:
  web:
    image: localhost/nginx:1.27
    ports: ["8000:80"]
    healthcheck: {test: curl -fsS http://127.0.0.1/, interval: 1s}
    deploy: {mode: global}
  plain: {command: [sleep, "86400"], deploy: {mode: global}}
"#;
    let site = Site::fleet(3).unwrap();
    let [h1, h2, h3] = &site.hosts[..] else { unreachable!() };
    h1.pipe("remuda up -f - -s app --timeout 2m", STACK.as_bytes()).unwrap();
    h1.pipe("remuda up -f - -s stop --timeout 2m", recorder("h1").as_bytes()).unwrap();
    h1.sh("remuda ingress enable --no-acme").unwrap();
    for (command, nice) in
        [("/usr/bin/remuda server", -10), ("/usr/bin/remuda agent", -10), ("[^ ]* proxy$", -10), ("sleep 86400", 0)]
    {
        let found = h1.retry(&format!("ps -o ni= -p $(pgrep -f '^{command}')")).unwrap();
        assert_eq!(found.trim(), nice.to_string(), "{command}");
    }
    h1.retry("remuda volume export stop_data >data.tar").unwrap();
    h1.sh("grep '^usage_usec [1-9]' /sys/fs/cgroup/system.slice/remuda-helpers/cpu.stat").unwrap();

    let client = format!("/run/netns/{}", site.client);
    let start = |host: &Machine| Connects::with_requests(&client, &format!("{}:8000", host.ip), "web", 20).unwrap();
    let traffic = [h2, h3].map(start);
    assert_graceful_shutdown(h1, "remuda-server", h2);
    std::thread::sleep(std::time::Duration::from_secs(2));
    traffic.map(Connects::stop).iter().for_each(Tally::assert_clean);
}
