//! `remuda cron`: lists scheduled jobs and their runs, and starts a run.

use std::process::ExitCode;
use std::time::Duration;

use remuda_api::resource::Service;
use remuda_api::scaling::{JobRun, RunState, ScalingDetails};
use reqwest::Method;

use crate::client::{Client, Refusal, name};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::output::listing::ListingArgs;
use crate::output::scaling::ScheduledJob;

const POLL: Duration = Duration::from_millis(500);

pub const EXAMPLES: &str = "Examples:
  remuda cron ls                   list scheduled jobs with their next and last run
  remuda cron history shop/backup
  remuda cron run shop/backup      run it now, and exit with 1 if the run fails

To schedule a service, add `x-remuda: {schedule: \"30 3 * * *\"}` to it. `remuda stop` pauses the schedule.";

#[derive(clap::Subcommand)]
pub enum Command {
    /// List scheduled jobs
    #[command(alias = "list", after_help = "Examples:\n  remuda cron ls\n  remuda cron ls -o json")]
    Ls(ListingArgs),
    /// List the runs of a scheduled job
    #[command(after_help = "Examples:\n  remuda cron history shop/backup")]
    History {
        /// The job (STACK/SERVICE)
        name: String,
        #[command(flatten)]
        output: ListingArgs,
    },
    /// Run a scheduled job now
    #[command(after_help = "Examples:\n  remuda cron run shop/backup\n  remuda cron run shop/backup -d")]
    Run {
        /// The job (STACK/SERVICE)
        name: String,
        /// Do not wait for the run to end
        #[arg(short, long)]
        detach: bool,
        #[command(flatten)]
        result: ResultArgs,
    },
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    let services: Vec<Service> = client.get(&["services"]).await?;
    match command {
        Command::Ls(output) => {
            let jobs: Vec<ScheduledJob> = services.into_iter().filter_map(ScheduledJob::of).collect();
            output.print(&jobs)?;
        }
        Command::History { name, output } => {
            let (stack, service) = name::service_named(&services, &name)?;
            let found = services.into_iter().find(|one| one.stack == stack && one.name == service);
            if found.and_then(ScheduledJob::of).is_none() {
                return Err(Failure::new(format!("{stack}/{service} has no schedule")));
            }
            output.print(&runs(client, &stack, &service).await?)?;
        }
        Command::Run { name, detach, result } => {
            let (stack, service) = name::service_named(&services, &name)?;
            name::Meant::workload(&name, &format!("{stack}/{service}")).confirm(client, true).await?;
            let sent = client.send::<JobRun>(Method::POST, &["services", &stack, &service, "run"], &()).await;
            let run = sent.map_err(Refusal::into_failure)?;
            errln!("{stack}/{service}: run {} is {}", run.number, run.state.name());
            match detach {
                true => result.json(&run)?,
                false => wait(client, &stack, &service, run.number, result).await?,
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn runs(client: &Client, stack: &str, service: &str) -> Result<Vec<JobRun>, Failure> {
    Ok(client.get::<ScalingDetails>(&["services", stack, service, "scaling"]).await?.runs)
}

async fn wait(client: &Client, stack: &str, service: &str, number: u64, result: ResultArgs) -> Result<(), Failure> {
    let name = format!("{stack}/{service}: run {number}");
    loop {
        tokio::time::sleep(POLL).await;
        let Some(run) = runs(client, stack, service).await?.into_iter().find(|run| run.number == number) else {
            return Err(Failure::new(format!("{name} is no longer in the history")).advice("see `remuda events`"));
        };
        if run.state.has_ended() {
            result.json(&run)?;
        }
        if run.state == RunState::Succeeded {
            errln!("{name} succeeded");
            return Ok(());
        }
        if run.state.has_ended() {
            let failure = Failure::new(format!("{name} {}: {}", run.state.name(), run.reason));
            return Err(failure.advice(format!("see `remuda logs {stack}/{service}`")));
        }
    }
}
