//! `remuda context`: stores the connection settings of several fleets and switches between them.

use std::process::ExitCode;

use serde::Serialize;

use crate::client::connection::context::{self, Context, DEFAULT, Store};
use crate::client::connection::{ConnectionArgs, LocalServer};
use crate::client::tls;
use crate::common::escape::errln;
use crate::common::failure::{Context as _, Failure, Outcome};
use crate::output::listing::{ListingArgs, Row, or_dash, out};

pub const EXAMPLES: &str = "Examples:
  remuda context add prod --api 192.0.2.1 --ca ca.pem --key-file admin.key
  remuda context use prod
  remuda ps --context staging          use another context for one command

Contexts are stored in $XDG_CONFIG_HOME/remuda (by default ~/.config/remuda). The connection flags and their
REMUDA_* variables override a context. A context's key is sent only to the servers of its fleet.";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Store a fleet's address, CA certificate and API key under a name
    #[command(after_help = "Examples:
  remuda context add prod --api 192.0.2.1 --ca ca.pem --key-file admin.key --use
  remuda context add staging --api 192.0.2.1 --ca ca.pem --key-file admin.key --environment staging

The values come from --api, --ca, --key-file and --environment, or from their variables. The certificate and
the key are copied into the context. The server is not contacted.")]
    Add(AddArgs),
    /// Select the context that commands use by default
    #[command(after_help = "Examples:
  remuda context use prod
  remuda context use default           use the server on this host again")]
    Use {
        /// Name of the context
        name: String,
    },
    /// List contexts
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda context ls
  remuda context ls -o json | jq -r '.[] | select(.current) | .name'"
    )]
    Ls(ListingArgs),
    /// Remove contexts; their API keys stay valid
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda context rm staging"
    )]
    Rm {
        /// Names of the contexts
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

#[derive(clap::Args)]
pub struct AddArgs {
    /// Name of the new context
    name: String,
    /// Also select the context
    #[arg(long = "use")]
    select: bool,
    /// Replace an existing context of this name
    #[arg(long)]
    force: bool,
}

#[derive(Serialize)]
struct Listed {
    name: String,
    current: bool,
    /// Null if the context's file cannot be read.
    api: Option<String>,
    environment: Option<String>,
}

impl Row for Listed {
    const COLUMNS: &'static [&'static str] = &["NAME", "CURRENT", "API", "ENVIRONMENT"];
    const WIDE: &'static [&'static str] = &[];

    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let mark = if self.current { "*" } else { "" };
        vec![self.name.clone(), mark.to_owned(), or_dash(&self.api), or_dash(&self.environment)]
    }
}

pub fn run(command: Command, connection: &ConnectionArgs) -> Outcome {
    let store = Store::of_user()?;
    match command {
        Command::Add(args) => add(&store, &args, connection)?,
        Command::Use { name } => select(&store, &name, connection)?,
        Command::Ls(args) => args.print(&list(&store, connection)?)?,
        Command::Rm { names } => remove(&store, names)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn add(store: &Store, args: &AddArgs, connection: &ConnectionArgs) -> Result<(), Failure> {
    let name = &args.name;
    reject_default(name)?;
    if store.path(name)?.exists() && !args.force {
        return Err(Failure::new(format!("the context `{name}` already exists")).advice("--force replaces it"));
    }
    let resolved = ConnectionArgs { context: Some(DEFAULT.to_owned()), ..connection.clone() }.connection()?;
    tls::client_config(&resolved)?;
    let context = Context {
        api: resolved.api,
        other_apis: resolved.other_apis,
        ca_pem: String::from_utf8(resolved.ca_pem).cannot(format!("read {}", resolved.ca_file.display()))?,
        key: resolved.key,
        environment: connection.environment.clone(),
    };
    store.save(name, &context)?;
    out(&format!("Added the context `{name}` for {}.\n", context.api))?;
    if args.select {
        return select(store, name, connection);
    }
    eprintln!("Select it with `remuda context use {name}`, or pass --context {name}.");
    Ok(())
}

fn select(store: &Store, name: &str, connection: &ConnectionArgs) -> Result<(), Failure> {
    if name != DEFAULT {
        store.load(name)?;
    }
    store.set_current(name)?;
    out(&format!("The current context is now `{name}`.\n"))?;
    warn_about_overrides(name, connection);
    Ok(())
}

fn warn_about_overrides(name: &str, connection: &ConnectionArgs) {
    let variables = ["REMUDA_API", "REMUDA_CA", "REMUDA_KEY_FILE", "REMUDA_ENVIRONMENT"];
    let mut set: Vec<&str> = variables.into_iter().filter(|variable| std::env::var_os(variable).is_some()).collect();
    if connection.context.as_ref().is_some_and(|other| other != name) {
        set.push("REMUDA_CONTEXT");
    }
    if !set.is_empty() {
        eprintln!("warning: these variables are set and override the context: {}", set.join(", "));
    }
}

fn list(store: &Store, connection: &ConnectionArgs) -> Result<Vec<Listed>, Failure> {
    let current = connection.context.clone().or(store.current()?).unwrap_or_else(|| DEFAULT.to_owned());
    let row = |name: String, api, environment| Listed { current: name == current, name, api, environment };
    let mut rows = vec![row(DEFAULT.to_owned(), Some(LocalServer::find().api), None)];
    for name in store.names()? {
        rows.push(match store.load(&name) {
            Ok(context) => row(name, Some(context.api), context.environment),
            Err(failure) => {
                errln!("warning: {failure}");
                row(name, None, None)
            }
        });
    }
    warn_about_overrides(&current, connection);
    Ok(rows)
}

/// Removes all of the contexts or, if a name is wrong, none.
fn remove(store: &Store, mut names: Vec<String>) -> Result<(), Failure> {
    names.sort();
    names.dedup();
    for name in &names {
        reject_default(name)?;
        if !store.path(name)?.exists() {
            return Err(context::not_found(name));
        }
    }
    for name in &names {
        store.remove(name)?;
        out(&format!("Removed the context `{name}`.\n"))?;
        if store.current()?.as_ref() == Some(name) {
            store.set_current(DEFAULT)?;
            out(&format!("The current context is now `{DEFAULT}`.\n"))?;
        }
    }
    Ok(())
}

fn reject_default(name: &str) -> Result<(), Failure> {
    if name == DEFAULT {
        return Err(Failure::usage("the context `default` is built in: it means the server on this host"));
    }
    Ok(())
}
