//! `remuda config`: what a file means, without asking any server. `remuda config ls`, …: the configs that the fleet keeps.

use std::process::ExitCode;

use remuda_api::blob::{Blob, BlobKind};
use remuda_api::spec::reserved::ReservedPorts;
use remuda_api::spec::{PortSpec, Protocol, PublishMode, StackSpec};

use super::blob::{self, CreateArgs, NameArgs, RmArgs, UpdateArgs};
use crate::client::Client;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::compose_file::{self, FileArgs};
use crate::output::docker::{ListOptions, help};
use crate::output::listing::{json, out};
use crate::output::yaml;

#[derive(Default, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Args {
    #[command(subcommand)]
    pub command: Option<Command>,
    #[command(flatten)]
    pub files: FileArgs,
    /// Output format
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    pub output: Format,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// A Compose file with all defaults filled in
    #[default]
    Yaml,
    /// The same as JSON
    Json,
    /// The stack spec for `PUT /v1/stacks/NAME`, without secret and config content that comes from files or variables
    Spec,
}

#[derive(clap::Subcommand)]
pub enum Command {
    /// Create a config that stacks can refer to with `external: true`
    #[command(after_help = "Examples:
  remuda config create nginx.conf ./nginx.conf
  envsubst < app.conf | remuda config create app.conf -

To change it later, use `remuda config update`. You do not need this command for configs defined
with `file:` or `content:`. `remuda up` uploads those and replaces the containers when the content changes.")]
    Create(CreateArgs),
    /// Store a new version of a config, and update the services that use it
    #[command(after_help = "Examples:
  remuda config update nginx.conf ./nginx.conf

The command returns when the rolling updates have begun.")]
    Update(UpdateArgs),
    /// List configs and the services that use them
    #[command(
        visible_alias = "list",
        after_help = help::<Blob>("Examples:
  remuda config ls
  remuda config ls -o json | jq -r '.[] | select(.used_by == []) | .name'")
    )]
    Ls(ListOptions),
    /// Show the details and content of a config
    #[command(after_help = "Examples:
  remuda config inspect nginx.conf
  remuda config inspect nginx.conf | jq -r .content | base64 -d")]
    Inspect(NameArgs),
    /// Remove configs that no service uses
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda config rm nginx.conf"
    )]
    Rm(RmArgs),
}

/// What files mean.
pub fn run(args: Args) -> Outcome {
    let spec = compose_file::load(&args.files)?;
    for (name, service) in &spec.services {
        service.ports.iter().filter_map(port_warning).for_each(|why| errln!("warning: service {name}: {why}"));
    }
    out(&text(&spec, args.output)?)?;
    Ok(ExitCode::SUCCESS)
}

/// Why a deployment may reject `port`. This command contacts no server, so it assumes the default port numbers.
fn port_warning(port: &PortSpec) -> Option<String> {
    let reserved = ReservedPorts { tunnel_port: 4789, has_metrics_port: true, has_nat_range: true };
    let why = match (port.protocol, port.published?, port.mode) {
        (Protocol::Tcp, 8443, PublishMode::Ingress) => "8443/tcp is reserved for the API by default".to_owned(),
        (Protocol::Tcp, 22, PublishMode::Ingress) => "22/tcp is in use on hosts that run an SSH server".to_owned(),
        _ => reserved.conflict(port)?,
    };
    Some(format!("{why}; `remuda up --plan` shows whether your fleet accepts it"))
}

/// What the fleet keeps.
pub async fn ask(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Create(args) => blob::create(BlobKind::Config, args, client).await,
        Command::Update(args) => blob::update(BlobKind::Config, args, client).await,
        Command::Ls(options) => blob::list(BlobKind::Config, &options, client).await,
        Command::Inspect(args) => blob::inspect(BlobKind::Config, &args, client).await,
        Command::Rm(args) => blob::remove(BlobKind::Config, &args, client).await,
    }
}

/// A stack in one of the formats.
pub fn text(spec: &StackSpec, format: Format) -> Result<String, Failure> {
    match format {
        Format::Yaml => yaml::print(&remuda_compose::print(spec)),
        Format::Json => json(&remuda_compose::print(spec)),
        Format::Spec => json(spec),
    }
}
