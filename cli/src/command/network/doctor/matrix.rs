//! Prints the connectivity matrix.

use std::collections::BTreeSet;

use comfy_table::{Table, presets};
use remuda_api::see::doctor::{CheckVerdict, Checkup, Link};

/// More columns than this do not fit a terminal.
const COLUMNS_MAX: usize = 8;

/// A matrix for a small fleet, one line per peer for a single host, and otherwise one line per host.
pub(super) fn text(rows: &[Checkup]) -> String {
    let peers: BTreeSet<&str> = rows.iter().flat_map(|row| &row.links).map(|link| link.peer.as_str()).collect();
    match rows {
        _ if peers.is_empty() => String::new(),
        _ if peers.len() <= COLUMNS_MAX => {
            let row = |row: &Checkup| {
                let cell = |peer: &&str| row.links.iter().find(|link| link.peer == *peer).map_or("-".into(), cell);
                std::iter::once(row.host.clone()).chain(peers.iter().map(cell)).collect()
            };
            let header: Vec<&str> = std::iter::once("FROM \\ TO").chain(peers.iter().copied()).collect();
            format!("Tunnel (path MTU, round-trip time):\n{}", table(&header, rows.iter().map(row)))
        }
        [only] => table(&["PEER", "TUNNEL"], only.links.iter().map(|link| vec![link.peer.clone(), cell(link)])),
        _ => table(&["HOST", "WORKING TUNNELS", "MIN PATH MTU", "MAX RTT"], rows.iter().map(summary)),
    }
}

fn cell(link: &Link) -> String {
    let mtu = link.path_mtu.map(|mtu| format!(" {mtu}")).unwrap_or_default();
    match (link.verdict, link.cause) {
        (CheckVerdict::Ok, _) => format!("{}, {}", mtu.trim_start(), milliseconds(link.rtt_ms)),
        (_, Some(cause)) => format!("FAIL {}{mtu}", cause.name()),
        (_, None) => "unknown".to_owned(),
    }
}

fn summary(row: &Checkup) -> Vec<String> {
    let working = row.links.iter().filter(|link| link.verdict == CheckVerdict::Ok).count();
    let mtu = row.links.iter().filter_map(|link| link.path_mtu).min();
    vec![
        row.host.clone(),
        format!("{working}/{}", row.links.len()),
        mtu.map_or("-".into(), |mtu| mtu.to_string()),
        milliseconds(row.links.iter().filter_map(|link| link.rtt_ms).reduce(f64::max)),
    ]
}

fn milliseconds(ms: Option<f64>) -> String {
    ms.map_or("-".into(), |ms| format!("{ms:.2} ms"))
}

fn table(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).force_no_tty().set_header(header.iter().copied()).add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}

#[cfg(test)]
mod tests {
    use remuda_api::tunnel::{PathState, PeerPath};

    use super::*;

    /// The tunnel to and from h3 is silent.
    fn fleet(hosts: u32) -> Vec<Checkup> {
        let link = |from: u32, to: u32| {
            let path = match from == 3 || to == 3 {
                true => PeerPath { state: PathState::Silent.into(), ..PeerPath::default() },
                false => {
                    PeerPath { state: PathState::Works.into(), path_mtu: 1500, rtt_us: 250, ..PeerPath::default() }
                }
            };
            Link::of(&path, &format!("h{to}"), String::new(), 4789)
        };
        let links = |from| (1..=hosts).filter(|to| *to != from).map(|to| link(from, to)).collect();
        (1..=hosts).map(|from| Checkup { host: format!("h{from}"), checks: Vec::new(), links: links(from) }).collect()
    }

    #[test]
    fn a_small_fleet_has_a_cell_for_every_pair() {
        assert_eq!(
            text(&fleet(3)).lines().skip(1).collect::<Vec<_>>(),
            [
                "FROM \\ TO  h1                h2                h3",
                "h1         -                 1500, 0.25 ms     FAIL unreachable",
                "h2         1500, 0.25 ms     -                 FAIL unreachable",
                "h3         FAIL unreachable  FAIL unreachable  -",
            ]
        );
    }

    #[test]
    fn a_large_fleet_has_a_line_for_every_host() {
        let text = text(&fleet(20));
        assert_eq!(text.lines().count(), 21);
        let first: Vec<&str> = text.lines().nth(1).expect("h1").split_whitespace().collect();
        assert_eq!(first, ["h1", "18/19", "1500", "0.25", "ms"]);
    }
}
