//! `remuda logs NAME`: what a container, or every container of a service or stack, said.

use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use futures::StreamExt;
use remuda_api::moment::{rfc3339, unix_ns};
use remuda_api::resource::Stack;

use crate::client::name::{self, Known, Target};
use crate::client::{Client, Refusal};
use crate::command::project::ProjectArgs;
use crate::common::failure::{Context, Failure, Outcome};
use crate::common::quantity;
use crate::output::merged::Merged;

pub const EXAMPLES: &str = "Examples:
  remuda logs shop-web-1
  remuda logs -f --tail 20 shop/web      follow all containers of a service
  remuda logs -f shop                    follow a whole stack, including new containers
  remuda logs web                        a service of the Compose project in this directory
  remuda logs --since 10m -t shop/web    show the last ten minutes, with timestamps";

#[derive(clap::Args)]
pub struct Args {
    /// Container, service (STACK/SERVICE) or stack, by name or unique prefix, or a service of the Compose project
    /// [default: the project's stack]
    name: Option<String>,
    #[command(flatten)]
    pub project: ProjectArgs,
    /// Follow the log output until the container, service or stack is removed
    #[arg(short, long)]
    follow: bool,
    /// Show only the last N lines of each container
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    tail: Option<u32>,
    /// Show logs since a timestamp (such as 2026-11-20T10:03:00Z) or a relative time (such as 10m)
    #[arg(long, value_name = "TIME", value_parser = since)]
    since: Option<String>,
    /// Show timestamps
    #[arg(short, long)]
    timestamps: bool,
    /// Disable coloured output (same as setting NO_COLOR)
    #[arg(long)]
    no_color: bool,
}

/// Whose logs.
enum Whose {
    Container(String),
    /// With the length of the longest name of a container.
    Many(Vec<String>, usize),
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let (stacks, known): (Vec<Stack>, Known) = tokio::try_join!(client.get(&["stacks"]), Known::ask(client))?;
    let stacks: Vec<String> = stacks.into_iter().map(|stack| stack.name).collect();
    let whose = args.project.resolve(args.name.as_deref(), &stacks, |typed| whose(typed, &stacks, &known))?;
    let path = match &whose {
        Whose::Container(name) => vec!["containers", name],
        Whose::Many(path, _) => path.iter().map(String::as_str).collect(),
    };
    let path = [path.as_slice(), &["logs"]].concat();
    let tail = args.tail.map(|lines| lines.to_string());
    let flag = |is_set: bool| is_set.then_some("true");
    let given = [
        ("tail", tail.as_deref()),
        ("since", args.since.as_deref()),
        ("follow", flag(args.follow)),
        ("timestamps", flag(args.timestamps)),
    ];
    let query: Vec<(&str, &str)> = given.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
    let mut pieces = client.bytes(&path, &query).await.map_err(Refusal::into_failure)?;
    let mut merged = match whose {
        Whose::Container(_) => None,
        Whose::Many(_, width) => Some(Merged::new(!args.no_color && may_colour(), width)),
    };
    let mut stdout = std::io::stdout().lock();
    while let Some(piece) = pieces.next().await {
        let piece = piece?;
        let text = merged.as_mut().map_or_else(|| piece.to_vec(), |merged| merged.push(&piece));
        stdout.write_all(&text).and_then(|()| stdout.flush()).cannot("write to standard output")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// A stack of that very name wins, then what `exec` would take, then the only stack that begins so.
fn whose(typed: &str, stacks: &[String], known: &Known) -> Result<Whose, Failure> {
    let width = |stack: &str, service: Option<&str>| {
        let own = known.containers.iter().filter(|c| c.stack == stack && service.is_none_or(|name| c.service == name));
        own.map(|container| container.name.len()).max().unwrap_or(0)
    };
    let of_stack = |stack: &String| Whose::Many(vec!["stacks".into(), stack.clone()], width(stack, None));
    if let Some(stack) = stacks.iter().find(|stack| stack.eq_ignore_ascii_case(typed)) {
        return Ok(of_stack(stack));
    }
    match known.target(typed) {
        Ok(Target::Container(name)) => Ok(Whose::Container(name)),
        Ok(Target::Service { stack, service }) => {
            let width = width(&stack, Some(&service));
            Ok(Whose::Many(vec!["services".into(), stack, service], width))
        }
        Err(failure) => name::one_of("stack", typed, stacks, "remuda stacks").map(of_stack).map_err(|_| failure),
    }
}

/// Who reads is a person at a terminal that has colours, and did not ask for none (no-color.org).
fn may_colour() -> bool {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    std::io::stdout().is_terminal() && !is_set("NO_COLOR") && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// RFC 3339, whichever way it was typed.
fn since(text: &str) -> Result<String, String> {
    if let Some(ns) = unix_ns(text) {
        return Ok(rfc3339(ns / 1_000_000));
    }
    let ago = quantity::duration(text)
        .map_err(|_| "expected a timestamp such as 2026-11-20T10:03:00Z, or a duration such as 10m or 2h".to_owned())?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(rfc3339(now.saturating_sub(ago).as_millis() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_one_or_lies_some_time_ago() {
        assert_eq!(since("2026-11-20 12:03+02:00").as_deref(), Ok("2026-11-20T10:03:00.000Z"));
        let ago = |text: &str| unix_ns(&since(text).expect("a time")).expect("RFC 3339");
        assert!(ago("2h") < ago("1h") && ago("1h") < ago("0s"));
        for wrong in ["", "yesterday", "-1m", "2026-11-20"] {
            assert!(since(wrong).is_err(), "{wrong}");
        }
    }
}
