//! The command line: every command with its help and examples, which [`groups`] arranges for `remuda --help`.

pub mod conventions;
pub mod groups;
#[cfg_attr(not(feature = "host"), path = "arguments/client_only.rs")]
mod local;
pub mod overview;
pub mod packets;
#[cfg(all(test, feature = "host"))]
mod reference;
#[cfg(all(test, feature = "host"))]
mod tests;

use clap::{CommandFactory, Parser, Subcommand};

use crate::client::connection::ConnectionArgs;
use crate::command::backup;
use crate::command::compat::{docker_api, node, rm, service, stack, swarm};
use crate::command::deploy::{down, export, rebalance, rollout, run, scale, start, up, wait};
use crate::command::fleet::{env, host, key, resync, token};
use crate::command::image;
use crate::command::ingress::{cert, routes, switch};
use crate::command::network::{address, block, named, policy};
use crate::command::observe::{events, exec, inspect, logs, port_forward, ps, services, why};
use crate::command::storage::{config, registry, secret, volume};
use crate::command::tool::{completion, context, man, version};

/// Run Compose applications on a fleet of Linux hosts
#[derive(Parser)]
#[command(
    name = "remuda",
    version,
    propagate_version = false,
    arg_required_else_help = true,
    disable_help_subcommand = true,
    max_term_width = 110,
    after_help = "Examples:
  sudo remuda init                     create a fleet and print the line that adds a host
  remuda up -f compose.yaml -s shop    deploy a stack and wait until it is running
  remuda ps shop                       list its containers
  remuda scale shop/web=6              scale one service
  remuda COMMAND --help                show a command's flags and examples"
)]
pub struct Cli {
    #[command(flatten)]
    pub connection: ConnectionArgs,
    /// Like the flag of the command, in the place where `docker compose` takes it
    #[arg(long, hide = true, value_name = "STACK", value_parser = crate::compose_file::stack_name)]
    project_name: Option<String>,
    #[command(subcommand)]
    pub command: Command,
}

/// The whole command line, with the spellings that all commands share.
pub fn command() -> clap::Command {
    conventions::apply(Cli::command())
}

impl Cli {
    /// Passes a leading `--project-name` on to the command. The error is a usage message.
    pub fn with_project_name(mut self) -> Result<Self, &'static str> {
        let Some(name) = self.project_name.take() else { return Ok(self) };
        let stack = match &mut self.command {
            Command::Up(args) => &mut args.files.stack,
            Command::Config(args) if args.command.is_none() => &mut args.files.stack,
            Command::Down(args) => &mut args.stack,
            Command::Logs(args) => &mut args.project.project_name,
            Command::Ps(args) => &mut args.project.project_name,
            _ => return Err("--project-name applies only to `up`, `down`, `ps`, `logs` and `config`"),
        };
        match stack.replace(name) {
            Some(_) => Err("the stack is named twice"),
            None => Ok(self),
        }
    }
}

#[derive(Subcommand)]
pub enum Command {
    #[command(flatten)]
    Local(Box<local::HostCommand>),
    #[command(flatten)]
    Account(crate::command::account::Command),
    /// Store and switch between the connection settings of several fleets
    #[command(subcommand, arg_required_else_help = true, after_help = context::EXAMPLES)]
    Context(context::Command),
    /// Create join tokens for new hosts
    #[command(
        subcommand,
        arg_required_else_help = true,
        after_help = "Examples:
  remuda token create
  remuda token create --uses 10 --ttl 1h"
    )]
    Token(token::Command),
    /// List the servers and their leader, or remove one
    #[command(after_help = crate::command::fleet::servers::EXAMPLES)]
    Servers(crate::command::fleet::servers::Args),
    /// Deploy or update a stack from a Compose file
    #[command(after_help = "Examples:
  remuda up -f compose.yaml -s shop            deploy and wait until the stack is running
  remuda up -s shop                            use compose.yaml in the current directory
  remuda up web                                deploy only one service and its dependencies
  remuda up -f compose.yaml -s shop --plan     preview the changes; exits with 2 if there are any
  remuda up -s shop --plan -o json | jq '.[] | select(.action != \"unchanged\")'
  remuda up -s shop --build                    build the images with the local Docker first
  remuda up -f compose.yaml -s shop --prune    also remove services that are no longer in the file
  remuda up -f - -s shop -d < compose.yaml     read standard input and do not wait
  remuda up -f compose.yaml -s shop -u         upgrade, and keep the old containers stopped
  remuda up -s shop -c                         confirm the upgrade and remove the old containers
  remuda up -s shop -r                         roll back to the old containers")]
    Up(up::Args),
    /// Run a service or a one-off command without a Compose file
    #[command(after_help = run::EXAMPLES)]
    Run(run::Args),
    /// Watch, pause, resume or roll back a rolling update
    #[command(
        subcommand,
        arg_required_else_help = true,
        after_help = "Examples:
  remuda rollout status shop/web
  remuda rollout history shop/web
  remuda rollout undo shop/web --to 2"
    )]
    Rollout(rollout::Command),
    /// Remove a stack
    #[command(after_help = "Examples:
  remuda down shop                 wait until all containers are removed
  remuda down                      remove the stack of the Compose file in this directory, after asking
  remuda down shop -d              do not wait
  remuda down shop --yes           do not ask for confirmation
  remuda down shop --timeout 5m

Named volumes are kept. Anonymous volumes are not used again, and `docker volume prune` can remove them after 7 days.")]
    Down(down::Args),
    /// Remove services or whole stacks
    #[command(after_help = rm::EXAMPLES)]
    Rm(rm::Args),
    /// List containers
    #[command(after_help = "Examples:
  remuda ps                        all containers in the fleet
  remuda ps shop                   the containers of one stack
  remuda ps shop/web --host h2     the containers of one service on one host
  remuda ps -q shop                only their names
  remuda ps shop -o wide           more columns, and the last log lines of failed containers
  remuda ps shop -o json | jq -r '.[] | select(.state == \"failed\") | .reason'")]
    Ps(ps::Args),
    /// List services
    #[command(after_help = "Examples:
  remuda services
  remuda services shop -o wide
  remuda services -o json | jq -r '.[] | .stack + \"/\" + .name + \" \" + .vip'")]
    Services(services::ServicesArgs),
    /// List stacks
    #[command(after_help = "Examples:
  remuda stacks
  remuda stacks -o json")]
    Stacks(services::StacksArgs),
    /// List hosts
    #[command(after_help = "Examples:
  remuda hosts
  remuda hosts -o wide             also show problems, labels, address blocks and versions
  remuda hosts -o json | jq -r '.[] | select(.state != \"ready\") | .name'")]
    Hosts(host::ListArgs),
    /// Inspect, drain, label or remove a host
    #[command(
        subcommand,
        arg_required_else_help = true,
        after_help = "Examples:
  remuda host ls
  remuda host inspect h1
  remuda host drain h1 --plan      show what would move and what would go down
  remuda host drain h1             move its containers away; `remuda host activate h1` ends the drain
  remuda host label h1 zone=a disk-
  remuda host rm h1 --dead"
    )]
    Host(host::Command),
    /// Set the number of replicas of services
    #[command(after_help = "Examples:
  remuda scale shop/web=6
  remuda scale shop/web=6 shop/api=3     if one change is rejected, none is applied
  remuda scale shop/web=0 -d             do not wait")]
    Scale(scale::Args),
    /// Manage scheduled jobs
    #[command(subcommand, after_help = crate::command::deploy::cron::EXAMPLES)]
    Cron(crate::command::deploy::cron::Command),
    /// Rebalance containers across hosts
    #[command(after_help = rebalance::EXAMPLES)]
    Rebalance(rebalance::Args),
    /// Stop services or stacks and keep their definitions
    #[command(after_help = "Examples:
  remuda stop shop                 all services of a stack
  remuda stop shop/web shop/api
  remuda start shop                start them again with the same number of replicas

The containers are drained and stopped, and their DNS names return no addresses. Running `remuda up` with the
same file does not start a service that was stopped with this command.")]
    Stop(start::Args),
    /// Start services or stacks that are stopped or have `start_on_create: false`
    #[command(after_help = "Examples:
  remuda start shop
  remuda start shop/web -d         do not wait")]
    Start(start::Args),
    /// Replace the containers of services or stacks in a rolling restart
    #[command(after_help = "Examples:
  remuda restart shop/web          follows its update_config and drains each container first
  remuda restart shop              all services of a stack
  remuda restart shop/migrate      run a job again")]
    Restart(start::Args),
    /// Manage named volumes
    #[command(
        subcommand,
        arg_required_else_help = true,
        after_help = "Examples:
  remuda volume ls
  remuda volume move shop_data h2      move the data and its containers to h2
  remuda volume backup shop_data       back up to a target
  remuda volume adopt shop_data h2     use the data that h2 has
  remuda volume rm shop_data           delete the volume and its data"
    )]
    Volume(volume::Command),
    /// Manage networks that stacks share
    #[command(subcommand, arg_required_else_help = true, after_help = named::EXAMPLES)]
    Network(named::Command),
    /// Show, learn and set network policy
    #[command(subcommand, arg_required_else_help = true, after_help = policy::EXAMPLES)]
    Policy(policy::Command),
    /// Manage secrets
    #[command(
        subcommand,
        visible_alias = "secrets",
        arg_required_else_help = true,
        after_help = "Examples:
  remuda secret create db_password password.txt
  remuda secret ls
  remuda secret rm db_password"
    )]
    Secret(secret::Command),
    /// Manage credentials for image registries
    #[command(
        subcommand,
        arg_required_else_help = true,
        after_help = "Examples:
  remuda registry login registry.example:5000 -u ann --password-stdin < password.txt
  remuda registry ls
  remuda registry logout registry.example:5000"
    )]
    Registry(registry::Command),
    /// Install and upgrade ready-made stacks from catalogs
    #[command(subcommand, arg_required_else_help = true, after_help = crate::command::catalog::EXAMPLES)]
    Catalog(crate::command::catalog::Command),
    /// Send images to the hosts without a registry
    #[command(
        subcommand,
        arg_required_else_help = true,
        after_help = "Examples:
  remuda image push shop/web:2
  remuda image ls
  remuda image rm shop/web:1"
    )]
    Image(image::Command),
    /// Manage API keys
    #[command(
        subcommand,
        arg_required_else_help = true,
        after_help = "Examples:
  remuda key create ci --role restricted > ci.key
  remuda key ls
  remuda key rm ci"
    )]
    Key(key::Command),
    /// Show who changed what, and which requests were denied
    #[command(after_help = crate::command::fleet::audit::EXAMPLES)]
    Audit(crate::command::fleet::audit::Args),
    /// Limit the CPU, memory, containers and ports of the environment or a stack
    #[command(subcommand, arg_required_else_help = true, after_help = crate::command::fleet::quota::EXAMPLES)]
    Quota(crate::command::fleet::quota::Command),
    /// Manage deploy hooks: secret URLs that redeploy or scale a service
    #[command(subcommand, arg_required_else_help = true, after_help = crate::command::fleet::hook::EXAMPLES)]
    Hook(crate::command::fleet::hook::Command),
    /// Post to a chat or another URL when a problem starts or ends
    #[command(subcommand, arg_required_else_help = true, after_help = crate::command::fleet::notify::EXAMPLES)]
    Notify(crate::command::fleet::notify::Command),
    /// Manage external addresses, on which every host serves published ports
    #[command(
        subcommand,
        arg_required_else_help = true,
        after_help = "Examples:
  remuda address add 203.0.113.10
  remuda address ls
  remuda address rm 203.0.113.10"
    )]
    Address(address::Command),
    /// Block clients at the published ports of every host
    #[command(subcommand, arg_required_else_help = true, after_help = block::EXAMPLES)]
    Block(block::Command),
    /// Enable, disable or inspect the built-in HTTP ingress
    #[command(subcommand, arg_required_else_help = true, after_help = switch::EXAMPLES)]
    Ingress(switch::Command),
    /// List HTTP routes with their backends and certificates
    #[command(after_help = routes::EXAMPLES)]
    Routes(routes::Args),
    /// Manage the TLS certificates of the ingress
    #[command(subcommand, arg_required_else_help = true, after_help = cert::EXAMPLES)]
    Cert(cert::Command),
    /// Manage environments and their settings
    #[command(
        subcommand,
        arg_required_else_help = true,
        after_help = "Examples:
  remuda env create staging
  remuda env ls
  remuda env set dsr=true"
    )]
    Env(env::Command),
    /// Show the state of encryption between hosts, and rotate its keys
    #[command(subcommand, arg_required_else_help = true, after_help = crate::command::fleet::encryption::EXAMPLES)]
    Encryption(crate::command::fleet::encryption::Command),
    /// Show and rotate the fleet's CA and gossip key
    #[command(subcommand, arg_required_else_help = true, after_help = crate::command::fleet::ca::EXAMPLES)]
    Ca(crate::command::fleet::ca::Command),
    /// Save the fleet's state, keys and images to a file
    #[command(after_help = backup::create::EXAMPLES)]
    Backup(backup::create::Args),
    /// Review a restored server and the containers that are newer than its backup
    #[command(subcommand, arg_required_else_help = true, after_help = resync::EXAMPLES)]
    Resync(resync::Command),
    /// Show container logs
    #[command(after_help = logs::EXAMPLES)]
    Logs(logs::Args),
    /// Run a command in a container
    #[command(after_help = "Examples:
  remuda exec shop-web-1 -- ip addr
  remuda exec -it shop/web -- sh         open a shell in the first running container of a service
  echo hello | remuda exec -i shop-web-1 -- cat

The exit code is that of the command.")]
    Exec(exec::Args),
    /// Forward local ports to a container
    #[command(after_help = port_forward::EXAMPLES)]
    PortForward(port_forward::Args),
    /// Show the details of a container, service, stack or host as JSON
    #[command(after_help = "Examples:
  remuda inspect shop-web-1
  remuda inspect shop/web | jq .vip
  remuda inspect h1")]
    Inspect(inspect::Args),
    #[command(flatten)]
    Overview(overview::Command),
    /// Explain where a container is placed, or what would go down with a host
    #[command(after_help = why::EXAMPLES)]
    Why(why::Args),
    /// Show the fleet's events
    #[command(after_help = events::help())]
    Events(events::Args),
    /// Show the CPU, memory and network usage of containers, services or hosts
    #[command(after_help = crate::command::observe::stats::EXAMPLES)]
    Stats(crate::command::observe::stats::Args),
    /// Wait until a stack or service is healthy, running or removed
    #[command(after_help = "Examples:
  remuda wait shop                             wait until all services are healthy
  remuda wait shop/web --for running --timeout 2m
  remuda wait shop --for gone")]
    Wait(wait::Args),
    #[command(flatten)]
    Packets(packets::Command),
    /// Validate and print a Compose file, or manage configs
    #[command(after_help = "Examples:
  remuda config -f compose.yaml
  remuda config -f compose.yaml -s shop -o json
  remuda config create nginx.conf ./nginx.conf     for stacks that refer to it with `external: true`
  remuda config ls")]
    Config(config::Args),
    /// Export a deployed stack as a Compose file
    #[command(after_help = export::EXAMPLES)]
    Export(export::Args),
    /// Print a shell completion script
    #[command(after_help = "Examples:
  remuda completion bash > /etc/bash_completion.d/remuda
  remuda completion zsh > \"${fpath[1]}/_remuda\"
  remuda completion fish > ~/.config/fish/completions/remuda.fish")]
    Completion(completion::Args),
    /// Generate the man pages
    #[command(after_help = "Examples:
  remuda man | man -l -                        show the main page
  remuda man --dir /usr/local/share/man/man1   install one page per command")]
    Man(man::Args),
    /// Show the client and server versions
    #[command(after_help = "Examples:
  remuda version
  remuda version -o json | jq .server.product")]
    Version(version::Args),
    /// Manage stacks, like `docker stack`
    #[command(subcommand, arg_required_else_help = true, after_help = stack::EXAMPLES)]
    Stack(stack::Command),
    /// Manage services, like `docker service`
    #[command(subcommand, arg_required_else_help = true, after_help = service::EXAMPLES)]
    Service(service::Command),
    /// Manage hosts, like `docker node`
    #[command(
        subcommand,
        arg_required_else_help = true,
        after_help = "Examples:
  remuda node ls
  remuda node ps h1
  remuda node update --availability drain h1"
    )]
    Node(node::Command),
    /// Import a running Swarm, and create join tokens like `docker swarm`
    #[command(
        subcommand,
        arg_required_else_help = true,
        after_help = "Examples:
  remuda swarm import --plan
  remuda swarm join-token worker"
    )]
    Swarm(swarm::Command),
    /// Serve the Docker Engine API on a local socket, for the docker CLI and other Swarm tools
    #[command(after_help = docker_api::EXAMPLES)]
    DockerApi(docker_api::Args),
}
