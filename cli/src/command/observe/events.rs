//! `remuda events`: what happened, oldest first.

use std::process::ExitCode;

use remuda_api::event::EventKind;
use remuda_api::resource::Event;

use crate::client::{Client, Refusal};
use crate::common::escape;
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::{Format, OutputArgs, first_line, out, print};

const EXAMPLES: &str = "Examples:
  remuda events
  remuda events --follow -o json | jq .message
  remuda events -o json | jq -r '.[] | select(.kind == \"brake\") | .message'
  remuda events --since 120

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
    /// Show only events after this event ID
    #[arg(long, value_name = "ID")]
    since: Option<u64>,
    #[command(flatten)]
    output: OutputArgs,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let since = args.since.map(|id| id.to_string());
    let since: Vec<(&str, &str)> = since.iter().map(|id| ("since", id.as_str())).collect();
    if args.follow {
        return follow(client, args.since, args.output.output).await;
    }
    let events: Vec<Event> = client.look_up_query(&["events"], &since).await.map_err(Refusal::into_failure)?;
    print(&events, args.output.output)?;
    Ok(ExitCode::SUCCESS)
}

/// With several servers, it continues after the last event when the leader changes.
async fn follow(client: &Client, mut since: Option<u64>, format: Format) -> Outcome {
    const RECONNECT_PAUSE: std::time::Duration = std::time::Duration::from_millis(250);
    loop {
        let id = since.map(|id| id.to_string());
        let query: Vec<_> = id.iter().map(|id| ("since", id.as_str())).chain([("follow", "true")]).collect();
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
