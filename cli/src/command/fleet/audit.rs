//! `remuda audit`: who changed what, and which requests were denied.

use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use remuda_api::access::{AuditEntry, AuditRetention};
use remuda_api::{moment, units};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::common::failure::{Context, Outcome};
use crate::common::quantity;
use crate::output::listing::{self, OutputArgs, json, out, outln, print};

pub const EXAMPLES: &str = "Examples:
  remuda audit --since 1h
  remuda audit --actor ci --object shop              what key ci did to stack shop and its services
  remuda audit --result denied -o wide
  remuda audit --since 2026-01-01 -o jsonl > audit.jsonl
  remuda audit retention --max-age 30d";

#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    /// Show only this actor, such as ann, user:ann, key:ci or anonymous
    #[arg(long, value_name = "NAME")]
    actor: Option<String>,
    /// Show only this object; a stack includes its services
    #[arg(long, value_name = "NAME")]
    object: Option<String>,
    /// Show only this action, such as container.exec, or all that begin with a word, such as key
    #[arg(long)]
    action: Option<String>,
    /// Show only this result; can be repeated
    #[arg(long, value_parser = ["ok", "denied", "failed"])]
    result: Vec<String>,
    /// Show entries from this time on: a date (UTC), an RFC 3339 time, or a duration before now such as 2h
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<String>,
    /// Show entries up to this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<String>,
    /// Show only the last N entries
    #[arg(short = 'n', long, value_name = "N")]
    tail: Option<usize>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    output: Format,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show or set how much of the audit log is kept
    #[command(after_help = "Examples:
  remuda audit retention
  remuda audit retention --max-age 365d --max-entries 100000")]
    Retention {
        /// Delete entries that are older than this
        #[arg(long, value_name = "TIME", value_parser = quantity::duration)]
        max_age: Option<Duration>,
        /// Keep this many entries of successful requests
        #[arg(long, value_name = "N")]
        max_entries: Option<u32>,
        #[command(flatten)]
        output: OutputArgs,
    },
}

#[derive(Clone, Copy, Default, clap::ValueEnum)]
enum Format {
    /// A table with the main columns
    #[default]
    Table,
    /// A table with more columns and no truncation
    Wide,
    /// An array of objects
    Json,
    /// One JSON object per line
    Jsonl,
}

/// A time, a date or a duration before now, in RFC 3339 format.
pub fn time(text: &str) -> Result<String, String> {
    if let Some(ns) = moment::unix_ns(text).or_else(|| moment::unix_ns(&format!("{text}T00:00:00Z"))) {
        return Ok(moment::rfc3339(ns / 1_000_000));
    }
    let ago = quantity::duration(text)
        .map_err(|_| "expected a time such as 2026-01-31 or 2026-01-31T12:00:00Z, or a duration of up to 365d")?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(moment::rfc3339(now.saturating_sub(ago).as_millis() as u64))
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    if let Some(Command::Retention { max_age, max_entries, output }) = args.command {
        return retention(max_age, max_entries, output, client).await;
    }
    let filters = [
        ("actor", &args.actor),
        ("object", &args.object),
        ("action", &args.action),
        ("since", &args.since),
        ("until", &args.until),
    ];
    let filters = filters.into_iter().filter_map(|(key, value)| Some((key, value.as_deref()?)));
    let query: Vec<_> = filters.chain(args.result.iter().map(|result| ("result", result.as_str()))).collect();
    let all: Vec<AuditEntry> = client.look_up_query(&["audit"], &query).await.map_err(Refusal::into_failure)?;
    let entries = &all[args.tail.map_or(0, |count| all.len().saturating_sub(count))..];
    match args.output {
        Format::Table => print(entries, listing::Format::Table)?,
        Format::Wide => print(entries, listing::Format::Wide)?,
        Format::Json => print(entries, listing::Format::Json)?,
        Format::Jsonl => {
            for entry in entries {
                out(&(serde_json::to_string(entry).cannot("print JSON")? + "\n"))?;
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn retention(
    max_age: Option<Duration>,
    max_entries: Option<u32>,
    output: OutputArgs,
    client: &Client,
) -> Outcome {
    let path = ["audit", "retention"];
    let mut retention: AuditRetention = client.get(&path).await?;
    if max_age.is_some() || max_entries.is_some() {
        retention.max_age_s = max_age.map_or(retention.max_age_s, |age| age.as_secs());
        retention.max_entries = max_entries.unwrap_or(retention.max_entries);
        retention = client.send(Method::PUT, &path, &retention).await.map_err(Refusal::into_failure)?;
    }
    if output.output == listing::Format::Json {
        out(&json(&retention)?)?;
    } else {
        let age = match retention.max_age_s {
            seconds if seconds.is_multiple_of(86_400) => units::counted(seconds / 86_400, "day"),
            seconds => units::duration_ms(seconds.saturating_mul(1000)),
        };
        outln!("The audit log keeps up to {} successful requests for {age}.", retention.max_entries)?;
    }
    Ok(ExitCode::SUCCESS)
}
