//! Restoring the server under systemd, in place and on a new machine.

use crate::site::{DEB, Site};

const STACK: &str =
    "services: {db: {image: 'localhost/redis:7', deploy: {placement: {constraints: [node.hostname==h2]}}}}";
const CONTAINERS: &str = "docker inspect --format '{{.Name}} {{.State.StartedAt}}' $(docker ps --quiet) | sort";

fn ready_hosts(count: usize) -> String {
    format!(r#"[ "$(remuda hosts -o json | grep -c '"state": "ready"')" = {count} ]"#)
}

#[test]
#[ignore = "needs --full"]
fn the_packaged_server_is_restored_in_place_and_on_a_new_machine() {
    let site = Site::boot(3).unwrap();
    let [h1, h2, h3] = &site.hosts[..] else { unreachable!() };
    site.load_images().unwrap();
    site.hosts.iter().for_each(|host| drop(host.sh(&format!("apt install -y {DEB}")).unwrap()));
    h1.sh("remuda init --tls-name fleet.example --label rack=a").unwrap();
    site.join(h2).unwrap();
    h1.pipe("remuda up -f - -s app --timeout 2m", STACK.as_bytes()).unwrap();
    h1.sh("remuda backup fleet.backup").unwrap();
    let (containers, env) = (h2.sh(CONTAINERS).unwrap(), h1.sh("cat /etc/remuda/server.env").unwrap());

    assert!(h1.sh("remuda restore fleet.backup").is_err(), "the server is running");
    h1.sh("systemctl stop remuda-server; : > /var/lib/remuda/state.redb; remuda restore fleet.backup").unwrap();
    h1.retry(&ready_hosts(2)).unwrap();
    assert_eq!(h1.sh("cat /etc/remuda/server.env").unwrap(), env);

    h3.write("fleet.backup", &h1.run("cat fleet.backup", &[]).unwrap().stdout).unwrap();
    h1.sh("systemctl disable --now remuda-server").unwrap();
    let report = h3.sh("remuda restore fleet.backup").unwrap();
    let reconnect = report.lines().map(str::trim).find(|line| line.starts_with("remuda reconnect ")).expect(&report);
    for host in [h1, h2] {
        host.sh(reconnect).unwrap();
    }
    h3.retry(&ready_hosts(3)).unwrap();
    let env = h3.sh("systemctl is-enabled remuda-server; cat /etc/remuda/server.env").unwrap();
    assert!(env.contains("--tls-name fleet.example") && !env.contains("rack=a"), "{env}");
    assert_eq!(h2.sh(CONTAINERS).unwrap(), containers);
}
