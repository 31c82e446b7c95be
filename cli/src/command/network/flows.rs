//! `remuda flows`: what hosts remember of connections, now or as they come and go.

use std::process::ExitCode;

use remuda_api::see::{Flow, FlowFilter, Question};

use crate::client::connection::ConnectionArgs;
use crate::client::packets::{LocalArgs, Source};
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::{Format, OutputArgs, or_dash, out, print};

pub const EXAMPLES: &str = "Examples:
  remuda flows
  remuda flows --service shop/web --host h1
  remuda flows --from 198.51.100.7 --to shop-web-2
  remuda flows --follow                     list current flows, then stream changes
  remuda flows -o json | jq -r '.[] | select(.idle_s > 60) | .client'
  remuda flows --local                      query this host's agent directly, without the server

A flow from an external client to a published port is tracked on the backend's host. Flows between containers are
listed too, except those of unconnected UDP sockets.";

#[derive(clap::Args)]
pub struct Args {
    /// Show only flows of this service
    #[arg(long, value_name = "STACK/SERVICE")]
    service: Option<String>,
    /// Show only flows tracked on this host
    #[arg(long, value_name = "HOST")]
    host: Option<String>,
    /// Filter by client: ADDRESS[:PORT] or a container
    #[arg(long, value_name = "CLIENT")]
    from: Option<String>,
    /// Filter by frontend or backend: ADDRESS[:PORT] or a container
    #[arg(long, value_name = "TO")]
    to: Option<String>,
    /// Stream flows as they start, change and end
    #[arg(short, long)]
    follow: bool,
    #[command(flatten)]
    local: LocalArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub async fn run(args: Args, connection: &ConnectionArgs) -> Outcome {
    let text = |given: &Option<String>| given.clone().unwrap_or_default();
    let filter = FlowFilter {
        service: text(&args.service).replacen('_', "/", usize::from(!text(&args.service).contains('/'))),
        from: text(&args.from),
        to: text(&args.to),
        follow: args.follow,
    };
    let host = text(&args.host);
    let wanted = [("service", &filter.service), ("from", &filter.from), ("to", &filter.to), ("host", &host)];
    let mut query: Vec<(&str, &str)> =
        wanted.iter().filter(|(_, value)| !value.is_empty()).map(|(key, value)| (*key, value.as_str())).collect();
    let source = Source::of(&args.local, connection)?;
    if args.follow {
        query.push(("follow", "true"));
        return follow(&source, &Question::Flows(filter.clone()), &query, args.output.output).await;
    }
    let flows: Vec<Flow> = source.rows(&Question::Flows(filter.clone()), "flows", &query).await?;
    print(&flows, args.output.output)?;
    Ok(ExitCode::SUCCESS)
}

async fn follow(source: &Source, question: &Question, query: &[(&str, &str)], format: Format) -> Outcome {
    let mut fault = None;
    let said = source.each(question, "flows", query, |object| {
        fault = line(object, format).and_then(|line| out(&line)).err();
        fault.is_none()
    });
    said.await?;
    fault.map_or(Ok(ExitCode::SUCCESS), Err)
}

/// One flow, one line; in JSON too.
fn line(object: &str, format: Format) -> Result<String, Failure> {
    let flow: Flow = serde_json::from_str(object).cannot("parse a flow record")?;
    if format == Format::Json {
        return Ok(format!("{object}\n"));
    }
    let Flow { host, client, dialled, protocol, .. } = &flow;
    let event = flow.event.as_deref().unwrap_or("existing");
    let (to, state) = (flow.container.as_ref().unwrap_or(&flow.backend), or_dash(&flow.state));
    Ok(format!("{host}  {event:8}  {client} -> {dialled}/{protocol}  {to}  {state}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::listing::Row;

    #[test]
    fn every_column_has_a_cell_and_a_followed_flow_is_one_line() {
        let flow = Flow {
            host: "h1".into(),
            client: "198.51.100.7:40000".into(),
            dialled: "192.0.2.11:8080".into(),
            protocol: "tcp".into(),
            container: Some("shop-web-1".into()),
            state: Some("new".into()),
            event: Some("began".into()),
            ..Flow::default()
        };
        assert_eq!(flow.cells(true).len(), Flow::COLUMNS.len() + Flow::WIDE.len());
        let object = serde_json::to_string(&flow).unwrap();
        let expected = "h1  began     198.51.100.7:40000 -> 192.0.2.11:8080/tcp  shop-web-1  new\n";
        assert_eq!(line(&object, Format::Table).unwrap(), expected);
        assert_eq!(line(&object, Format::Json).unwrap(), format!("{object}\n"));
    }
}
