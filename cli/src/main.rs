//! `remuda`: the one command users type.
//!
//! [`arguments`] defines every command and its help, and [`command`] implements them. They use [`client`] (the REST
//! API), [`follow`] (waiting for a change), [`compose_file`], [`output`] and [`common`].
//!
//! Users' commands only talk to the API: they never touch the kernel, the store or another host. The exceptions are
//! the commands that set up or recover the local host.

mod arguments;
mod command;

use std::process::ExitCode;

use clap::FromArgMatches;
use clap::error::ErrorKind;
use remuda_client::{client, common, compose_file};
use remuda_output::{follow, output};

use crate::arguments::{Cli, Command};
use crate::client::Client;
use crate::client::connection::ConnectionArgs;
use crate::command::deploy::start::Ask;
use crate::command::storage::config;
use crate::common::escape;
use crate::common::failure::{Context, Failure, Outcome};

fn main() -> ExitCode {
    remuda_api::commit::set(env!("REMUDA_COMMIT"));
    #[cfg(feature = "host")]
    if let Some(code) = command::local::cni::run_as_plugin() {
        return code;
    }
    let cli = parse().unwrap_or_else(|error| exit_with(&error));
    let is_plan = match &cli.command {
        Command::Up(args) => args.plan,
        Command::Host(command::fleet::host::Command::Drain(args)) => args.plan,
        _ => false,
    };
    run(cli).unwrap_or_else(|failure| {
        let code = failure.report();
        if is_plan { ExitCode::FAILURE } else { code }
    })
}

fn parse() -> Result<Cli, clap::Error> {
    let mut root = arguments::groups::with_grouped_help(arguments::command());
    let matches = root.try_get_matches_from_mut(std::env::args_os())?;
    let cli = Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut root))?;
    cli.with_project_name().map_err(|message| root.error(ErrorKind::ArgumentConflict, message))
}

/// Prints the help or a usage error. clap repeats an invalid argument as it is, so control characters are escaped here.
fn exit_with(error: &clap::Error) -> ! {
    let code = if error.use_stderr() && asks_for_plan() { 1 } else { error.exit_code() };
    if error.use_stderr() && std::env::args_os().any(|word| word.to_string_lossy().contains(escape::is_unsafe)) {
        eprint!("{}", escape::text(&error.render().to_string()));
    } else {
        // Nothing more can be reported if the output is closed.
        let _ = error.print();
    }
    std::process::exit(code)
}

/// Whether an invalid command line is `up`, `drain` or `undo` with `--plan`. They exit with 2 if there are changes, so their
/// errors exit with 1.
fn asks_for_plan() -> bool {
    let mut rest = std::env::args_os().skip_while(|word| word != "up" && word != "drain" && word != "undo");
    rest.any(|word| word.to_string_lossy().split('=').next() == Some("--plan"))
}

/// Roles first, each with a runtime of its own; then what users ask for.
fn run(cli: Cli) -> Outcome {
    match cli.command {
        Command::Local(command) if !command.is_report() => command.run(&cli.connection),
        // A relay must outlive a client that closes its socket, and a vectored write to that socket raises SIGPIPE.
        command @ (Command::DockerApi(_) | Command::PortForward(_)) => tell(command, &cli.connection),
        command => {
            end_with_the_pipe();
            tell(command, &cli.connection)
        }
    }
}

/// What a user wants to see or have changed.
fn tell(command: Command, connection: &ConnectionArgs) -> Outcome {
    match command {
        Command::Completion(args) => command::tool::completion::run(args, arguments::command()),
        Command::Config(args) if args.command.is_none() => command::storage::config::run(args),
        Command::Context(command) => command::tool::context::run(command, connection),
        Command::Local(command) => command.run(connection),
        Command::Man(args) => command::tool::man::run(args, arguments::command()),
        command => ask(command, connection),
    }
}

/// What a user asks of the server: one thread is enough, and nothing waits for a blocked read at the end.
fn ask(command: Command, connection: &ConnectionArgs) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().cannot("start")?;
    let outcome = runtime.block_on(answer(command, connection));
    runtime.shutdown_background();
    outcome
}

async fn answer(command: Command, connection: &ConnectionArgs) -> Outcome {
    let client = || Client::new(connection.connection()?);
    match command {
        Command::Account(command) => command::account::run(command, connection).await,
        Command::Rollout(command) => command::deploy::rollout::run(command, &client()?).await,
        Command::Up(args) => command::deploy::up::run(args, connection).await,
        Command::Version(args) => command::tool::version::run(args, connection).await,
        Command::Token(command) => command::fleet::token::run(command, &client()?).await,
        Command::Servers(args) => command::fleet::servers::run(args, &client()?).await,
        Command::Down(args) => command::deploy::down::run(args, connection).await,
        Command::Ps(args) => command::observe::ps::run(args, &client()?).await,
        Command::Services(args) => command::observe::services::services(args, &client()?).await,
        Command::Stacks(args) => command::observe::services::stacks(args, &client()?).await,
        Command::Hosts(args) => command::fleet::host::list(args, false, &client()?).await,
        Command::Host(command) => command::fleet::host::run(command, connection).await,
        Command::Stack(command) => command::compat::stack::run(command, connection).await,
        Command::Service(command) => command::compat::service::run(command, connection).await,
        Command::Node(command) => command::compat::node::run(command, connection).await,
        Command::Swarm(command) => command::compat::swarm::run(command, connection).await,
        Command::DockerApi(args) => command::compat::docker_api::run(args, &client()?).await,
        Command::Stop(args) => command::deploy::start::run(args, Ask::Stop, &client()?).await,
        Command::Start(args) => command::deploy::start::run(args, Ask::Start, &client()?).await,
        Command::Restart(args) => command::deploy::start::run(args, Ask::Restart, &client()?).await,
        Command::Run(args) => command::deploy::run::run(args, connection).await,
        Command::Rm(args) => command::compat::rm::run(args, &client()?).await,
        Command::Export(args) => command::deploy::export::run(args, &client()?).await,
        Command::PortForward(args) => command::observe::port_forward::run(args, &client()?).await,
        Command::Volume(command) => command::storage::volume::run(command, &client()?).await,
        Command::Policy(command) => command::network::policy::run(command, connection).await,
        Command::Network(command) => command::network::named::run(command, connection).await,
        Command::Secret(command) => command::storage::secret::run(command, &client()?).await,
        Command::Config(config::Args { command: Some(command), .. }) => config::ask(command, &client()?).await,
        Command::Catalog(command) => command::catalog::run(command, &client()?).await,
        Command::Image(command) => command::image::run(command, connection).await,
        Command::Registry(command) => command::storage::registry::run(command, connection).await,
        Command::Address(command) => command::network::address::run(command, &client()?).await,
        Command::Block(command) => command::network::block::run(command, &client()?).await,
        Command::Ingress(command) => command::ingress::switch::run(command, &client()?).await,
        Command::Routes(args) => command::ingress::routes::run(args, &client()?).await,
        Command::Cert(command) => command::ingress::cert::run(command, &client()?).await,
        Command::Env(command) => command::fleet::env::run(command, &client()?).await,
        Command::Encryption(command) => command::fleet::encryption::run(command, &client()?).await,
        Command::Key(command) => command::fleet::key::run(command, &client()?).await,
        Command::Audit(args) => command::fleet::audit::run(args, &client()?).await,
        Command::Quota(command) => command::fleet::quota::run(command, &client()?).await,
        Command::Notify(command) => command::fleet::notify::run(command, &client()?).await,
        Command::Hook(command) => command::fleet::hook::run(command, &client()?).await,
        Command::Backup(args) => command::backup::create::run(args, &client()?).await,
        Command::Ca(command) => command::fleet::ca::run(command, &client()?).await,
        Command::Resync(command) => command::fleet::resync::run(command, &client()?).await,
        Command::Scale(args) => command::deploy::scale::run(args, connection).await,
        Command::Cron(command) => command::deploy::cron::run(command, &client()?).await,
        Command::Rebalance(args) => command::deploy::rebalance::run(args, &client()?).await,
        Command::Logs(args) => command::observe::logs::run(args, &client()?).await,
        Command::Exec(args) => command::observe::exec::run(args, &client()?).await,
        Command::Overview(command) => command.run(connection).await,
        Command::Why(args) => command::observe::why::run(args, &client()?).await,
        Command::Inspect(args) => command::observe::inspect::run(args, &client()?).await,
        Command::Stats(args) => command::observe::stats::run(args, &client()?).await,
        Command::Events(args) => command::observe::events::run(args, &client()?).await,
        Command::Wait(args) => command::deploy::wait::run(args, &client()?).await,
        Command::Packets(command) => command.run(connection).await,
        Command::Local(_) | Command::Completion(_) | Command::Config(_) | Command::Context(_) | Command::Man(_) => {
            Err(Failure::new("internal error: this command does not use the server"))
        }
    }
}

/// `remuda logs NAME | head` ends when head does, as every other tool.
fn end_with_the_pipe() {
    use nix::sys::signal::{SigHandler, Signal, signal};
    // SAFETY: the default action installs no handler; no other thread runs yet.
    let _ = unsafe { signal(Signal::SIGPIPE, SigHandler::SigDfl) };
}
