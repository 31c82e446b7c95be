//! `remuda doctor --fleet` and `--host`: the checks of other hosts, run through the server.

mod matrix;

use std::net::SocketAddr;
use std::process::ExitCode;

use remuda_api::resource::Host;
use remuda_api::see::Answers;
use remuda_api::see::doctor::{Check, CheckVerdict, Checkup};

use crate::client::connection::ConnectionArgs;
use crate::client::{Client, Refusal, name};
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::{json, out, plain, word};

/// The flags that a client-only build has too.
#[derive(clap::Args)]
#[group(id = "fleet_checks")]
#[command(group = clap::ArgGroup::new("remote"))]
pub struct Args {
    /// Check every host through the server, and print a connectivity matrix
    #[arg(long, group = "remote")]
    fleet: bool,
    /// Check one host through the server
    #[arg(long, value_name = "NAME", group = "remote")]
    host: Option<String>,
    /// Test egress with a TCP connection from a container to this address [default: ping the host's gateway]
    #[arg(long, value_name = "ADDRESS:PORT", requires = "remote")]
    egress: Option<SocketAddr>,
    /// Test DNS by resolving this name in a container [default: query the host's resolvers for the root zone]
    #[arg(long, value_name = "NAME", requires = "remote")]
    resolve: Option<String>,
    /// Also show the checks that passed
    #[arg(short, long)]
    pub verbose: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    pub output: Format,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// One line per check, followed by its fix
    #[default]
    Text,
    /// An array of all checks; with --fleet or --host, an object with the checks and links of each host
    Json,
}

impl Args {
    pub fn is_remote(&self) -> bool {
        self.fleet || self.host.is_some()
    }
}

pub fn run(args: &Args, connection: &ConnectionArgs) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().cannot("start")?;
    let answers = runtime.block_on(fetch(args, connection));
    runtime.shutdown_background();
    let answers = answers?;
    match args.output {
        Format::Json => out(&json(&answers)?)?,
        Format::Text => out(&text(&answers, args.verbose))?,
    }
    let mut checks = answers.rows.iter().flat_map(|row| &row.checks);
    let has_failed = !answers.unanswered.is_empty() || checks.any(|check| check.verdict == CheckVerdict::Fail);
    Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

async fn fetch(args: &Args, connection: &ConnectionArgs) -> Result<Answers<Checkup>, Failure> {
    let client = Client::new(connection.connection()?)?;
    let host = match &args.host {
        Some(typed) => Some(name::host_of(&client.get::<Vec<Host>>(&["hosts"]).await?, typed)?),
        None => None,
    };
    let egress = args.egress.map(|address| address.to_string());
    let query = [("host", &host), ("egress", &egress), ("resolve", &args.resolve)];
    let query: Vec<_> = query.into_iter().filter_map(|(key, value)| Some((key, value.as_deref()?))).collect();
    client.look_up_query(&["doctor"], &query).await.map_err(Refusal::into_failure)
}

fn text(answers: &Answers<Checkup>, is_verbose: bool) -> String {
    let mut text = String::new();
    for row in &answers.rows {
        let shown = row.checks.iter().filter(|check| is_verbose || check.verdict != CheckVerdict::Ok);
        text.extend(shown.map(|check| line(&row.host, check)));
    }
    text.extend(answers.unanswered.iter().map(|why| format!("fail  not checked: {}\n", plain(why))));
    let matrix = matrix::text(&answers.rows);
    if !matrix.is_empty() {
        text += &format!("{}{matrix}\n", if text.is_empty() { "" } else { "\n" });
    }
    let count = |verdict| answers.rows.iter().flat_map(|row| &row.checks).filter(|c| c.verdict == verdict).count();
    let (ok, warn) = (count(CheckVerdict::Ok), count(CheckVerdict::Warn));
    let fail = count(CheckVerdict::Fail) + answers.unanswered.len();
    let more = if is_verbose || ok == 0 { "" } else { " (--verbose shows them)" };
    text + &format!("{fail} failed, {warn} warnings, {ok} ok{more}\n")
}

fn line(host: &str, found: &Check) -> String {
    let fix: String = found.cure.iter().map(|fix| format!("      fix: {}\n", plain(fix))).collect();
    format!("{:4}  {host}  {} {}: {}\n{fix}", word(&found.verdict), found.section, found.check, plain(&found.message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_that_does_not_respond_counts_as_a_failure() {
        let checks = vec![
            Check::new("kernel", "btf", CheckVerdict::Ok, "present"),
            Check::new("containers", "dns", CheckVerdict::Warn, "slow").with_fix("wait"),
        ];
        let rows = vec![Checkup { host: "h1".into(), checks, links: Vec::new() }];
        assert_eq!(
            text(&Answers { rows, unanswered: vec!["h2: not connected".into()] }, false),
            "warn  h1  containers dns: slow\n      fix: wait\nfail  not checked: h2: not connected\n\
             1 failed, 1 warnings, 1 ok (--verbose shows them)\n"
        );
    }
}
