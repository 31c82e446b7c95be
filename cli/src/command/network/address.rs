//! `remuda address …`: external addresses, at which published ports answer on every host.

use std::net::IpAddr;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use remuda_api::resource::{Address, AddressAdd};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::failure::{Failure, Outcome};
use crate::output::listing::{ListingArgs, outln, plain};

/// An election takes little more than a second.
const ELECTION_LIMIT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(clap::Subcommand)]
pub enum Command {
    /// Add external addresses on which every host serves the published ports
    #[command(after_help = "Examples:
  remuda address add 192.0.2.200 --announce        a free address in the hosts' subnet
  remuda address add 203.0.113.10
  remuda address add 203.0.113.10 203.0.113.11     if one address is rejected, neither is added
  remuda address add 2001:db8::10                  requires a fleet with an IPv6 prefix

Without --announce, configure your router to send the traffic to one or more hosts (BGP, ECMP or a static route).
See docs/guides/ingress/floating-addresses.md.")]
    Add {
        /// IPv4 or IPv6 addresses that do not belong to a host or to an address pool of the fleet
        #[arg(required = true, value_name = "ADDRESS")]
        addresses: Vec<String>,
        /// Make one host answer ARP or neighbour discovery, and another take over if it fails
        #[arg(long)]
        announce: bool,
        #[command(flatten)]
        result: ResultArgs,
    },
    /// List external addresses and the hosts that announce them
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda address ls
  remuda address ls -o json | jq -r '.[].address'"
    )]
    Ls(ListingArgs),
    /// Remove external addresses
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda address rm 203.0.113.10"
    )]
    Rm {
        /// External addresses
        #[arg(required = true, value_name = "ADDRESS")]
        addresses: Vec<String>,
    },
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Add { addresses, announce, result } => add(AddressAdd { addresses, announce }, result, client).await,
        Command::Ls(output) => list(output, client).await,
        Command::Rm { addresses } => remove(&addresses, client).await,
    }
}

async fn add(body: AddressAdd, result: ResultArgs, client: &Client) -> Outcome {
    let added: Vec<Address> = client.send(Method::POST, &["addresses"], &body).await.map_err(Refusal::into_failure)?;
    for held in &added {
        result.line(format!("{}: added; every host now serves the published ports on this address", held.address))?;
    }
    result.json(&added)?;
    if body.announce { wait_for_holders(added, result, client).await } else { Ok(ExitCode::SUCCESS) }
}

async fn wait_for_holders(mut waiting: Vec<Address>, result: ResultArgs, client: &Client) -> Outcome {
    let deadline = Instant::now() + ELECTION_LIMIT;
    while !waiting.is_empty() {
        tokio::time::sleep(POLL_INTERVAL).await;
        let mut current: Vec<Address> = client.get(&["addresses"]).await?;
        current.retain(|one| waiting.iter().any(|other| other.address == one.address));
        waiting.clear();
        for one in current {
            let (address, status) = (&one.address, one.announce.clone().unwrap_or_default());
            let note = status.message.map(|message| format!(" ({})", plain(&message))).unwrap_or_default();
            match status.host {
                Some(host) => result.line(format!("{address}: announced by {host}{note}"))?,
                None if Instant::now() < deadline => waiting.push(one),
                None => {
                    let advice =
                        format!("the hosts keep trying: see `remuda address ls`, or run `remuda address rm {address}`");
                    return Err(Failure::new(format!("no host announces {address}{note}")).advice(advice));
                }
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// The host that announces `address`, if that is a floating address.
pub(super) async fn holder_of(address: &str, client: &Client) -> Result<Option<String>, Failure> {
    let Ok(ip) = address.parse::<IpAddr>() else { return Ok(None) };
    let all: Vec<Address> = client.get(&["addresses"]).await?;
    Ok(all.into_iter().find(|one| one.address.parse() == Ok(ip)).and_then(|one| one.announce?.host))
}

async fn list(output: ListingArgs, client: &Client) -> Outcome {
    let addresses: Vec<Address> = client.get(&["addresses"]).await?;
    output.print(&addresses)?;
    Ok(ExitCode::SUCCESS)
}

/// One after the other: the first that is refused ends it, and those before it are gone.
async fn remove(addresses: &[String], client: &Client) -> Outcome {
    for address in addresses {
        client.delete(&["addresses", address]).await.map_err(Refusal::into_failure)?;
        outln!("{address}: removed")?;
    }
    Ok(ExitCode::SUCCESS)
}
