//! Services that publish one port number at different addresses.

use anyhow::Result;
use remuda_lab::{wait_for, wait_until};
use remuda_tests::talk::{ask_tcp, ask_udp, connect_udp, server_of};

use super::site::{Site, limit, reach};

/// A service on `host` that publishes TCP and UDP port 8080 at `address`.
fn service(name: &str, host: &str, address: &str, more: &str) -> String {
    format!(
        "  {name}: {{command: [sleep, '86400'], ports: ['{address}:8080:80', '{address}:8080:80/udp'], {more} \
         deploy: {{placement: {{constraints: ['node.hostname == {host}']}}}}}}\n"
    )
}

#[test]
fn each_address_leads_to_its_own_service_also_after_the_first_is_gone() -> Result<()> {
    let mut site = Site::new("shared", "r c h1 h2")?;
    site.behind("r", "c", "198.51.100")?;
    site.behind("r", "h1", "192.168.1")?;
    site.behind("r", "h2", "192.168.2")?;
    site.server("")?;
    site.agent("h2", "192.168.1.2", "")?;
    // As keepalived does, while the agent runs.
    site.sh("h1", "ip addr add 192.168.1.50/32 dev eth0")?;
    let rest = [
        service("b", "h2", "192.168.1.50", "x-remuda: {source_ranges: [198.51.100.0/24]},"),
        service("c", "h1", "192.168.2.2", "x-remuda: {host_firewall: true},"),
        service("d", "h2", "127.0.0.1", ""),
    ]
    .concat();
    let (client, host) = (site.ns("c"), site.ns("h1"));
    let connect = |to: &str| connect_udp(&host, "0.0.0.0", to);
    let _early = connect("127.0.0.1:8080")?;
    site.up(&format!("services:\n{}{rest}", service("a", "h2", "192.168.1.2", "")))?;
    let containers = ["a", "b", "c", "d"].map(|name| site.serve_in(name).unwrap());
    let check = |ways: &[(&str, &str)]| -> Result<()> {
        for (to, server) in ways {
            let everywhere = [&host, &client, &containers[3].ns];
            for from in everywhere.into_iter().take(if to.starts_with("127.") { 1 } else { 3 }) {
                reach(from, to, server)?;
                assert_eq!(ask_udp(from, to)?.server, *server, "{from} to {to}");
            }
            assert_eq!(server_of(&connect(to)?)?, *server, "a connected socket to {to}");
        }
        Ok(())
    };
    let ways =
        [("192.168.1.2:8080", "a"), ("192.168.1.50:8080", "b"), ("192.168.2.2:8080", "c"), ("127.0.0.1:8080", "d")];
    check(&ways)?;
    // One source port reaches each service in turn.
    let moving = connect(ways[0].0)?;
    for (to, server) in &ways {
        moving.connect(to)?;
        assert_eq!(server_of(&moving)?, *server, "a socket that connects again, to {to}");
    }
    assert_eq!(site.log("h1").matches("to 127.0.0.1:8080 before that port was published").count(), 1);
    assert!(!site.log("h2").contains("before that port was published"));
    let (of_first, of_second) = (connect(ways[0].0)?, connect(ways[1].0)?);
    assert_eq!(server_of(&of_second)?, "b");

    let private = "  a: {command: [sleep, '86400'], deploy: {placement: {constraints: ['node.hostname == h2']}}}\n";
    site.up(&format!("services:\n{private}{rest}"))?;
    wait_for("the first port is closed", limit(), || Ok(ask_tcp(&client, ways[0].0).is_err().then_some(())))?;
    check(&ways[1..])?;
    // Any other service would answer this datagram before those that are sent after it.
    of_first.send(b"?")?;
    check(&ways[1..])?;
    of_first.set_nonblocking(true)?;
    assert!(of_first.recv(&mut [0; 64]).is_err(), "a socket of the first service has reached another");
    assert_eq!(server_of(&of_second)?, "b", "a socket keeps its service when that takes the shared key");

    let peer = format!("{}:80", containers[0].ip);
    let _direct = connect(&peer)?;
    site.remuda("scale s/a=0")?;
    let warning = format!("to {peer}; their sends fail");
    wait_until("the disconnected socket is reported", limit(), || site.log("h1").contains(&warning))?;
    site.leave()
}
