//! `remuda volume abandon`: declares the data in a service's bind mounts and anonymous volumes disposable.

use std::process::ExitCode;

use crate::client::{Client, Refusal, name};
use crate::common::failure::Outcome;
use crate::output::confirm::{Confirm, Impact};
use crate::output::listing::outln;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Declare the data of a service's bind mounts and anonymous volumes on a host disposable
    #[command(after_help = "Examples:
  remuda volume abandon shop/cache h2

If data has stayed behind on the host, `remuda status` no longer reports it. If a replica is waiting for its data on
the host, it starts on another one without that data. No files are deleted. To declare data disposable in advance,
list its container paths in the service's label io.remuda.disposable.")]
    Abandon {
        /// The service, as STACK/SERVICE
        service: String,
        /// Full name of the host that has the data; it may have left the fleet
        host: String,
        #[command(flatten)]
        confirm: Confirm,
    },
}

pub async fn run(Command::Abandon { service, host, confirm }: Command, client: &Client) -> Outcome {
    let (stack, service) = name::exact_service(client, &service).await?;
    let line = format!("{stack}/{service} may run without the data of its bind mounts and anonymous volumes on {host}");
    confirm.check(Ok(Impact { lines: vec![line], is_destructive: true }), "Abandon that data?")?;
    let abandoned =
        client.delete(&["services", &stack, &service, "data", &host]).await.map_err(Refusal::into_failure)?;
    for line in abandoned.as_array().into_iter().flatten().filter_map(|line| line.as_str()) {
        outln!("{line} is abandoned; its files stay on {host}")?;
    }
    Ok(ExitCode::SUCCESS)
}
