//! The listing behind `service ps`, `stack ps` and `node ps`.

use std::process::ExitCode;

use futures::{StreamExt, stream};
use remuda_api::resource::{Container, PastContainer, Service};

use crate::client::{Client, Refusal};
use crate::command::observe::ps;
use crate::common::escape::errln;
use crate::common::failure::Outcome;
use crate::follow::progress::is_without_containers;
use crate::output::docker::ListOptions;
use crate::output::docker::task::{self, Task};
use crate::output::listing::{Format, print};

/// History requests in flight. There is one request for each service.
const REQUESTS_MAX: usize = 8;

#[derive(clap::Args)]
pub struct TaskOptions {
    #[command(flatten)]
    list: ListOptions,
    /// Show errors in full, including the last log lines of a failed container
    #[arg(long)]
    no_trunc: bool,
}

/// The end of the help of such a listing.
pub fn help(examples: &str) -> String {
    crate::output::docker::help::<Task>(examples)
}

/// Lists the containers of one stack or host, selected by `key`.
pub async fn list(key: &str, name: &str, options: &TaskOptions, client: &Client) -> Outcome {
    let containers: Vec<Container> =
        client.look_up_query(&["containers"], &[(key, name)]).await.map_err(Refusal::into_failure)?;
    let mut services: Vec<Service> = client.get(&["services"]).await?;
    services.retain(|service| key != "stack" || service.stack == name);
    show(&containers, &services, (key == "host").then_some(name), options, client).await
}

/// Prints `containers` with the history of `services`, which `host` limits to one host.
pub async fn show(
    containers: &[Container],
    services: &[Service],
    host: Option<&str>,
    options: &TaskOptions,
    client: &Client,
) -> Outcome {
    let output = options.list.output;
    let mut history = if output.output == Format::Table { history(services, client).await } else { Vec::new() };
    history.retain(|past| host.is_none() || past.host.as_deref() == host);
    let mut tasks = task::tasks(containers, &history, services, options.no_trunc);
    options.list.retain(&mut tasks)?;
    if options.list.print_custom(&tasks)? {
        return Ok(ExitCode::SUCCESS);
    }
    let current: Vec<Container> = tasks.iter().filter_map(|task| task.container.cloned()).collect();
    if output.output != Format::Table {
        return ps::show(&current, output.into());
    }
    print(&tasks, Format::Table)?;
    ps::last_words(&current).iter().for_each(|line| errln!("{line}"));
    Ok(ExitCode::SUCCESS)
}

/// The current containers are still worth showing if this fails, so a failure is only a warning.
async fn history(services: &[Service], client: &Client) -> Vec<PastContainer> {
    let request = async |service: &Service| {
        client.look_up::<Vec<PastContainer>>(&["services", &service.stack, &service.name, "history"]).await
    };
    let requests = services.iter().filter(|service| !is_without_containers(service)).map(request);
    let mut responses = stream::iter(requests).buffered(REQUESTS_MAX);
    let mut history = Vec::new();
    while let Some(response) = responses.next().await {
        match response {
            Ok(past) => history.extend(past),
            // The service was removed after it was listed.
            Err(Refusal::NotFound(_)) => {}
            Err(refusal) => {
                errln!("warning: cannot list replaced containers: {}", refusal.into_failure());
                break;
            }
        }
    }
    history
}
