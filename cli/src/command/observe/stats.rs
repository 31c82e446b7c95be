//! `remuda stats`: the CPU, memory and network usage of containers, services or hosts.

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use remuda_api::stats::{SAMPLE_INTERVAL_MS, Stats};

use super::ps::scope_named;
use crate::client::{Client, Refusal};
use crate::command::fleet::host::host_named;
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::{Format, OutputArgs, out, out_raw, print};
use crate::output::tables::stats::{OfContainer, OfHost, OfService};

pub const EXAMPLES: &str = "Examples:
  remuda stats                              all containers, refreshed until you press Ctrl-C
  remuda stats shop/web --once              one service's containers, printed once
  remuda stats --by service --sort memory
  remuda stats --by host
  remuda stats -o json | jq '.[] | select(.usage.oom_kills > 0) | .name'

Hosts measure every 5 seconds. For a container or service, 100% CPU is one core. The row of a host describes the
whole machine, and 100% is all of its cores. Memory does not include the inactive page cache.
If the output is JSON or not a terminal, the command prints once, unless you pass --follow.";

const REDRAW_INTERVAL: Duration = Duration::from_secs(2);
/// A container that has just started is measured within three seconds.
const FIRST_SAMPLE_TRIES: u32 = 6;
const FIRST_SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

#[derive(clap::Args)]
pub struct Args {
    /// Show only this stack, service or container, such as shop, shop/web or shop-web-1
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// Show one row per container, service or host
    #[arg(long, value_parser = ["container", "service", "host"], default_value = "container")]
    by: String,
    /// Show only this host or its containers (name, ID or unique prefix)
    #[arg(long, value_name = "HOST")]
    host: Option<String>,
    /// Sort by name, or by a value with the largest first
    #[arg(long, value_parser = ["name", "cpu", "memory", "network", "oom"], default_value = "name")]
    sort: String,
    /// Show at most this many rows
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Print the result once and exit
    #[arg(long, visible_alias = "no-stream")]
    once: bool,
    /// Keep printing, also into a pipe; with -o json, one array per line
    #[arg(short, long, conflicts_with = "once")]
    follow: bool,
    #[command(flatten)]
    output: OutputArgs,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let mut query = selection(&args, client).await?;
    let format = args.output.output;
    let is_live = !args.once && format != Format::Json && std::io::stdout().is_terminal();
    // Rows beyond the screen would scroll the heading away.
    let fitting =
        crate::common::terminal::size().filter(|_| is_live).map(|size| size.rows.saturating_sub(4).max(1).into());
    query.extend(args.limit.or(fitting).map(|limit| ("limit", limit.to_string())));
    let query: Vec<(&str, &str)> = query.iter().map(|(key, value)| (*key, value.as_str())).collect();
    let read = async || client.look_up_query::<Stats>(&["stats"], &query).await.map_err(Refusal::into_failure);
    let mut stats = read().await?;
    if !is_live && !args.follow {
        for _ in 0..FIRST_SAMPLE_TRIES {
            if stats.unmeasured == 0 {
                break;
            }
            tokio::time::sleep(FIRST_SAMPLE_INTERVAL).await;
            stats = read().await?;
        }
        return show(&stats, &args).map(|()| ExitCode::SUCCESS);
    }
    loop {
        if is_live {
            // Moves the cursor home and erases the screen (ECMA-48).
            out_raw("\x1b[H\x1b[J")?;
        }
        show(&stats, &args)?;
        tokio::time::sleep(if is_live { REDRAW_INTERVAL } else { Duration::from_millis(SAMPLE_INTERVAL_MS) }).await;
        stats = read().await?;
    }
}

async fn selection(args: &Args, client: &Client) -> Result<Vec<(&'static str, String)>, Failure> {
    let mut query = vec![("by", args.by.clone()), ("sort", args.sort.clone())];
    if let Some(typed) = &args.host {
        query.push(("host", host_named(client, typed).await?));
    }
    let Some(typed) = &args.name else { return Ok(query) };
    match scope_named(client, typed).await {
        Ok((stack, service)) => {
            query.extend([("stack", stack)].into_iter().chain(service.map(|name| ("service", name))))
        }
        Err(failure) => match client.look_up::<serde_json::Value>(&["containers", typed]).await {
            Ok(_) => query.push(("container", typed.clone())),
            Err(_) if host_named(client, typed).await.is_ok_and(|host| host == *typed) => {
                return Err(failure.advice(format!("for the host, run `remuda stats --host {typed}`")));
            }
            Err(_) => return Err(failure),
        },
    }
    Ok(query)
}

fn show(stats: &Stats, args: &Args) -> Result<(), Failure> {
    let (rows, format) = (stats.rows.iter(), args.output.output);
    match args.by.as_str() {
        _ if args.follow && format == Format::Json => {
            out(&(serde_json::to_string(&stats.rows).cannot("print JSON")? + "\n"))
        }
        "service" => print(&rows.map(OfService).collect::<Vec<_>>(), format),
        "host" => print(&rows.map(OfHost).collect::<Vec<_>>(), format),
        _ => print(&rows.map(OfContainer).collect::<Vec<_>>(), format),
    }?;
    if args.limit.is_none() && stats.rows.len() < stats.count as usize {
        errln!("{} of {} rows; use --sort, or --once to print all", stats.rows.len(), stats.count);
    }
    stats.warnings.iter().for_each(|warning| errln!("warning: {warning}"));
    Ok(())
}
