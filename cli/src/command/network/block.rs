//! `remuda block …`: clients whose packets every host drops at the published ports.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use remuda_api::block::{Block, BlockList, Blocks, IpNetwork, NewBlock, NewBlockList, parse_list, parse_network};
use remuda_api::units::counted;
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::common::quantity;
use crate::output::listing::ListingArgs;
use crate::output::tables::blocks::Entry;

/// Room for the largest list with a comment on every line.
const LIST_MAX_BYTES: u64 = 64 << 20;

pub const EXAMPLES: &str = "Examples:
  remuda block add 203.0.113.7 --for 1h
  remuda block import drop.txt --list spamhaus
  remuda block ls
  remuda block rm 203.0.113.7

A block covers published ports and HTTP routes on every host, including open connections. It does not affect SSH, the
API or traffic between hosts. See docs/guides/ingress/block-clients.md.";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Block addresses or networks on every host
    #[command(after_help = "Examples:
  remuda block add 203.0.113.7
  remuda block add 203.0.113.0/24 2001:db8:bad::/48 --for 1h --reason 'login attempts'

If a network is already blocked, its expiry and reason are replaced.")]
    Add(AddArgs),
    /// Create or replace a named list of blocked networks
    #[command(after_help = "Examples:
  remuda block import drop.txt --list spamhaus
  curl -fsS https://lists.example/drop.txt | remuda block import - --list drop

The file has one IPv4 or IPv6 address or network per line. Blank lines, and comments that start with `#` or `;`, are
skipped. If a line is invalid or the file has no entries, nothing changes. An environment can block 250,000 networks.")]
    Import(ImportArgs),
    /// List blocks and block lists, with their hits: dropped packets and rejected requests
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda block ls
  remuda block ls -o wide          also show who added each block, and when
  remuda block ls -q               only the networks of single blocks
  remuda block ls -o json | jq -r '.[] | select(.hits > 0) | .network // .name'"
    )]
    Ls(ListingArgs),
    /// Remove blocks, or a whole list
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda block rm 203.0.113.7 2001:db8:bad::/48
  remuda block rm --list spamhaus

A client stays blocked if another block or a list also covers it."
    )]
    Rm(RmArgs),
}

#[derive(clap::Args)]
pub struct AddArgs {
    /// IPv4 or IPv6 addresses or networks
    #[arg(required = true, value_name = "CIDR", value_parser = parse_network)]
    networks: Vec<IpNetwork>,
    /// Time until the block expires, such as 10m, 1h or 7d [default: never]
    #[arg(long = "for", value_name = "TIME", value_parser = whole_seconds)]
    duration_s: Option<u64>,
    /// A note that `remuda block ls` shows, of at most 200 characters
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Leave an existing block as it is if it lasts longer
    #[arg(long)]
    keep_longer: bool,
    #[command(flatten)]
    result: ResultArgs,
}

#[derive(clap::Args)]
pub struct ImportArgs {
    /// File to read the networks from, or `-` for standard input
    file: PathBuf,
    /// List name: lowercase letters, digits and hyphens
    #[arg(long, value_name = "NAME")]
    list: String,
    #[command(flatten)]
    result: ResultArgs,
}

#[derive(clap::Args)]
pub struct RmArgs {
    /// Addresses or networks, as they were added
    #[arg(required_unless_present = "list", value_name = "CIDR", value_parser = parse_network)]
    networks: Vec<IpNetwork>,
    /// Remove this list instead
    #[arg(long, value_name = "NAME", conflicts_with = "networks")]
    list: Option<String>,
    /// Remove a block only if it has exactly this reason
    #[arg(long, value_name = "TEXT", conflicts_with = "list")]
    reason: Option<String>,
    /// Do not fail if a block or the list does not exist
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    result: ResultArgs,
}

fn whole_seconds(text: &str) -> Result<u64, String> {
    let duration = quantity::duration(text)?;
    if duration.is_zero() || duration.subsec_nanos() != 0 {
        return Err("expected a whole number of seconds greater than 0, such as 30s or 1h".into());
    }
    Ok(duration.as_secs())
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Add(args) => add(args, client).await,
        Command::Import(args) => import(args, client).await,
        Command::Ls(output) => list(output, client).await,
        Command::Rm(args) => remove(args, client).await,
    }?;
    Ok(ExitCode::SUCCESS)
}

/// Stops at the first network that the server rejects.
async fn add(args: AddArgs, client: &Client) -> Result<(), Failure> {
    let mut added = Vec::new();
    for network in &args.networks {
        let mut body = NewBlock::new(network.to_string(), args.duration_s, args.reason.clone().unwrap_or_default());
        body.keep_longer = args.keep_longer;
        let block: Block = client.send(Method::POST, &["blocks"], &body).await.map_err(Refusal::into_failure)?;
        let until = block.expires.as_ref().map(|time| format!(" until {time}")).unwrap_or_default();
        args.result.line(format!("{}: blocked{until}", block.network))?;
        added.push(block);
    }
    args.result.json(&added)
}

async fn import(args: ImportArgs, client: &Client) -> Result<(), Failure> {
    let body = NewBlockList::new(&read_list(&args.file)?);
    let list: BlockList =
        client.send(Method::PUT, &["block-lists", &args.list], &body).await.map_err(Refusal::into_failure)?;
    args.result.print(&list, format!("list {}: {} blocked", list.name, counted(list.networks, "network")))
}

fn read_list(path: &Path) -> Result<Vec<IpNetwork>, Failure> {
    let (name, reader): (String, Box<dyn Read>) = if path == Path::new("-") {
        ("standard input".into(), Box::new(std::io::stdin()))
    } else {
        (path.display().to_string(), Box::new(File::open(path).cannot(format!("read {}", path.display()))?))
    };
    let mut bytes = Vec::new();
    reader.take(LIST_MAX_BYTES + 1).read_to_end(&mut bytes).cannot(format!("read {name}"))?;
    if bytes.len() as u64 > LIST_MAX_BYTES {
        let limit = quantity::memory_words(LIST_MAX_BYTES);
        return Err(Failure::new(format!("{name} is larger than {limit}; nothing was changed")));
    }
    // The comments of published lists are not always UTF-8.
    let networks = parse_list(&String::from_utf8_lossy(&bytes))
        .map_err(|error| Failure::new(format!("{name}: {error}")).details(["nothing was changed".to_owned()]))?;
    if networks.is_empty() {
        return Err(Failure::new(format!("{name} contains no networks; nothing was changed"))
            .advice("check the download, or remove the list with `remuda block rm --list NAME`"));
    }
    Ok(networks)
}

async fn list(output: ListingArgs, client: &Client) -> Result<(), Failure> {
    let query: &[(&str, &str)] = if output.quiet { &[] } else { &[("hits", "true")] };
    let all: Blocks = client.look_up_query(&["blocks"], query).await.map_err(Refusal::into_failure)?;
    all.unreachable.iter().for_each(|host| errln!("warning: the hits exclude {host}"));
    let lists = all.lists.into_iter().filter(|_| !output.quiet).map(Entry::List);
    output.print(&all.blocks.into_iter().map(Entry::Block).chain(lists).collect::<Vec<_>>())
}

/// Stops at the first block that cannot be removed.
async fn remove(args: RmArgs, client: &Client) -> Result<(), Failure> {
    let mut removed = Vec::new();
    let mut report = |name: String, response: Result<serde_json::Value, Refusal>| match response {
        Ok(_) => {
            let printed = args.result.line(format!("{name}: removed"));
            removed.push(name);
            printed
        }
        Err(Refusal::NotFound(_)) if args.force => Ok(()),
        Err(refusal @ Refusal::NotFound(_)) => Err(refusal
            .into_failure()
            .advice("see `remuda block ls`; to remove an entry of a list, import the list without it")),
        Err(refusal) => Err(refusal.into_failure()),
    };
    if let Some(list) = &args.list {
        report(list.clone(), client.delete(&["block-lists", list]).await)?;
    }
    for network in args.networks.iter().map(ToString::to_string) {
        let mut query = vec![("network", network.as_str())];
        query.extend(args.reason.as_deref().map(|reason| ("reason", reason)));
        let response = client.delete_query(&["blocks"], &query).await;
        report(network, response)?;
    }
    args.result.json(&removed)
}
