//! Runs the commands of the production guide, and then those of the volume guides on the resulting fleet.

use crate::manual::follow_on;
use crate::site::Site;
use remuda_tests::size::short_or_full;
use std::fs;

/// The hosts have no ufw. This function turns the guide's commands into iptables rules with ufw's defaults, so a port
/// that the guide omits is closed.
const UFW: &str = r#"ufw() {
    case "$*" in
    "allow from "*" to any port "*" proto "*)
        for port in ${7//,/ }; do
            iptables -w -A INPUT -s "${3/any/0.0.0.0/0}" -p "$9" --dport "$port" -j ACCEPT
        done ;;
    "--force enable")
        iptables -w -A INPUT -i lo -j ACCEPT
        iptables -w -A INPUT -p icmp -j ACCEPT
        iptables -w -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
        iptables -w -P INPUT DROP
        iptables -w -P FORWARD DROP ;;
    *) echo "unknown command: ufw $*"; return 1 ;;
    esac
}"#;

fn guide(path: &str) -> String {
    fs::read_to_string(crate::repository("docs/guides").join(path)).unwrap()
}

/// Replaces `apt install`, because the hosts reach no mirror. `wireguard-go` serves kernels without WireGuard.
fn install_programs(site: &Site) {
    for path in ["/usr/bin/etcd", "/usr/bin/wireguard-go"] {
        let program = fs::read(path).expect(path);
        for host in &site.hosts {
            host.pipe(&format!("cat >{path}; chmod 755 {path}"), &program).unwrap();
        }
    }
    for host in &site.hosts {
        host.sh("mkdir -p /dev/net; test -e /dev/net/tun || mknod /dev/net/tun c 10 200").unwrap();
    }
}

fn go_to_production(site: &Site) {
    let transcript = follow_on(site, &guide("operate/production.md"), UFW);
    let h1 = &site.hosts[0];
    h1.retry(r#"[ "$(remuda servers -o json | grep -c '"state": "healthy"')" = 3 ]"#).unwrap();
    h1.sh(r#"remuda encryption status -o json | grep '"phase": "on"'"#).unwrap();
    h1.retry("restic -r /mnt/backups/server --password-file server.password dump latest /server.backup >uploaded")
        .unwrap();
    h1.sh("remuda restore uploaded --check").unwrap();
    assert!(transcript.contains("/v1/hosts/h3/metrics"), "Prometheus has no target for h3: {transcript}");
}

fn back_up_and_move_a_volume(site: &Site) {
    let h1 = &site.hosts[0];
    // The guide moves the volume to h3.
    h1.sh("remuda host pause h2; remuda host pause h3").unwrap();
    follow_on(site, &guide("data/volumes.md"), "");
    h1.sh("remuda host activate h2; remuda host activate h3").unwrap();
    h1.retry("remuda exec shop/db -- redis-cli set greeting hello | grep OK").unwrap();

    follow_on(site, &guide("data/back-up-volumes.md"), "");
    h1.sh("grep -r hello restored/volumes/shop_data; remuda volume inspect shop_data | grep '\"fault\": null'")
        .unwrap();
    follow_on(site, &guide("data/move-volumes.md"), "");
    h1.retry("remuda exec shop/db -- redis-cli get greeting | grep hello").unwrap();
    assert_eq!(site.list("ps shop --host h3").unwrap().len(), 1);
}

/// One test follows all these guides, because starting the fleet takes much of its time.
#[test]
fn the_production_guide_secures_a_fleet_and_the_volume_guide_moves_data_on_it() {
    let site = Site::fleet(3).unwrap();
    site.wait_ready(3).unwrap();
    install_programs(&site);
    go_to_production(&site);
    // The default run has other tests of what the volume guides do.
    if short_or_full(false, true) {
        back_up_and_move_a_volume(&site);
    }
}
