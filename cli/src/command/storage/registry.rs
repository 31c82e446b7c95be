//! `remuda registry …`: credentials for pulling images.

mod credentials;

use std::collections::BTreeSet;
use std::io::{IsTerminal, Read};
use std::process::ExitCode;

use remuda_api::image::{Reference, RegistryLoggedIn};
use remuda_api::resource::{Registry, RegistryLogin};
use remuda_api::spec::StackSpec;
use reqwest::Method;

use crate::client::connection::ConnectionArgs;
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape;
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::{ListingArgs, outln};

/// More than any password or token is.
const PASSWORD_MAX_BYTES: u64 = 64 << 10;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Store credentials for a registry and distribute them to all Docker hosts
    #[command(after_help = "Examples:
  remuda registry login registry.example:5000 -u ann --password-stdin < password.txt
  pass show registry | remuda registry login docker.io -u ann --password-stdin
  remuda registry login registry.example:5000      use the credentials from `docker login` or a credential helper

The command fails if the registry rejects the credentials. The server stores the password encrypted.
Hosts use the credentials from their next image pull. The password is never displayed or logged.")]
    Login(LoginArgs),
    /// List registries that have stored credentials
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda registry ls
  remuda registry ls -o json | jq -r '.[].address'"
    )]
    Ls(ListingArgs),
    /// Remove the credentials for a registry from the server and all hosts
    #[command(after_help = "Examples:
  remuda registry logout registry.example:5000")]
    Logout {
        /// Registry address, HOST[:PORT], as used in image names
        address: String,
    },
}

#[derive(clap::Args)]
pub struct LoginArgs {
    /// Registry address, HOST[:PORT], as used in image names; docker.io for Docker Hub
    address: String,
    /// Username; without it, the credentials come from Docker's configuration on this machine
    #[arg(short, long, value_name = "USER", requires = "password_stdin")]
    username: Option<String>,
    /// Read the password from standard input
    #[arg(long, requires = "username")]
    password_stdin: bool,
    #[command(flatten)]
    result: ResultArgs,
}

pub async fn run(command: Command, connection: &ConnectionArgs) -> Outcome {
    let client = || Client::new(connection.connection()?);
    match command {
        Command::Login(args) => login(args, &client()?).await,
        Command::Ls(output) => list(output, &client()?).await,
        Command::Logout { address } => logout(&address, &client()?).await,
    }
}

async fn login(args: LoginArgs, client: &Client) -> Outcome {
    let body = match args.username {
        Some(username) => RegistryLogin { username, password: password()? },
        None => credentials::find(&args.address)?.ok_or_else(|| {
            Failure::usage(format!("Docker has no credentials for {} on this machine", args.address))
                .advice("run `docker login` first, or pass --username and --password-stdin")
        })?,
    };
    let path = ["registries", args.address.as_str()];
    let held: RegistryLoggedIn = client.send(Method::PUT, &path, &body).await.map_err(Refusal::into_failure)?;
    if let Some(warning) = &held.warning {
        eprintln!("warning: {}", escape::line(warning));
    }
    args.result.print(&held, format!("{}: logged in as {}", held.address, held.username))?;
    Ok(ExitCode::SUCCESS)
}

/// Stores this machine's credentials for the registries of the stack's images. Those of another user, and those that
/// another stack uses, are not replaced.
pub async fn send_local_credentials(client: &Client, spec: &StackSpec) -> Result<(), Failure> {
    let images = spec.services.values().filter_map(|service| service.image.as_deref());
    let addresses: BTreeSet<&str> = images.map(|image| Reference::of(image).registry()).collect();
    let stored: Vec<Registry> = client.get(&["registries"]).await?;
    for address in addresses {
        let Some(login) = credentials::find(address)? else { continue };
        let known = stored.iter().find(|known| Reference::is_same_registry(&known.address, address));
        if let Some(other) = known.filter(|known| known.username != login.username) {
            let user = escape::line(&other.username);
            eprintln!("warning: the fleet stays logged in to {address} as {user}; see `remuda registry login`");
            continue;
        }
        let query = [("stack", spec.name.as_str())];
        match client.send_query::<Registry>(Method::PUT, &["registries", address], &query, &login).await {
            Ok(_) => {}
            Err(Refusal::Changed(problem)) => eprintln!("warning: {}", escape::line(&problem.detail)),
            Err(other) => return Err(other.into_failure()),
        }
    }
    Ok(())
}

/// Standard input without the line end that editors and `echo` add.
fn password() -> Result<String, Failure> {
    let stdin = std::io::stdin();
    if stdin.is_terminal() {
        return Err(Failure::usage("cannot read the password from a terminal, because it would be visible")
            .advice("redirect it from a file or pipe it from another command: --password-stdin < password.txt"));
    }
    let mut text = String::new();
    stdin.lock().take(PASSWORD_MAX_BYTES).read_to_string(&mut text).cannot("read the password from standard input")?;
    let password = text.strip_suffix('\n').map_or(text.as_str(), |line| line.strip_suffix('\r').unwrap_or(line));
    if password.is_empty() {
        return Err(Failure::usage("no password on standard input"));
    }
    Ok(password.to_owned())
}

async fn list(output: ListingArgs, client: &Client) -> Outcome {
    let registries: Vec<Registry> = client.get(&["registries"]).await?;
    output.print(&registries)?;
    Ok(ExitCode::SUCCESS)
}

async fn logout(address: &str, client: &Client) -> Outcome {
    client.delete(&["registries", address]).await.map_err(Refusal::into_failure)?;
    outln!("{address}: logged out")?;
    Ok(ExitCode::SUCCESS)
}
