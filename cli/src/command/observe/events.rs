//! `remuda events`: what happened, oldest first.

use std::process::ExitCode;

use remuda_api::event::EventKind;
use remuda_api::resource::Event;

use crate::client::{Client, Refusal};
use crate::command::fleet::audit::time;
use crate::common::escape::{self, errln};
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::{Format, OutputArgs, first_line, out, print};

const EXAMPLES: &str = "Examples:
  remuda events
  remuda events --follow -o json | jq .message
  remuda events --object shop/web --since 1h     a service and its containers, in the last hour
  remuda events --object h2 --kind host-dead
  remuda events --since 2026-01-31 --until 2026-01-31T12:00:00Z
  remuda events --since 120                      the events after the one with this ID

Kinds:
";

/// Examples, and every kind of event there is.
pub fn help() -> String {
    let kinds = EventKind::ALL.iter().map(|kind| format!("  {:22} {}", kind.name(), kind.meaning()));
    EXAMPLES.to_owned() + &kinds.collect::<Vec<_>>().join("\n")
}

#[derive(clap::Args)]
pub struct Args {
    /// Stream new events as they occur
    #[arg(short, long)]
    follow: bool,
    /// Show only events after this event ID, or since a time (such as 2026-01-31T12:00:00Z) or a duration (such as 10m)
    #[arg(long, value_name = "ID|TIME", value_parser = since)]
    since: Option<(&'static str, String)>,
    /// Show only events up to a time, or up to a duration before now
    #[arg(long, value_name = "TIME", value_parser = time, conflicts_with = "follow")]
    until: Option<String>,
    /// Show only events about this stack, service, container, host or other object; can be repeated
    #[arg(long, value_name = "NAME")]
    object: Vec<String>,
    /// Show only events of this kind; can be repeated
    #[arg(long)]
    kind: Vec<String>,
    /// Show only this many of the newest events
    #[arg(short = 'n', long, value_name = "N")]
    tail: Option<u32>,
    #[command(flatten)]
    output: OutputArgs,
}

/// The query parameter and its value. A bare number is an event ID.
fn since(text: &str) -> Result<(&'static str, String), String> {
    text.parse::<u64>().map(|id| ("since", id.to_string())).or_else(|_| Ok(("since_time", time(text)?)))
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let tail = args.tail.map(|count| count.to_string());
    let mut query: Vec<(&str, &str)> = args.since.iter().map(|(key, value)| (*key, value.as_str())).collect();
    query.extend(args.until.as_deref().map(|until| ("until_time", until)));
    query.extend(tail.as_deref().map(|count| ("last", count)));
    for name in args.object.iter().map(String::as_str) {
        query.extend([("object", name), (if name.contains('/') { "service" } else { "stack" }, name)]);
    }
    for kind in &args.kind {
        // A newer server may have more kinds.
        if EventKind::ALL.iter().all(|known| known.name() != kind) {
            errln!("warning: `{kind}` is not a known kind of event; `remuda events --help` lists them");
        }
        query.push(("kind", kind));
    }
    if args.follow {
        return follow(client, &query, args.output.output).await;
    }
    let events: Vec<Event> = client.look_up_query(&["events"], &query).await.map_err(Refusal::into_failure)?;
    print(&events, args.output.output)?;
    Ok(ExitCode::SUCCESS)
}

/// With several servers, it continues after the last event when the leader changes.
async fn follow(client: &Client, filter: &[(&str, &str)], format: Format) -> Outcome {
    const RECONNECT_PAUSE: std::time::Duration = std::time::Duration::from_millis(250);
    let mut since: Option<u64> = None;
    loop {
        let id = since.map(|id| id.to_string());
        let filter = filter.iter().copied().filter(|(key, _)| id.is_none() || !["since", "last"].contains(key));
        let query: Vec<_> = filter.chain(id.as_deref().map(|id| ("since", id))).chain([("follow", "true")]).collect();
        let mut events = client.events(&["events"], &query).await.map_err(Refusal::into_failure)?;
        let lost = loop {
            let event: Event = match events.next().await {
                Some(Ok(event)) => serde_json::from_str(&event.data).cannot("parse an event from the server")?,
                Some(Err(failure)) => break failure,
                None => {
                    break Failure::new("the server closed the event stream")
                        .advice("run the command again; use --since ID to continue after the last event");
                }
            };
            since = Some(event.id);
            out(&line(&event, format)?)?;
        };
        if !client.has_several_servers() {
            return Err(lost);
        }
        tokio::time::sleep(RECONNECT_PAUSE).await;
    }
}

/// One event, one line, in JSON too.
fn line(event: &Event, format: Format) -> Result<String, Failure> {
    let Event { id, time, kind, .. } = event;
    let (object, message) = (escape::line(&event.object), first_line(&event.message));
    let actor = event.actor.as_ref().map(|actor| format!("  [{}]", escape::line(actor))).unwrap_or_default();
    match format {
        Format::Json => Ok(serde_json::to_string(event).cannot("print JSON")? + "\n"),
        Format::Table => Ok(format!("{time}  {kind}  {object}  {message}{actor}\n")),
        Format::Wide => Ok(format!("{id}  {time}  {kind}  {object}  {message}{actor}\n")),
    }
}
