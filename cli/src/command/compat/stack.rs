//! `remuda stack …`: stacks in the words of Docker Swarm.

use std::path::PathBuf;

use remuda_api::resource::{Service, Stack};
use remuda_compose::Dialect;

use super::tasks::{self, TaskOptions};
use crate::client::Client;
use crate::client::connection::ConnectionArgs;
use crate::command::deploy::{down, source, up};
use crate::command::image;
use crate::command::observe::{ps, services};
use crate::command::storage::config;
use crate::common::failure::Outcome;
use crate::compose_file::{FileArgs, stack_name};
use crate::follow::Follow;
use crate::output::confirm::Confirm;
use crate::output::docker::{ListOptions, help};
use crate::output::listing::OutputArgs;

pub const EXAMPLES: &str = "Examples:
  remuda stack deploy -c docker-compose.yml shop
  remuda stack ps shop
  remuda stack rm shop";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Deploy or update a stack from a Compose file (same as `remuda up`)
    #[command(
        visible_alias = "up",
        after_help = "Examples:
  remuda stack deploy -c docker-compose.yml shop
  remuda stack deploy -c docker-compose.yml --prune shop
  remuda stack deploy --compose-file - --detach shop < docker-compose.yml"
    )]
    Deploy(DeployArgs),
    /// List stacks (same as `remuda stacks`)
    #[command(
        visible_alias = "list",
        after_help = help::<Stack>("Examples:
  remuda stack ls
  remuda stack ls --format '{{.Name}}'
  remuda stack ls -o json | jq -r '.[].name'")
    )]
    Ls(ListOptions),
    /// List the containers of a stack, and the ones that they replaced
    #[command(after_help = tasks::help("Examples:
  remuda stack ps shop
  remuda stack ps shop -f node=h1 --format 'table {{.Name}}\\t{{.CurrentState}}'
  remuda stack ps shop -o wide           include the last log lines of failed containers"))]
    Ps {
        /// Name or unique prefix
        stack: String,
        #[command(flatten)]
        options: TaskOptions,
    },
    /// List the services of a stack (same as `remuda services STACK`)
    #[command(after_help = help::<Service>("Examples:
  remuda stack services shop
  remuda stack services shop --filter mode=global --quiet
  remuda stack services shop -o json | jq '.[] | .name, .ports'"))]
    Services {
        /// Name or unique prefix
        stack: String,
        #[command(flatten)]
        options: ListOptions,
    },
    /// Remove stacks and wait for their containers to stop (same as `remuda down`)
    #[command(
        visible_aliases = ["remove", "down"],
        after_help = "Examples:
  remuda stack rm shop
  remuda stack rm shop blog --detach"
    )]
    Rm(RmArgs),
    /// Validate Compose files and print the resolved configuration (same as `remuda config`)
    #[command(after_help = "Examples:
  remuda stack config -c docker-compose.yml")]
    Config {
        #[command(flatten)]
        files: ComposeFiles,
        /// Output format
        #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
        output: config::Format,
    },
    /// Show or delete the Compose files that the server stores with a stack
    #[command(subcommand, after_help = source::EXAMPLES)]
    Source(source::Command),
}

/// `-c`, as Swarm's commands take it.
#[derive(clap::Args)]
pub struct ComposeFiles {
    /// Compose file, or `-` for standard input; can be repeated [default: compose.yaml or docker-compose.yml]
    #[arg(short = 'c', long = "compose-file", value_name = "FILE")]
    compose_files: Vec<PathBuf>,
    /// Allow Compose files to read files in this directory [default: only the directory of the first Compose file]
    #[arg(long = "allow-folder", value_name = "FOLDER")]
    allowed_folders: Vec<PathBuf>,
}

#[derive(clap::Args)]
pub struct DeployArgs {
    #[command(flatten)]
    files: ComposeFiles,
    /// Remove services that are no longer in the Compose file
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    confirm: Confirm,
    /// Let an item such as `ports: ["80"]` publish a port that is deployed as private
    #[arg(long)]
    publish_private_ports: bool,
    /// Deploy the files of secrets and configs even if they are unchanged and the values were rotated since
    #[arg(long)]
    overwrite_rotated: bool,
    #[command(flatten)]
    follow: Follow,
    /// Store the local Docker's credentials for the stack's registries on the server, as `remuda registry login` does
    #[arg(long)]
    with_registry_auth: bool,
    /// When to ask the registry for the digests of image tags
    #[arg(long, value_enum, default_value_t, value_name = "WHEN")]
    resolve_image: image::Resolve,
    /// Stack name
    #[arg(value_parser = stack_name)]
    stack: String,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(clap::Args)]
pub struct RmArgs {
    #[command(flatten)]
    follow: Follow,
    #[command(flatten)]
    confirm: Confirm,
    /// Stacks to remove (prefixes are not accepted)
    #[arg(required = true, value_name = "STACK")]
    stacks: Vec<String>,
}

/// The words are checked before a server is looked for.
pub async fn run(command: Command, connection: &ConnectionArgs) -> Outcome {
    let client = || Client::new(connection.connection()?);
    match command {
        Command::Deploy(args) => up::run(args.up(), connection).await,
        Command::Ls(options) => services::stacks_as_swarm(&options, &client()?).await,
        Command::Ps { stack, options } => {
            let client = client()?;
            let stack = ps::stack_named(&client, &stack).await?;
            tasks::list("stack", &stack, &options, &client).await
        }
        Command::Services { stack, options } => services::as_swarm(Some(&stack), &options, &client()?).await,
        Command::Rm(args) => remove(args, &client()?).await,
        Command::Config { files, output } => config::run(config::Args { output, ..files.config() }),
        Command::Source(command) => source::run(command, &client()?).await,
    }
}

/// One after the other; the first that cannot be removed ends it.
async fn remove(args: RmArgs, client: &Client) -> Outcome {
    down::announce(&args.stacks, &[], args.confirm, client).await?;
    down::remove_all(&args.stacks, args.follow, client).await
}

impl DeployArgs {
    fn up(self) -> up::Args {
        up::Args {
            files: FileArgs { stack: Some(self.stack), ..self.files.ours() },
            follow: self.follow,
            // Like `docker stack deploy`, it never builds.
            images: image::DeployArgs { build: false, no_build: true, resolve_image: self.resolve_image },
            sends_credentials: self.with_registry_auth,
            prune: self.prune,
            confirm: self.confirm,
            publish_private_ports: self.publish_private_ports,
            overwrite_rotated: self.overwrite_rotated,
            output: self.output.output,
            ..up::Args::default()
        }
    }
}

impl ComposeFiles {
    fn ours(self) -> FileArgs {
        FileArgs {
            files: self.compose_files,
            allowed_folders: self.allowed_folders,
            dialect: Dialect::Swarm,
            ..FileArgs::default()
        }
    }

    fn config(self) -> config::Args {
        config::Args { files: self.ours(), ..config::Args::default() }
    }
}
