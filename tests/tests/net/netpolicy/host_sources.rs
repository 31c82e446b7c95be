//! Connections between a host and its containers whose addresses netfilter translates.

use std::net::{TcpListener, TcpStream};

use anyhow::{Context, Result, ensure};
use remuda_api::assignment::PolicyRule;
use remuda_lab::netns;
use remuda_tests::fleet::Fleet;

use super::{APP, DB, LIMIT, SILENCE, Scene, allow, carries, policies};

#[test]
fn the_host_is_exempt_with_any_source_address_and_a_forwarded_client_with_the_same_is_not() -> Result<()> {
    let fleet = Fleet::up("sources", 2)?;
    let outside_ip = fleet.lab.state.client.ip.clone();
    let mut scene = Scene { fleet, outside_ip };
    scene.assign(&policies(&[APP]))?;
    let host = scene.fleet.lab.netns("h2")?;
    let guest = "sources-guest";
    netns::add(guest)?;
    let on_host =
        format!("ip link add virbr0 up type veth peer name eth0 netns {guest}; ip addr add 172.29.0.1/24 dev virbr0");
    netns::output(&host, &["sh", "-ec", &on_host])?;
    let on_guest = "ip link set eth0 up; ip addr add 172.29.0.2/24 dev eth0; ip route add default via 172.29.0.1";
    netns::output(guest, &["sh", "-ec", on_guest])?;
    let listener = netns::inside(&scene.fleet.netns("db")?, || TcpListener::bind("0.0.0.0:80"))??;
    let db = format!("{}:80", scene.fleet.ip("db")?).parse()?;
    let connect = |from: &str, limit| netns::inside(from, || TcpStream::connect_timeout(&db, limit).ok());

    // Istio's ambient mode has a rule like the first.
    for (action, source) in [("snat to 198.51.100.7", Some("198.51.100.7")), ("masquerade", None)] {
        let hook = "type nat hook postrouting priority 100";
        netns::output(
            &host,
            &["nft", &format!("table ip theirs {{ chain c {{ {hook}; oifname remuda0 {action}; }}; }}")],
        )?;
        let mut client = connect(&host, LIMIT)?.with_context(|| format!("{action}: the host is denied"))?;
        let (mut server, seen) = listener.accept()?;
        ensure!(seen.ip() != client.local_addr()?.ip(), "{action}: the rule has no effect");
        ensure!(source.is_none_or(|ip| seen.ip().to_string() == ip), "{action}: the source is {seen}");
        ensure!(connect(guest, SILENCE)?.is_none(), "{action}: a forwarded client gets in");
        scene.assign(&policies(&[APP, DB]))?;
        ensure!(
            carries(&mut server, &mut client)? && carries(&mut client, &mut server)?,
            "{action}: a change broke it"
        );
        scene.assign(&[])?;
        connect(guest, LIMIT)?.context("the forwarded client has no connection even without policy")?;
        listener.accept()?;
        scene.assign(&policies(&[APP]))?;
        ensure!(
            carries(&mut client, &mut server)? && carries(&mut server, &mut client)?,
            "{action}: a new policy broke it"
        );
        netns::output(&host, &["nft", "delete table ip theirs"])?;
    }
    Ok(())
}

#[test]
fn the_gateway_address_is_subject_to_the_same_rules_as_the_host() -> Result<()> {
    let fleet = Fleet::up("gateway", 2)?;
    let outside_ip = fleet.lab.state.client.ip.clone();
    let mut scene = Scene { fleet, outside_ip };
    let mut policies = policies(&[APP]);
    // A rule for all outside addresses does not include the host.
    policies[0].rules.push(PolicyRule { any_outside: true, ..allow("app/internet", 80) });
    scene.assign(&policies)?;
    let _listener = netns::inside(&scene.fleet.lab.netns("h1")?, || TcpListener::bind("0.0.0.0:80"))??;
    let gateway = "169.254.1.1:80".parse()?;
    netns::inside(&scene.fleet.netns("tool")?, || TcpStream::connect_timeout(&gateway, LIMIT))??;
    ensure!(scene.connect("app", "169.254.1.1:80")?.is_none(), "a restricted container reaches the host");
    Ok(())
}
