//! `remuda key …`: who may use the API.

use std::process::ExitCode;
use std::time::Duration;

use remuda_api::access::Role;
use remuda_api::login::{LOCAL, Whoami, split_name};
use remuda_api::resource::{ApiKey, KeyCreate, KeyCreated};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::Outcome;
use crate::common::quantity;
use crate::output::listing::{ListingArgs, json, out, outln};

#[derive(clap::Subcommand)]
pub enum Command {
    /// Create an API key and print it; it cannot be shown again
    #[command(after_help = "Examples:
  remuda key create grafana --role read-only
  remuda key create ci --stack shop --expires 90d > ci.key     a key that can deploy only this stack
  REMUDA_KEY_FILE=ci.key remuda up -f compose.yaml -s shop
  remuda key create ann -o json | jq -r .key

Roles:
  read-only    view objects and read logs
  restricted   also deploy stacks without host access, and run commands in containers
  member       also manage hosts and shared settings, and deploy services with host access
  owner        also manage members, keys and stack quotas, and read the audit log
  blocker      only list, add and remove blocks, for tools such as fail2ban

Without --role, --stack or --no-host-access, the key is an owner, and in the default environment an administrator.")]
    Create(CreateArgs),
    /// List API keys, without their secrets
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda key ls
  remuda key ls -o json | jq -r '.[] | select(.host_access) | .name'"
    )]
    Ls(ListingArgs),
    /// Revoke an API key, with immediate effect
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda key rm ci"
    )]
    Rm {
        /// Full name (prefixes are not accepted)
        name: String,
    },
}

#[derive(clap::Args)]
pub struct CreateArgs {
    /// Key name: letters, digits and hyphens
    name: String,
    /// Reject settings that give access to a host, such as bind mounts (including docker.sock), privileged mode and devices
    #[arg(long, conflicts_with = "role")]
    no_host_access: bool,
    /// The key's role in its environment: owner, member, restricted, read-only or blocker
    #[arg(long)]
    role: Option<Role>,
    /// Limit the key to this stack; can be repeated. The default role is then restricted
    #[arg(long = "stack", short, value_name = "NAME", value_delimiter = ',')]
    stacks: Vec<String>,
    /// Time until the key expires, such as 12h or 90d [default: never]
    #[arg(long, visible_alias = "ttl", value_name = "TIME", value_parser = quantity::duration)]
    expires: Option<Duration>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    output: Format,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    /// Only the key
    #[default]
    Line,
    /// The name, permissions and key
    Json,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Create(args) => create(args, client).await,
        Command::Ls(output) => list(output, client).await,
        Command::Rm { name } => remove(&name, client).await,
    }
}

async fn create(args: CreateArgs, client: &Client) -> Outcome {
    let host_access = !args.no_host_access && args.role.is_none() && args.stacks.is_empty();
    let ttl_s = args.expires.map(|time| time.as_secs());
    let body = KeyCreate { name: args.name, host_access, role: args.role, stacks: args.stacks, ttl_s };
    let created: KeyCreated = client.send(Method::POST, &["keys"], &body).await.map_err(Refusal::into_failure)?;
    match args.output {
        Format::Json => out(&json(&created)?)?,
        Format::Line => {
            errln!(
                "Created API key {}. It is not shown again: save it to a file and use it with --key-file or REMUDA_KEY_FILE.",
                created.name
            );
            outln!("{}", created.key)?;
            note_creator(client).await;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints a note if the caller's new key or hook depends on the user of a login provider. Errors only omit the note.
pub(super) async fn note_creator(client: &Client) {
    let Ok(me) = client.get::<Whoami>(&["whoami"]).await else { return };
    let user = if me.kind == "user" {
        Some(me.name).filter(|name| split_name(name).1 != LOCAL)
    } else if me.environments.iter().any(|one| one.role >= Role::Member && one.stacks.is_none()) {
        let keys = client.get::<Vec<ApiKey>>(&["keys"]).await.unwrap_or_default();
        keys.into_iter().find(|key| key.name == me.name).and_then(|key| key.depends_on)
    } else {
        None
    };
    if let Some(user) = user {
        errln!("note: it works only while {user} has access; for a CI system, create it with a local account");
    }
}

async fn list(output: ListingArgs, client: &Client) -> Outcome {
    let keys: Vec<ApiKey> = client.get(&["keys"]).await?;
    output.print(&keys)?;
    Ok(ExitCode::SUCCESS)
}

async fn remove(name: &str, client: &Client) -> Outcome {
    client.delete(&["keys", name]).await.map_err(Refusal::into_failure)?;
    outln!("{name}: revoked")?;
    Ok(ExitCode::SUCCESS)
}
