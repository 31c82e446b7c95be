//! `remuda catalog …`: catalogs of ready-made stacks.

mod deploy;

use std::path::PathBuf;
use std::process::ExitCode;

use remuda_api::catalog::{Catalog, CatalogAdd, CatalogEntry, CatalogStack, CatalogVersion};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::command::account::secret::PasswordArgs;
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::catalog;
use crate::output::listing::{Format, ListingArgs, OutputArgs, json, out, outln};

pub const EXAMPLES: &str = "Examples:
  remuda catalog add community https://github.com/rancher/community-catalog.git
  remuda catalog search database
  remuda catalog install remuda/postgres -s db --answers answers.txt
  remuda catalog upgrade db";

/// Makes the server look for new commits first.
const CHECK: &[(&str, &str)] = &[("check", "true")];

#[derive(clap::Subcommand)]
pub enum Command {
    /// Add a git repository in Rancher's catalog layout
    #[command(after_help = "Examples:
  remuda catalog add community https://github.com/rancher/community-catalog.git
  remuda catalog add team https://git.example/team/catalog.git -u ann --password-stdin < token.txt
  remuda catalog add team git@git.example:team/catalog.git --ssh-key-file deploy_key --branch stable

The server fetches the repository and stores the credentials encrypted. Add a catalog again to change them.")]
    Add(AddArgs),
    /// List the entries of all catalogs, and report stacks that have a newer version
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda catalog ls
  remuda catalog ls --installed
  remuda catalog ls --catalogs"
    )]
    Ls {
        /// Only the entries of this catalog
        #[arg(conflicts_with_all = ["installed", "catalogs"])]
        catalog: Option<String>,
        /// List the stacks that were installed from a catalog, with their newer versions
        #[arg(long, conflicts_with = "catalogs")]
        installed: bool,
        /// List the catalogs themselves
        #[arg(long)]
        catalogs: bool,
        #[command(flatten)]
        output: ListingArgs,
    },
    /// Find entries by name, description or category
    #[command(after_help = "Examples:
  remuda catalog search database")]
    Search {
        /// Words that must all occur; case is ignored
        #[arg(required = true, value_name = "WORD")]
        words: Vec<String>,
        #[command(flatten)]
        output: ListingArgs,
    },
    /// Show an entry with its versions, questions and README
    #[command(after_help = "Examples:
  remuda catalog show remuda/postgres
  remuda catalog show community/traefik -o wide")]
    Show {
        #[command(flatten)]
        entry: EntryArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Create a stack from an entry
    #[command(after_help = "Examples:
  remuda catalog install whoami --set REPLICAS=3
  remuda catalog install remuda/postgres -s db --answers answers.txt

On a terminal, it asks for required answers that are missing.")]
    Install(deploy::InstallArgs),
    /// Upgrade a stack to a newer version of its entry, or change its answers
    #[command(after_help = "Examples:
  remuda catalog upgrade db --plan
  remuda catalog upgrade db
  remuda catalog upgrade whoami --set REPLICAS=5

The stack keeps the answers that you do not replace. Without a stack, it lists the available upgrades.")]
    Upgrade(deploy::UpgradeArgs),
    /// Fetch the latest commit of one catalog or of all
    #[command(after_help = "Examples:
  remuda catalog refresh community")]
    Refresh {
        /// Catalog name [default: all catalogs]
        name: Option<String>,
        #[command(flatten)]
        result: ResultArgs,
    },
    /// Remove a catalog; its stacks keep running
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda catalog rm community"
    )]
    Rm {
        /// Catalog name
        name: String,
    },
}

#[derive(clap::Args)]
pub struct AddArgs {
    /// Catalog name
    name: String,
    /// An https, http, ssh or git URL; for administrators, also an absolute path on the server
    url: String,
    /// Branch or tag [default: the repository's default branch]
    #[arg(short, long, value_name = "NAME")]
    branch: Option<String>,
    /// User name for the password or access token
    #[arg(short, long, value_name = "USER")]
    username: Option<String>,
    #[command(flatten)]
    password: PasswordArgs,
    /// Private key for an ssh URL, without a passphrase
    #[arg(long, value_name = "FILE")]
    ssh_key_file: Option<PathBuf>,
    /// CA certificate of an https repository that the server does not trust already
    #[arg(long, value_name = "FILE")]
    git_ca: Option<PathBuf>,
    /// Replace a catalog of this name that has another URL
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    result: ResultArgs,
}

#[derive(clap::Args)]
pub struct EntryArgs {
    /// The entry, as [CATALOG/]ENTRY[:VERSION]
    entry: String,
    /// Version of the entry [default: the one that `remuda catalog ls` shows]
    #[arg(id = "entry_version", long = "version", value_name = "VERSION")]
    version: Option<String>,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Install(args) => return deploy::install(args, client).await,
        Command::Upgrade(args) => return deploy::upgrade(args, client).await,
        Command::Refresh { name, result } => return refresh(name, result, client).await,
        Command::Add(args) => add(args, client).await?,
        Command::Ls { installed: true, output, .. } => list_installed(output, client).await?,
        Command::Ls { catalogs: true, output, .. } => output.print(&catalogs(client).await?)?,
        Command::Ls { catalog, output, .. } => list(&catalog.unwrap_or_default(), output, client).await?,
        Command::Search { words, output } => {
            catalogs(client).await?;
            output.print(&entries(&[("q", &words.join(" "))], client).await?)?;
        }
        Command::Show { entry, output } => match entry.fetch(client).await? {
            version if output.output == Format::Json => out(&json(&version)?)?,
            version => catalog::show(&version, output.output)?,
        },
        Command::Rm { name } => {
            client.delete(&["catalogs", &name]).await.map_err(Refusal::into_failure)?;
            outln!("{name}: removed")?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn add(args: AddArgs, client: &Client) -> Result<(), Failure> {
    let read = |path: &Option<PathBuf>| match path {
        Some(path) => std::fs::read_to_string(path).cannot(format!("read {}", path.display())),
        None => Ok(String::new()),
    };
    // An invalid URL is the server's to report, but only the client knows where a relative path begins.
    let local = std::fs::canonicalize(&args.url).ok().filter(|_| !args.url.starts_with('/'));
    let has_password = args.username.is_some() || args.password.path().is_some();
    let body = CatalogAdd {
        password: if has_password { args.password.existing()? } else { String::new() },
        ssh_key: read(&args.ssh_key_file)?,
        ca_certificate: read(&args.git_ca)?,
        url: local.map_or(args.url, |path| path.display().to_string()),
        branch: args.branch.unwrap_or_default(),
        username: args.username.unwrap_or_default(),
        replace: args.replace,
    };
    errln!("fetching {}", args.name);
    let added = client.send_slow(Method::PUT, &["catalogs", &args.name], &body).await.map_err(Refusal::into_failure)?;
    summarise(&added, args.result)?;
    args.result.json(&added)
}

async fn refresh(name: Option<String>, result: ResultArgs, client: &Client) -> Outcome {
    let names = match name {
        Some(name) => vec![name],
        None => client.get::<Vec<Catalog>>(&["catalogs"]).await?.into_iter().map(|catalog| catalog.name).collect(),
    };
    let (mut code, mut refreshed) = (ExitCode::SUCCESS, Vec::new());
    for name in names {
        match client.send_slow(Method::POST, &["catalogs", &name, "refresh"], &()).await {
            Ok(catalog) => {
                summarise(&catalog, result)?;
                refreshed.push(catalog);
            }
            Err(refusal) => code = refusal.into_failure().report(),
        }
    }
    result.json(&refreshed)?;
    Ok(code)
}

fn summarise(catalog: &Catalog, result: ResultArgs) -> Result<(), Failure> {
    catalog.warnings.iter().for_each(|warning| errln!("warning: {}: {warning}", catalog.name));
    let commit = catalog.commit.get(..10).map(|commit| format!(" at commit {commit}")).unwrap_or_default();
    let noun = if catalog.entries == 1 { "entry" } else { "entries" };
    result.line(format!("{}: {} {noun}{commit}", catalog.name, catalog.entries))
}

/// Also brings the server's copies up to date, and warns about those for which that fails.
async fn catalogs(client: &Client) -> Result<Vec<Catalog>, Failure> {
    let catalogs: Vec<Catalog> = client.look_up_query(&["catalogs"], CHECK).await.map_err(Refusal::into_failure)?;
    catalogs.iter().flat_map(|catalog| &catalog.error).for_each(|error| errln!("warning: {error}"));
    Ok(catalogs)
}

async fn entries(query: &[(&str, &str)], client: &Client) -> Result<Vec<CatalogEntry>, Failure> {
    client.look_up_query(&["catalog-entries"], query).await.map_err(Refusal::into_failure)
}

async fn stacks(query: &[(&str, &str)], client: &Client) -> Result<Vec<CatalogStack>, Failure> {
    client.look_up_query(&["catalog-stacks"], query).await.map_err(Refusal::into_failure)
}

async fn list(catalog: &str, output: ListingArgs, client: &Client) -> Result<(), Failure> {
    catalogs(client).await?;
    output.print(&entries(&[("catalog", catalog)], client).await?)?;
    for CatalogStack { stack, version, upgrades, .. } in stacks(&[], client).await? {
        if let Some(newest) = upgrades.last() {
            errln!(
                "note: stack {stack} can be upgraded from {version} to {newest}: run `remuda catalog upgrade {stack}`"
            );
        }
    }
    Ok(())
}

async fn list_installed(output: ListingArgs, client: &Client) -> Result<(), Failure> {
    let stacks = stacks(CHECK, client).await?;
    for stack in &stacks {
        stack.error.iter().for_each(|error| errln!("warning: {}: {error}", stack.stack));
    }
    output.print(&stacks)
}

impl EntryArgs {
    /// Finds the entry, in whichever catalog has it if none is named.
    async fn fetch(&self, client: &Client) -> Result<CatalogVersion, Failure> {
        let (path, suffix) = self.entry.split_once(':').unwrap_or((&self.entry, ""));
        if !suffix.is_empty() && self.version.is_some() {
            return Err(Failure::usage("the version is given twice: use either :VERSION or --version"));
        }
        let (catalog, name) = path.split_once('/').unwrap_or(("", path));
        catalogs(client).await?;
        let mut found = entries(&[("catalog", catalog), ("q", name)], client).await?;
        found.retain(|entry| entry.name.eq_ignore_ascii_case(name));
        let [entry] = &found[..] else {
            let names: Vec<_> = found.iter().map(|entry| format!("{}/{}", entry.catalog, entry.name)).collect();
            return Err(match names.is_empty() {
                true => Failure::new(format!("there is no entry `{path}`"))
                    .advice("look for one with `remuda catalog search WORD`"),
                false => Failure::usage(format!("several catalogs have `{name}`"))
                    .advice(format!("choose one of {}", names.join(", "))),
            });
        };
        version(&entry.catalog, &entry.name, self.version.as_deref().unwrap_or(suffix), client).await
    }
}

async fn version(catalog: &str, entry: &str, version: &str, client: &Client) -> Result<CatalogVersion, Failure> {
    let path = ["catalog-entries", catalog, entry];
    client.look_up_query(&path, &[("version", version)]).await.map_err(Refusal::into_failure)
}
