//! `remuda notify …`: URLs to which the server posts when a problem starts or ends.

use std::io::Read;
use std::process::ExitCode;

use remuda_api::notify::{Format, Notifier, NotifierSet};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Context, Outcome};
use crate::output::listing::{ListingArgs, outln};

pub const EXAMPLES: &str = "Examples:
  remuda notify add ops https://chat.example/hooks/1f9c --format slack
  remuda notify test ops
  remuda notify ls";

/// More than the server accepts.
const INPUT_MAX_BYTES: u64 = 4096;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Add or replace a notifier; this needs an administrator
    #[command(after_help = "Examples:
  remuda notify add ops https://chat.example/hooks/1f9c --format slack
  remuda notify add pager - --critical-only < pager.url

A critical problem is sent when it has lasted for 10 seconds, and a warning after a minute.")]
    Add {
        /// Notifier name: letters, digits and hyphens
        name: String,
        /// The http:// or https:// URL to post to, or `-` to read it from standard input
        url: String,
        /// Format of the messages [default: slack for hooks.slack.com, otherwise json]
        #[arg(long, value_parser = ["json", "slack"])]
        format: Option<String>,
        /// Leave out warnings
        #[arg(long)]
        critical_only: bool,
        #[command(flatten)]
        result: ResultArgs,
    },
    /// List notifiers and their last errors, without their URLs
    #[command(visible_alias = "list", after_help = "Examples:\n  remuda notify ls")]
    Ls(ListingArgs),
    /// Send a test message
    #[command(after_help = "Examples:\n  remuda notify test ops")]
    Test {
        /// Full name
        name: String,
        #[command(flatten)]
        result: ResultArgs,
    },
    /// Remove a notifier
    #[command(visible_alias = "remove", after_help = "Examples:\n  remuda notify rm ops")]
    Rm {
        /// Full name
        name: String,
    },
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Add { name, mut url, format, critical_only, result } => {
            if url == "-" {
                url.clear();
                std::io::stdin().take(INPUT_MAX_BYTES).read_to_string(&mut url).cannot("read the URL")?;
            }
            let format = format.map(|word| if word == "slack" { Format::Slack } else { Format::Json });
            let body = NotifierSet { url: url.trim().to_owned(), format, critical_only };
            let added: Notifier =
                client.send(Method::PUT, &["notifiers", &name], &body).await.map_err(Refusal::into_failure)?;
            result.print(&added, format!("{name}: sends to {}", added.origin))?;
            errln!("Check it with `remuda notify test {name}`.");
        }
        Command::Ls(output) => output.print(&client.get::<Vec<Notifier>>(&["notifiers"]).await?)?,
        Command::Test { name, result } => {
            let path = ["notifiers", &name, "test"];
            let tested: Notifier = client.send(Method::POST, &path, &()).await.map_err(Refusal::into_failure)?;
            result.print(&tested, format!("{name}: {} accepted the test message", tested.origin))?;
        }
        Command::Rm { name } => {
            client.delete(&["notifiers", &name]).await.map_err(Refusal::into_failure)?;
            outln!("{name}: removed")?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
