//! The documented differences: for each tested row of the manual's table, its cases and both observations.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use super::cases::Case;
use super::paths::Path::{self, *};
use super::route::SILENCE;
use super::system::Family::{self, *};

pub const PAGE: &str = "docs/reference/differences-from-docker.md";

/// Rows that no case shows.
const UNTESTED: [&str; 5] = [
    "Fixed addresses",
    "IPv6 clients of a published port",
    "Connected UDP socket to a service with host networking on another host",
    "Link-local addresses",
    "`STACK_SERVICE` from another stack",
];

/// An empty list matches everything.
pub struct Known {
    /// The first cell of the row.
    pub row: &'static str,
    behaviours: &'static [&'static str],
    paths: &'static [Path],
    families: &'static [Family],
    pub docker: &'static [&'static str],
    pub remuda: &'static [&'static str],
}

const fn row(row: &'static str, behaviours: &'static [&'static str]) -> Known {
    Known { row, behaviours, paths: &[], families: &[], docker: &[], remuda: &[] }
}

impl Known {
    const fn on(self, paths: &'static [Path], families: &'static [Family]) -> Known {
        Known { paths, families, ..self }
    }

    const fn sees(self, docker: &'static [&'static str], remuda: &'static [&'static str]) -> Known {
        Known { docker, remuda, ..self }
    }

    pub fn explains(&self, docker: &str, remuda: &str) -> bool {
        docker != remuda && matches(self.docker, Some(docker)) && matches(self.remuda, Some(remuda))
    }
}

/// A difference on the paths where Docker uses its proxy.
const fn proxied(behaviours: &'static [&'static str]) -> Known {
    row("Published port, from a container or at a loopback address", behaviours)
        .on(&[ContainerToPort, Hairpin, HostToLoopbackPort], &[])
}

const CLOSED: &str = "\"\" and end of file";
const ECHOED: &str = "intact from the dialled address";
const CLIENT_ADDRESS: Known =
    row("Client address of a container at a published port", &["TCP client address", "UDP client address"]);

const KNOWN: &[Known] = &[
    row("Multicast and broadcast", &["multicast", "broadcast"]).sees(&["intact"], &[SILENCE]),
    row("Unused address", &["TCP connect"]).sees(&["unreachable"], &[SILENCE]),
    row("MTU", &["interface MTU"]).sees(&["as the uplink"], &["smaller"]),
    row("Large IPv6 datagram from outside", &["UDP fragmented", "UDP full size without DF"])
        .on(&[OutsideToForwardedPort, Outbound], &[V6])
        .sees(&[ECHOED, "intact"], &[SILENCE]),
    row("IPv6 gateway", &[]).on(&[Gateway], &[V6]).sees(&[], &[SILENCE]),
    proxied(&["TCP reset by the server", "TCP reset by the client"]).sees(&[CLOSED], &["reset"]),
    proxied(&["TCP closed port"]).sees(&[CLOSED], &["refused"]),
    proxied(&["UDP closed port"]).sees(&[SILENCE], &["refused"]),
    proxied(&["UDP empty"]).sees(&[SILENCE, "intact from host:8000"], &[ECHOED]),
    proxied(&["UDP connected"]).on(&[ContainerToPort, Hairpin], &[]).sees(&[SILENCE], &[ECHOED]),
    proxied(&["UDP unconnected", "UDP fragmented"]).sees(&["intact from host:8000"], &[ECHOED]),
    proxied(&["UDP traffic class"]).sees(&["DSCP 0, ECN 0"], &["DSCP 46, ECN 2"]),
    CLIENT_ADDRESS.on(&[ContainerToPort], &[]).sees(&["host"], &["client"]),
    CLIENT_ADDRESS.on(&[Hairpin], &[]).sees(&["host"], &["far", "169.254.1.2", "fd52:454d:5544::a9fe:102"]),
    row("DNS server address", &["server in resolv.conf"]).sees(&["127.0.0.11"], &["169.254.169.250"]),
    row("Search list", &["search list in resolv.conf"]).sees(&["corp.test"], &["none"]),
    row("TTL of a service name", &["TTL of a service"]).sees(&["600 s"], &["1 s"]),
    row("Name of several replicas, with IPv6", &["service name with replicas"])
        .sees(&["replica V4, replica V6"], &["VIP V4, VIP V6"]),
    row("Other record types of a service name", &["TXT of a service"]).sees(&["NXDomain []"], &["NoError []"]),
    row("Reverse name of a container", &["reverse name"])
        .sees(&["dev-far-1.dev_default"], &["dev-far-1.dev.default.remuda.internal"]),
];

fn matches<T: PartialEq>(list: &[T], value: Option<T>) -> bool {
    list.is_empty() || value.is_some_and(|value| list.contains(&value))
}

/// The entries that apply to a case.
pub fn find(case: &Case) -> impl Iterator<Item = &'static Known> {
    let (behaviour, (path, family)) = (case.behaviour, case.path().unzip());
    KNOWN.iter().filter(move |known| {
        matches(known.behaviours, Some(behaviour)) && matches(known.paths, path) && matches(known.families, family)
    })
}

pub fn tested_rows() -> BTreeSet<&'static str> {
    KNOWN.iter().map(|known| known.row).collect()
}

/// Fails unless the page has exactly the rows that this file names, each with a reason.
pub fn check_page() -> Result<()> {
    let page = std::fs::read_to_string(format!("{}/../{PAGE}", env!("CARGO_MANIFEST_DIR")))?;
    let mut listed = BTreeSet::new();
    for line in page.lines().filter(|line| line.starts_with('|')).skip(2) {
        let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
        ensure!(cells.len() == 4 && !cells.contains(&""), "{PAGE} has an incomplete row: {line}");
        listed.insert(cells[0]);
    }
    let expected: BTreeSet<&str> = tested_rows().into_iter().chain(UNTESTED).collect();
    let unmatched: Vec<_> = listed.symmetric_difference(&expected).collect();
    ensure!(unmatched.is_empty(), "these rows are only in {PAGE}, or only in known.rs: {unmatched:?}");
    Ok(())
}
