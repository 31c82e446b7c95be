//! Several servers under systemd.

use crate::site::{DEB, Site};

fn healthy_servers(count: usize) -> String {
    format!(r#"[ "$(remuda servers -o json | grep -c '"state": "healthy"')" = {count} ]"#)
}

#[test]
#[ignore = "needs --full"]
fn servers_are_added_with_join_and_promote_and_removed_with_demote() {
    let site = Site::boot(3).unwrap();
    let [h1, h2, h3] = &site.hosts[..] else { unreachable!() };
    let etcd = std::fs::read("/usr/bin/etcd").unwrap();
    let install_etcd = |host: &crate::machine::Machine| host.pipe("install /dev/stdin /usr/bin/etcd", &etcd).unwrap();
    site.hosts.iter().for_each(|host| drop(host.sh(&format!("apt install -y {DEB}")).unwrap()));
    h1.sh("remuda init").unwrap();
    install_etcd(h1);

    let token = h1.sh("remuda swarm join-token --quiet manager").unwrap();
    let join = || h2.pipe("remuda join 192.0.2.1 --token-file -", token.as_bytes());
    assert!(format!("{:#}", join().unwrap_err()).contains("etcd-server"));
    install_etcd(h2);
    join().unwrap();
    assert!(!h2.sh("cat /etc/remuda/server.env").unwrap().contains("--join"));
    site.join(h3).unwrap();
    assert!(format!("{:#}", h1.sh("remuda node promote h3").unwrap_err()).contains("etcd-server"));
    install_etcd(h3);
    h1.sh("remuda node promote h3").unwrap();
    h3.retry(&healthy_servers(3)).unwrap();

    h3.sh("systemctl is-enabled remuda-server && systemctl kill --kill-who=main -s KILL remuda-server").unwrap();
    h3.retry(&healthy_servers(3)).unwrap();
    assert_eq!(h3.sh("pgrep --count --runstates R,S,D --exact etcd").unwrap().trim(), "1");

    h3.sh("nft 'table inet wall { chain input { type filter hook input priority 0; tcp dport 8446 drop; }; }'")
        .unwrap();
    let report = h3.sh("remuda doctor 2>&1 || true; nft delete table inet wall").unwrap();
    assert!(report.contains("tcp dport 8446 accept"), "{report}");
    h3.retry(&healthy_servers(3)).unwrap();

    h1.sh("remuda node demote h2 h3").unwrap();
    h3.retry("! systemctl is-enabled remuda-server && ! systemctl is-active remuda-server").unwrap();
    h2.retry("test -e /var/lib/remuda/server-removed && ! pgrep --exact etcd").unwrap();
    h2.sh("systemctl restart remuda-server").unwrap();
    h1.retry("remuda node promote h2 h3").unwrap();
    h2.retry(&healthy_servers(3)).unwrap();

    let output = h3.sh("apt purge -y remuda 2>&1").unwrap();
    assert!(!output.contains("warning: the other servers"), "{output}");
    h1.retry(&healthy_servers(2)).unwrap();
    assert_eq!(site.list("servers").unwrap().len(), 2);
    assert_eq!(h3.sh("pgrep --list-name --runstates R,S,D 'remuda|etcd' || true").unwrap(), "");

    // One of two servers cannot remove the other, which has stopped.
    let output = h2.sh("apt purge -y remuda 2>&1").unwrap();
    assert!(output.contains("`remuda recover quorum`"), "{output}");
}
