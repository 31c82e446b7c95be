//! Checks that a service name balances through `getaddrinfo()`, which sorts the addresses if there are IPv6 ones.

use std::net::{IpAddr, TcpStream};

use anyhow::{Result, ensure};
use remuda_lab::netns;
use remuda_tests::figure;
use remuda_tests::talk::Mirror;

use super::dns::getent;
use super::route::LONG_WAIT;
use super::system::{Family, PORT, REPLICAS, System};

/// A fair share is 300 with a standard deviation of 15, so the limit of a quarter is five deviations away.
const CONNECTIONS: usize = 1200;

pub fn check(system: &System) -> Result<()> {
    let any = (Family::V6.unspecified(), PORT).into();
    let start = |index: usize| Mirror::start(&system.replicas[index].place.netns, &index.to_string(), any);
    let _servers = (0..REPLICAS).map(start).collect::<Result<Vec<_>>>()?;
    let output = getent(&system.client, "ahosts", &["pool"; CONNECTIONS])?;
    for family in [Family::V4, Family::V6] {
        let targets = first_addresses(&output, family);
        ensure!(targets.len() == CONNECTIONS, "only {} look-ups returned a {family:?} address", targets.len());
        let counts = netns::inside(&system.client.place.netns, || count_connections(&targets))??;
        for (index, count) in counts.iter().enumerate() {
            figure::count(&format!("differential: {family:?} connections to replica {}", index + 1), *count);
        }
        let share = CONNECTIONS / REPLICAS;
        ensure!(counts.iter().all(|count| count.abs_diff(share) <= share / 4), "{family:?} is uneven: {counts:?}");
    }
    Ok(())
}

/// For each look-up in the output of `getent ahosts`, the address of the family that a client tries first.
fn first_addresses(output: &str, family: Family) -> Vec<IpAddr> {
    let (mut first, mut is_wanted) = (Vec::new(), false);
    for line in output.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        // Only the first line of a look-up has the canonical name.
        is_wanted |= words.len() == 3;
        if let Some(ip) = words[0].parse().ok().filter(|ip| is_wanted && Family::of(*ip) == family) {
            first.push(ip);
            is_wanted = false;
        }
    }
    first
}

fn count_connections(targets: &[IpAddr]) -> Result<[usize; REPLICAS]> {
    let mut counts = [0; REPLICAS];
    for &ip in targets {
        let stream = TcpStream::connect_timeout(&(ip, PORT).into(), LONG_WAIT)?;
        stream.set_read_timeout(Some(LONG_WAIT))?;
        let reply = std::io::read_to_string(stream)?;
        counts[reply.split(' ').next().unwrap_or_default().parse::<usize>()?] += 1;
    }
    Ok(counts)
}
