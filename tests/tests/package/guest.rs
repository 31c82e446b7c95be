//! A fleet whose server runs on a real Debian 13 host, with its own kernel, cgroup v2, AppArmor and ufw.

use crate::lifecycle::KERNEL_STATE;
use crate::machine::Machine;
use crate::manual::follow_on;
use crate::provisioning::provision;
use crate::site::Site;
use remuda_lab::image::{self, ARCHITECTURE};
use remuda_lab::{debian, wait_for};
use remuda_tests::probe::{Connects, Tally};
use serde_json::json;
use std::fs;
use std::time::{Duration, Instant};

const DATABASE: &str = r#"
services:
  db:
    image: localhost/postgres:15
    user: postgres
    stop_signal: SIGINT
    stop_grace_period: 2m
    volumes: ["data:/var/lib/postgresql"]
    command: [sh, -c, 'exec postgres -c config_file=/etc/postgresql/15/main/postgresql.conf -c ssl=off -c jit=off
      -c unix_socket_directories=/tmp -c external_pid_file=/tmp/pid 2>>/var/lib/postgresql/log']
    deploy: {placement: {constraints: [node.hostname == h1]}}
volumes: {data: {}}
"#;
const DATABASE_LOG: &str = "cat /var/lib/docker/volumes/store_data/_data/log";
/// Each process is smaller than the agent. The container ends after the kernel has killed anything.
const MEMORY_HOG: &str = r#"
services:
  hog:
    image: localhost/nginx:1.27
    restart: "no"
    command: [sh, -c, 'while grep -q "^oom_kill 0" /proc/vmstat; do
      { head -c 16M /dev/zero; sleep 3600; } | tail & sleep 0.5; done']
    deploy: {placement: {constraints: [node.hostname == h1]}}
"#;

type Step = (&'static str, fn(&Site));

fn page(path: &str) -> String {
    fs::read_to_string(crate::repository(path)).unwrap()
}

fn install(site: &Site) {
    let guest = &site.hosts[0];
    guest.sh("[ $(stat -fc %T /sys/fs/cgroup) = cgroup2fs ]; aa-enabled; grep '^13' /etc/debian_version").unwrap();
    let guide = page("docs/guides/operate/production.md");
    let firewall: Vec<&str> = guide.lines().filter_map(|line| line.strip_prefix("$ ufw ")).collect();
    guest.sh(&format!("ufw {}; ufw status | grep -x 'Status: active'", firewall.join("\nufw "))).unwrap();
    site.load_images().unwrap();
    provision(guest, "server");
    for host in &site.hosts[1..] {
        host.write("token", site.token().unwrap().as_bytes()).unwrap();
        provision(host, "agent");
    }
    site.wait_ready(3).unwrap();
    let readme = page("README.md");
    follow_on(site, &readme[readme.find("## Deploy a stack").unwrap()..], "");
    guest.sh("docker inspect -f '{{.AppArmorProfile}}' $(docker ps -q) | grep docker-default").unwrap();
}

fn deploy_database(guest: &Machine) {
    let unused = ["./usr/share/doc", "./usr/share/locale", "./usr/share/man", "./usr/share/i18n", "./var/cache"];
    let unused = [&unused[..], &["./var/lib/apt", "*/perl*", "*/bitcode", "*/libLLVM*", "*/libz3*"]].concat();
    let layer = debian::archive(&debian::POSTGRES.cached().unwrap(), &unused).unwrap();
    let config = json!({"Env": ["PATH=/usr/lib/postgresql/15/bin:/usr/bin:/bin"]});
    let archive = image::single_layer(&["localhost/postgres:15"], ARCHITECTURE, &config, &layer).unwrap();
    guest.pipe("docker load", &archive).unwrap();
    guest.pipe("remuda up -f - -s store --timeout 10m", DATABASE.as_bytes()).unwrap();
    sql(guest, "CREATE TABLE IF NOT EXISTS writes (n int PRIMARY KEY)");
}

/// Repeats the statement until the database accepts it.
fn sql(guest: &Machine, statement: &str) -> String {
    guest.retry(&format!("remuda exec store-db-1 -- psql -h /tmp -Atc '{statement}'")).unwrap()
}

/// Waits until every host answers, and the guest's replica is in service.
fn wait_until_serving(site: &Site) {
    site.wait_ready(3).unwrap();
    let guest = &site.hosts[0];
    guest.retry(r#"remuda ps hello -o json | grep -c '"state": "running"' | grep -x 3"#).unwrap();
    for host in &site.hosts {
        let url = format!("http://{}:8000/", host.ip);
        wait_for(&url, Duration::from_secs(300), || site.get(&url).map(Some)).unwrap();
    }
}

fn reboot(site: &Site) {
    let (guest, client) = (&site.hosts[0], format!("/run/netns/{}", site.client));
    guest.sh("remuda ps hello --host h1 | grep running").unwrap();
    let start = |host: &Machine| Connects::with_requests(&client, &format!("{}:8000", host.ip), "web", 5).unwrap();
    let traffic = [&site.hosts[1], &site.hosts[2]].map(start);
    guest.shut_down().unwrap();
    guest.power_on().unwrap();
    wait_until_serving(site);
    traffic.map(Connects::stop).iter().for_each(Tally::assert_clean);
    sql(guest, "SELECT 1");
    let log = guest.sh(DATABASE_LOG).unwrap();
    assert!(log.contains("received fast shutdown request") && log.contains("database system is shut down"), "{log}");
    assert!(!log.contains("was interrupted"), "{log}");
}

fn cut_the_power_after_a_write(site: &Site) {
    let guest = &site.hosts[0];
    sql(guest, "INSERT INTO writes VALUES (7) ON CONFLICT DO NOTHING");
    guest.sh("echo value | remuda secret create last-write -").unwrap();
    guest.power_off().unwrap();
    guest.power_on().unwrap();
    wait_until_serving(site);
    guest.sh("remuda secret ls | grep last-write").unwrap();
    assert_eq!(sql(guest, "SELECT n FROM writes").trim(), "7");
}

fn exhaust_memory(site: &Site) {
    let guest = &site.hosts[0];
    let processes = || guest.sh("pgrep -f '^/usr/bin/remuda (server|agent)'").unwrap();
    let before = processes();
    // Filling all memory with small processes would take too long. Without a minimum age for cached pages, the emulated
    // guest would then read its programs from the disk again and again, for longer than any timeout.
    let ballast = "echo y >/sys/kernel/mm/lru_gen/enabled; echo 5000 >/sys/kernel/mm/lru_gen/min_ttl_ms
        mount -t tmpfs -o size=2G ballast /mnt
        fallocate -l $(awk '/MemAvailable/ {print $2 - 400000}' /proc/meminfo)K /mnt/ballast";
    guest.sh(ballast).unwrap();
    guest.pipe("remuda up -f - -s memory --detach", MEMORY_HOG.as_bytes()).unwrap();
    let victims = guest.retry("dmesg | grep 'Killed process'").unwrap();
    guest.sh("echo 0 >/sys/kernel/mm/lru_gen/min_ttl_ms; umount /mnt").unwrap();
    assert!(!victims.contains("(remuda"), "{victims}");
    wait_until_serving(site);
    assert_eq!(processes(), before, "{victims}");
}

fn purge(site: &Site) {
    let guest = &site.hosts[0];
    assert!(guest.sh(KERNEL_STATE).unwrap().contains("remuda0"));
    guest.sh("apt purge -y remuda").unwrap();
    assert_eq!(guest.sh(KERNEL_STATE).unwrap(), "");
    let files = "find /etc /usr /var/lib /sys/fs/cgroup -xdev -name '*remuda*' -not -path '/var/lib/systemd/*'";
    assert_eq!(guest.sh(files).unwrap(), "");
}

#[test]
#[ignore = "needs --full"]
fn debian_13_goes_through_a_reboot_a_power_cut_exhausted_memory_and_a_purge() {
    let began = Instant::now();
    let site = Site::boot_with_guests(3, 1).unwrap();
    let steps: [Step; 6] = [
        ("installation", install),
        ("database", |site| deploy_database(&site.hosts[0])),
        ("reboot", reboot),
        ("power cut", cut_the_power_after_a_write),
        ("exhausted memory", exhaust_memory),
        ("purge", purge),
    ];
    for (name, step) in steps {
        // Unlike `eprintln!`, this is not held back until the test ends.
        let line = format!("{} s: {name}\n", began.elapsed().as_secs());
        std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).unwrap();
        step(&site);
    }
}
