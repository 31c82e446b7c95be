//! What the host's own stack makes of questions to the name server, and what names do not wait for.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_lab::fault::Frozen;
use remuda_lab::{netns, process, wait_for};
use remuda_tests::fleet::{Fleet, Wanted, service};
use remuda_tests::lookup::look_up;
use remuda_tests::talk::{Mirror, ask_tcp, ask_udp};

use crate::pair::Pair;

const SERVER: &str = "169.254.169.250:53";
const CONNECTIONS: &str = "/proc/net/nf_conntrack";

#[test]
fn the_host_remembers_no_question_to_the_name_server() -> Result<()> {
    if !std::path::Path::new(CONNECTIONS).exists() {
        remuda_lab::skip(&format!("this kernel has no {CONNECTIONS}"));
        return Ok(());
    }
    let pair = Pair::new(70)?;
    pair.up()?;
    let host = pair.host(1);
    let _server = Mirror::start(&host, "names", SERVER.parse::<SocketAddr>()?)?;
    for asker in [&pair.container(1, 1), &host] {
        ask_udp(asker, SERVER)?;
        ask_tcp(asker, SERVER)?;
    }
    let known = netns::output(&host, &["cat", CONNECTIONS])?;
    let has =
        |protocol: &str| known.lines().any(|line| line.contains(protocol) && line.contains("dst=169.254.169.250"));
    ensure!(has(" tcp "), "connections are not seen at all: {known}");
    ensure!(!has(" udp "), "{known}");
    Ok(())
}

#[test]
fn members_enter_names_while_a_step_for_another_container_hangs() -> Result<()> {
    /// The agent waits for a holder twice as long.
    const LIMIT: Duration = Duration::from_secs(10);
    let mut fleet = Fleet::up("hanging", 1)?;
    let web = [service(50, "web", "10.43.0.10")];
    let member = |name, draining| Wanted { name, service_id: 50, draining, ..Wanted::default() };
    fleet.assign(&web, &[member("one", true), member("two", true), Wanted { name: "stuck", ..Wanted::default() }])?;
    fleet.synced(LIMIT)?;
    let above = std::iter::successors(process::parent(fleet.pid("stuck")?), |pid| process::parent(*pid));
    let holders = above.take_while(|pid| process::argv(*pid).iter().any(|word| word == "hold"));
    let frozen = holders.map(Frozen::begin).collect::<Result<Vec<_>>>()?;
    ensure!(!frozen.is_empty(), "a container has a holder");
    let asker = fleet.netns("one")?;
    // The first one comes together with the wish to stop that container, the second one while that hangs.
    for count in [1, 2] {
        fleet.assign(&web, &[member("one", false), member("two", count < 2)])?;
        wait_for(&format!("web has {count} members"), LIMIT, || {
            Ok((netns::inside(&asker, || look_up("web.test"))??.addresses.len() == count).then_some(()))
        })?;
    }
    drop(frozen);
    fleet.synced(6 * LIMIT)
}
