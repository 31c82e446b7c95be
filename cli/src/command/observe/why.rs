//! `remuda why NAME`: why a container is on its host or is pending, or what the failure of a host would do.

use std::process::ExitCode;

use remuda_api::placement::Why;
use remuda_api::scaling::ScalingDetails;
use remuda_output::report::placement::explain;

use crate::client::Client;
use crate::client::name::{Known, Target, host_of};
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::output::listing::{Format, OutputArgs, out, print};
use crate::output::tables::backends;

pub const EXAMPLES: &str = "Examples:
  remuda why shop-web-2            show why a container is on its host, or why it is pending
  remuda why shop/web              show one line for each container of a service, and its scaling decisions
  remuda why h2                    show what would go down if this host failed
  remuda why shop/web -o json | jq -r '.[] | .change[]'

The scheduler first filters hosts by local volumes, state, availability, tunnel, free disk space, runtime, platform,
constraints, required labels, affinities, max_replicas_per_node, ports, CPU and memory. It then ranks the remaining
hosts by these criteria, in order:
  1. The service does not keep failing on the host
  2. Most soft affinity rules satisfied
  3. Fewest replicas of the service in the host's zone (or other spread group)
  4. Fewest replicas of the service on the host
  5. Lowest share of resources reserved, then fewest containers (reversed with placement=binpack)
  6. Image already present

The output describes the fleet at the time of the decision.";

#[derive(clap::Args)]
pub struct Args {
    /// A container, a service (STACK/SERVICE) or a host
    name: String,
    #[command(flatten)]
    output: OutputArgs,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let known = Known::ask(client).await?;
    if let Some(host) = host_named(&known, &args.name, client).await? {
        remuda_output::report::impact::show(&client.get(&["hosts", &host, "why"]).await?, args.output.output)?;
        return Ok(ExitCode::SUCCESS);
    }
    match known.target(&args.name)? {
        Target::Container(name) => {
            let why: Why = client.get(&["containers", &name, "why"]).await?;
            match args.output.output {
                Format::Json => print(&[why], Format::Json)?,
                format => explain(&why, format)?,
            }
        }
        Target::Service { stack, service } => {
            let all: Vec<Why> = client.get(&["services", &stack, &service, "why"]).await?;
            // An older server does not have this route.
            let scaling =
                client.look_up::<ScalingDetails>(&["services", &stack, &service, "scaling"]).await.unwrap_or_default();
            let is_explained = args.output.output != Format::Json && scaling != ScalingDetails::default();
            if !(all.is_empty() && is_explained) {
                print(&all, args.output.output)?;
            }
            let traffic: Vec<_> = all.iter().filter_map(|why| why.traffic.clone()).collect();
            if args.output.output != Format::Json && traffic.iter().any(backends::is_notable) {
                out("\n")?;
                print(&traffic, args.output.output)?;
            }
            if is_explained {
                crate::output::scaling::explain(&scaling)?;
            } else if all.is_empty() {
                errln!("{stack}/{service} has no containers to schedule");
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Whole names take precedence over prefixes, and then containers and services over hosts.
async fn host_named(known: &Known, typed: &str, client: &Client) -> Result<Option<String>, Failure> {
    if known.has(typed) {
        return Ok(None);
    }
    let host = host_of(&client.get::<Vec<remuda_api::resource::Host>>(&["hosts"]).await?, typed).ok();
    Ok(host.filter(|host| host.eq_ignore_ascii_case(typed) || known.target(typed).is_err()))
}
