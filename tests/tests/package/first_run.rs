//! `remuda init` and `remuda join` when something is wrong: one error, and nothing changes.

use crate::machine::Machine;
use crate::site::{DEB, Site};

/// Files, units and kernel state that Remuda could have created.
const STATE: &str = "
    find /etc/remuda /var/lib/remuda /sys/fs/bpf /etc/systemd/system -path '*remuda*' 2>/dev/null | sort
    cat /etc/remuda/* 2>/dev/null || true
    systemctl show -p ActiveState -p MainPID -p UnitFileState remuda-server remuda-agent
    ip -br link | grep remuda | cut -d' ' -f1";

fn assert_rejected(host: &Machine, command: &str, reason: &str) {
    let before = host.sh(STATE).unwrap();
    let output = host.run(command, &[]).unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "`{command}` succeeded: {stderr}");
    assert_eq!(stderr.matches("error:").count(), 1, "`{command}`: {stderr}");
    assert!(stderr.contains(reason), "`{command}` does not mention `{reason}`: {stderr}");
    assert_eq!(host.sh(STATE).unwrap(), before, "`{command}` changed the host");
}

#[test]
fn a_rejected_init_or_join_changes_nothing_and_an_interrupted_one_can_be_repeated() {
    let site = Site::boot(2).unwrap();
    let [h1, h2] = &site.hosts[..] else { unreachable!() };
    for host in [h1, h2] {
        host.sh(&format!("apt install -y {DEB}")).unwrap();
    }
    // The kernel reports an old version and, without these capabilities, does not load the programs.
    let old_kernel = "setpriv --bounding-set -bpf,-sys_admin,-perfmon setarch --uname-2.6 remuda init";
    assert_rejected(h1, old_kernel, "6.1");
    assert_rejected(h1, "setpriv --reuid 1000 remuda init", "root");

    // Killed as soon as it has written its configuration.
    h1.sh("remuda init & until [ -e /etc/remuda/server.env ]; do kill -0 $!; done; kill -9 $!").unwrap();
    assert!(h1.sh("remuda init").unwrap().contains("echo remuda1."));
    let journal = h1.sh("journalctl -q -u remuda-server").unwrap();
    assert!(journal.contains("remuda token create") && !journal.contains("remuda1."), "{journal}");
    assert_rejected(h1, "remuda init", "already");

    let join = |token: &str, address: &str| format!("echo {token} | remuda join {address} --token-file -");
    let token = site.token().unwrap();
    let (start, last) = token.split_at(token.len() - 4);
    let wrong = format!("{start}{}", if last == "aaaa" { "bbbb" } else { "aaaa" });
    assert_rejected(h2, &join("nonsense", "192.0.2.1:8443"), "token");
    assert_rejected(h2, &join(&wrong, "192.0.2.1:8443"), "token");
    assert_rejected(h2, &join(&token, "192.0.2.1:9"), "192.0.2.1:9");
    site.join(h2).unwrap();
    assert_rejected(h2, &join(&site.token().unwrap(), "192.0.2.1:8443"), "already");
    assert_rejected(h2, "remuda init", "already");

    h2.sh("remuda leave").unwrap();
    site.join(h2).unwrap();
    site.wait_ready(2).unwrap();
}
