//! `remuda top`: how much goes where, per second, by service and host or by client.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use remuda_api::block::{CLIENTS_DEFAULT, CLIENTS_MAX, Clients};
use remuda_api::see::{Drop, Question, Rate, Traffic};
use serde::Serialize;
use tokio::time::Instant;

use crate::client::Refusal;
use crate::client::connection::ConnectionArgs;
use crate::client::packets::{LocalArgs, Source};
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::output::listing::{Format, OutputArgs, json, out, out_raw, print};
use crate::output::tables::backends;

pub const EXAMPLES: &str = "Examples:
  remuda top                                refresh every second until you press Ctrl-C
  remuda top --host h1
  remuda top --clients                      the heaviest and the blocked clients of published ports
  remuda top --once -o json | jq '.[] | select(.drops_per_second > 0) | .host'
  remuda top -o json | jq -c '.'            print one array per second
  remuda top --local                        query this host's agent directly, without the server

FLOWS/S counts new connections. PACKETS/S and BYTES/S count traffic towards backends: for a published port, on the
host that received it, and for a VIP, only if it is translated per packet. Connections that are translated at the
socket appear only in FLOWS/S. The row without a service shows the host's totals and drops.

A second table lists the containers that are failing, are in a canary step, or whose service has `x-remuda.eject` or
adaptive balancing: their share of the traffic, response time, connect latency and failed connections. `remuda why
CONTAINER` explains a state such as `slow`. The table comes from the server, so --local omits it.

With --clients, a row shows one IPv4 address or IPv6 /64 at one port, summed over all hosts. NEW/S counts connection
attempts, and REJECTED those over `client_rate` or the port's limit. For a blocked client, they count packets.";

/// Between two readings.
const EVERY: Duration = Duration::from_secs(1);
/// Moves the cursor home and erases everything below it (ECMA-48).
const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";

#[derive(clap::Args)]
pub struct Args {
    /// Show only this host
    #[arg(long, value_name = "HOST")]
    host: Option<String>,
    /// Show the heaviest and the blocked clients instead of services
    #[arg(long, conflicts_with = "host")]
    clients: bool,
    /// Number of rows to show with --clients
    #[arg(short = 'n', long, value_name = "N", requires = "clients", default_value_t = CLIENTS_DEFAULT)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(CLIENTS_MAX)))]
    limit: u32,
    /// Measure for one second, print the result and exit
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    local: LocalArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub async fn run(args: Args, connection: &ConnectionArgs) -> Outcome {
    let source = Source::of(&args.local, connection)?;
    let query: Vec<(&str, &str)> = args.host.iter().map(|host| ("host", host.as_str())).collect();
    let is_live = !args.once && args.output.output != Format::Json && std::io::stdout().is_terminal();
    if args.clients {
        return watch_clients(&source, &args, is_live).await;
    }
    let mut before = read(&source, &query).await?;
    loop {
        let due = Instant::now() + EVERY;
        // Hosts count drops over a second of their own: the readings lie on both sides of it.
        let drops: Vec<Drop> = source.rows(&Question::Drops { follow: false }, "drops", &query).await?;
        tokio::time::sleep_until(due).await;
        let now = read(&source, &query).await?;
        let mut rates = rates(&before, &now, &drops);
        if let Source::Server(client) = &source {
            // Older servers do not have this route.
            backends::attach(&mut rates, client.get(&["backends"]).await.unwrap_or_default());
        }
        show(&rates, args.output.output, args.once, is_live)?;
        if args.once {
            return Ok(ExitCode::SUCCESS);
        }
        before = now;
    }
}

async fn watch_clients(source: &Source, args: &Args, is_live: bool) -> Outcome {
    let limit = args.limit;
    loop {
        let (clients, unreachable) = match source {
            Source::Server(client) => {
                let response = client.look_up_query(&["clients"], &[("limit", &limit.to_string())]).await;
                let all: Clients = response.map_err(Refusal::into_failure)?;
                (all.clients, all.unreachable)
            }
            Source::Agent(_) => (source.rows(&Question::Clients { limit }, "clients", &[]).await?, Vec::new()),
        };
        if is_live {
            out_raw(CLEAR_SCREEN)?;
        }
        match args.output.output {
            Format::Json if !args.once => out(&line(&clients)?),
            format => print(&clients, format),
        }?;
        unreachable.iter().for_each(|host| errln!("warning: no response from {host}"));
        if args.once {
            return Ok(ExitCode::SUCCESS);
        }
        tokio::time::sleep(EVERY).await;
    }
}

async fn read(source: &Source, query: &[(&str, &str)]) -> Result<Vec<Traffic>, Failure> {
    source.rows(&Question::Traffic { stack: String::new() }, "traffic", query).await
}

fn show(rates: &[Rate], format: Format, once: bool, is_live: bool) -> Result<(), Failure> {
    if is_live {
        out_raw(CLEAR_SCREEN)?;
    }
    match format {
        Format::Json if !once => out(&line(&rates)?),
        Format::Json => out(&json(&rates)?),
        _ => {
            print(rates, format)?;
            let mut backends: Vec<_> = rates.iter().flat_map(|rate| rate.backends.clone()).collect();
            backends.sort_by(|a, b| a.container.cmp(&b.container));
            if backends.is_empty() { Ok(()) } else { out("\n").and_then(|()| print(&backends, format)) }
        }
    }
}

/// One reading, one line.
fn line(rates: &impl Serialize) -> Result<String, Failure> {
    serde_json::to_string(rates).map(|text| text + "\n").map_err(|error| Failure::new(error.to_string()))
}

/// A row for each host, its services below it, the busiest first.
fn rates(before: &[Traffic], now: &[Traffic], drops: &[Drop]) -> Vec<Rate> {
    let key = |t: &Traffic| (t.host.clone(), t.stack.clone(), t.service.clone(), t.frontend.clone());
    let earlier: BTreeMap<_, _> = before.iter().map(|t| (key(t), t)).collect();
    let mut hosts: BTreeMap<String, (Rate, BTreeMap<String, Rate>)> = BTreeMap::new();
    for t in now {
        let (total, services) = hosts.entry(t.host.clone()).or_default();
        let Some(was) = earlier.get(&key(t)) else { continue };
        let seconds = t.read_ms.saturating_sub(was.read_ms).max(1) as f64 / 1000.0;
        let per_second = |now: u64, was: u64| now.saturating_sub(was) as f64 / seconds;
        for rate in [total, services.entry(service(t)).or_default()] {
            rate.flows_per_second += per_second(t.flows, was.flows);
            rate.packets_per_second += per_second(t.packets, was.packets);
            rate.bytes_per_second += per_second(t.bytes, was.bytes);
        }
    }
    for drop in drops {
        let (total, _) = hosts.entry(drop.host.clone()).or_default();
        *total.drops_per_second.get_or_insert(0.0) += drop.per_second;
    }
    hosts.into_iter().flat_map(|(host, (total, services))| rows(&host, total, services)).collect()
}

fn rows(host: &str, total: Rate, services: BTreeMap<String, Rate>) -> Vec<Rate> {
    let drops = Some(total.drops_per_second.unwrap_or(0.0));
    let first = Rate { host: host.to_owned(), drops_per_second: drops, ..total };
    let named = |(service, rate): (String, Rate)| Rate { host: host.to_owned(), service, ..rate };
    let mut below: Vec<Rate> = services.into_iter().map(named).collect();
    below.sort_by(|a, b| {
        b.bytes_per_second.total_cmp(&a.bytes_per_second).then(b.flows_per_second.total_cmp(&a.flows_per_second))
    });
    std::iter::once(first).chain(below).collect()
}

fn service(t: &Traffic) -> String {
    match (&t.stack, &t.service) {
        (Some(stack), Some(service)) => format!("{stack}/{service}"),
        _ => t.frontend.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use remuda_api::see::Failures;

    fn traffic(host: &str, service: &str, flows: u64, bytes: u64, read_ms: u64) -> Traffic {
        Traffic {
            host: host.into(),
            stack: Some("shop".into()),
            service: Some(service.into()),
            frontend: format!("published of {service}"),
            flows,
            failed: Failures::default(),
            packets: bytes / 100,
            bytes,
            backends: 1,
            read_ms,
        }
    }

    #[test]
    fn rates_are_differences_over_the_hosts_own_time_added_up_by_host() {
        let before = [traffic("h1", "web", 10, 1000, 5_000), traffic("h1", "api", 0, 0, 5_000)];
        let now = [traffic("h1", "web", 30, 5000, 7_000), traffic("h1", "api", 2, 200, 7_000)];
        let drops = [Drop { host: "h1".into(), per_second: 3.0, ..Drop::default() }];
        let told: Vec<_> = rates(&before, &now, &drops)
            .into_iter()
            .map(|r| (r.service, r.flows_per_second, r.packets_per_second, r.bytes_per_second, r.drops_per_second))
            .collect();
        let expected = [
            (String::new(), 11.0, 21.0, 2100.0, Some(3.0)),
            ("shop/web".to_owned(), 10.0, 20.0, 2000.0, None),
            ("shop/api".to_owned(), 1.0, 1.0, 100.0, None),
        ];
        assert_eq!(told, expected);
    }

    #[test]
    fn a_frontend_seen_for_the_first_time_has_no_rate_yet() {
        let rows = rates(&[], &[traffic("h1", "web", 1_000_000, 1, 5_000)], &[]);
        assert_eq!(rows.iter().map(|rate| rate.flows_per_second).sum::<f64>(), 0.0);
    }
}
