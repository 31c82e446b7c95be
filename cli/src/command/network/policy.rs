//! `remuda policy …`: network policy, and the connections that it is learned from.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use remuda_api::policy::{
    Action, Between, Connections, EnvironmentPolicy, EnvironmentRule, PolicyMode, PolicyOverview, Within,
};
use remuda_api::spec::StackSpec;

use crate::client::connection::ConnectionArgs;
use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::{ListingArgs, OutputArgs, json, out, print};
use crate::output::{policy, yaml};

pub const EXAMPLES: &str = "Examples:
  remuda policy ls
  remuda policy connections shop
  remuda policy suggest shop > policy.yaml
  remuda policy set --default deny --allow within=stack";

/// The largest policy file that is read.
const FILE_MAX_BYTES: u64 = 1 << 20;

#[derive(clap::Subcommand)]
pub enum Command {
    /// List the rules of the environment and its services, in the order of evaluation
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda policy ls
  remuda policy ls shop -o json"
    )]
    Ls {
        /// Omit the rules of other stacks
        stack: Option<String>,
        #[command(flatten)]
        output: ListingArgs,
    },
    /// List which services connected to which, and what was denied or audited
    #[command(after_help = "Examples:
  remuda policy connections
  remuda policy connections shop --denied")]
    Connections {
        /// Only connections from or to this stack
        stack: Option<String>,
        /// Only connections that were denied, or that audit mode would have denied
        #[arg(long)]
        denied: bool,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Print the smallest rules that allow a stack's observed connections, as a Compose file
    #[command(after_help = "Examples:
  remuda policy suggest shop --audit > policy.yaml
  remuda up -f compose.yaml -f policy.yaml")]
    Suggest {
        /// Stack name
        stack: String,
        /// Add `mode: audit`, so that the rules count violations and drop nothing
        #[arg(long)]
        audit: bool,
        /// Output format
        #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
        output: Document,
    },
    /// Print the environment's policy in the form that `policy set --file` reads
    #[command(after_help = "Examples:
  remuda policy get > environment-policy.yaml")]
    Get {
        /// Output format
        #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
        output: Document,
    },
    /// Replace the environment's policy
    #[command(after_help = "Examples:
  remuda policy set --default deny --allow within=stack --allow within=linked
  remuda policy set --default deny --allow between=com.example.team
  remuda policy set --file environment-policy.yaml
  remuda policy set --default allow        remove all rules

MATCH is within=stack, within=service, within=linked or between=LABEL. Rules from --deny precede those from --allow.
Use a file for another order, for selectors and for ports.")]
    Set(SetArgs),
}

#[derive(clap::Args)]
pub struct SetArgs {
    /// Read the policy from a YAML or JSON file, or from standard input with `-`
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["default", "allow", "deny"])]
    file: Option<PathBuf>,
    /// The action for connections between containers that no rule matches
    #[arg(long, value_name = "ACTION", value_parser = ["allow", "deny"], required_unless_present = "file")]
    default: Option<String>,
    /// Allow the matching connections; can be repeated
    #[arg(long, value_name = "MATCH", value_parser = parse_match)]
    allow: Vec<EnvironmentRule>,
    /// Deny the matching connections; can be repeated
    #[arg(long, value_name = "MATCH", value_parser = parse_match)]
    deny: Vec<EnvironmentRule>,
    /// Fail if the policy has changed since `policy get` printed this ETag
    #[arg(long, value_name = "ETAG")]
    if_match: Option<String>,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Document {
    #[default]
    Yaml,
    Json,
}

pub async fn run(command: Command, connection: &ConnectionArgs) -> Outcome {
    let client = || Client::new(connection.connection()?);
    match command {
        Command::Ls { stack, output } => list(&client()?, stack.as_deref(), output).await?,
        Command::Connections { stack, denied, output } => {
            let mut rows = connections(&client()?, stack.as_deref()).await?.connections;
            rows.retain(|row| !denied || row.denied > 0 || row.audited > 0);
            print(&rows, output.output)?;
        }
        Command::Suggest { stack, audit, output } => suggest(&client()?, &stack, audit, output).await?,
        Command::Get { output } => {
            let (overview, tag) =
                client()?.get_tagged::<PolicyOverview>(&["policy"]).await.map_err(Refusal::into_failure)?;
            document(&serde_json::to_value(overview.environment).cannot("print the policy")?, output)?;
            if let Some(tag) = tag {
                errln!("note: to detect a concurrent change, save it with `remuda policy set --if-match {tag}`");
            }
        }
        Command::Set(args) => {
            let wanted = wanted(&args)?;
            let overview: PolicyOverview = client()?
                .put_if(&["policy"], args.if_match.as_deref(), &wanted)
                .await
                .map_err(Refusal::into_failure)?;
            let rules: Vec<_> = overview.rules.iter().filter(|rule| rule.service.is_none()).cloned().collect();
            print(&rules, args.output.output)?;
            policy::warn(&overview);
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn list(client: &Client, stack: Option<&str>, output: ListingArgs) -> Result<(), Failure> {
    let mut overview: PolicyOverview = client.get(&["policy"]).await?;
    if let Some(stack) = stack {
        client.get::<serde_json::Value>(&["stacks", stack]).await?;
        let prefix = format!("{stack}/");
        overview.rules.retain(|rule| rule.service.as_ref().is_none_or(|service| service.starts_with(&prefix)));
        overview.unisolated_stacks.retain(|other| other == stack);
    }
    output.print(&overview.rules)?;
    policy::warn(&overview);
    Ok(())
}

async fn connections(client: &Client, stack: Option<&str>) -> Result<Connections, Failure> {
    let query: Vec<(&str, &str)> = stack.map(|stack| ("stack", stack)).into_iter().collect();
    let found: Connections = client.look_up_query(&["connections"], &query).await.map_err(Refusal::into_failure)?;
    for warning in &found.warnings {
        errln!("warning: {warning}");
    }
    Ok(found)
}

async fn suggest(client: &Client, stack: &str, is_audit: bool, format: Document) -> Result<(), Failure> {
    let spec: StackSpec = client.get(&["stacks", stack, "spec"]).await?;
    let observed = connections(client, Some(stack)).await?.connections;
    if observed.is_empty() {
        errln!("warning: no connection of stack {stack} was observed, so these rules deny everything");
    }
    let left_out = observed.iter().filter(|one| one.allowed <= one.failed).count();
    if left_out > 0 {
        errln!("note: {left_out} denied or failed connections have no rule; see `remuda policy connections {stack}`");
    }
    let mut policies = remuda_policy::suggest(&spec, &observed);
    if is_audit {
        policies.values_mut().for_each(|policy| policy.mode = PolicyMode::Audit);
    }
    document(&policy::override_file(&policies), format)
}

fn document(value: &serde_json::Value, format: Document) -> Result<(), Failure> {
    match format {
        Document::Yaml => out(&yaml::print(value)?),
        Document::Json => out(&json(value)?),
    }
}

fn parse_match(text: &str) -> Result<EnvironmentRule, String> {
    let within = |within| Ok(EnvironmentRule { within: Some(within), ..EnvironmentRule::default() });
    match text.split_once('=') {
        Some(("within", "stack")) => within(Within::Stack),
        Some(("within", "service")) => within(Within::Service),
        Some(("within", "linked")) => within(Within::Linked),
        Some(("between", key)) => {
            let between = Some(Between { group_by: Some(key.to_owned()), selector: None });
            Ok(EnvironmentRule { between, ..EnvironmentRule::default() })
        }
        _ => Err("expected within=stack, within=service, within=linked or between=LABEL".into()),
    }
}

fn wanted(args: &SetArgs) -> Result<EnvironmentPolicy, Failure> {
    if let Some(path) = &args.file {
        return read(path);
    }
    let denied = args.deny.iter().map(|rule| EnvironmentRule { action: Action::Deny, ..rule.clone() });
    Ok(EnvironmentPolicy {
        default_action: if args.default.as_deref() == Some("deny") { Action::Deny } else { Action::Allow },
        rules: denied.chain(args.allow.iter().cloned()).collect(),
    })
}

fn read(path: &Path) -> Result<EnvironmentPolicy, Failure> {
    let (name, mut text) = (path.display(), String::new());
    let result = match path == Path::new("-") {
        true => std::io::stdin().take(FILE_MAX_BYTES + 1).read_to_string(&mut text),
        false => std::fs::File::open(path).and_then(|file| file.take(FILE_MAX_BYTES + 1).read_to_string(&mut text)),
    };
    let size_bytes = result.map_err(|error| Failure::new(format!("cannot read {name}: {error}")))?;
    if size_bytes as u64 > FILE_MAX_BYTES {
        return Err(Failure::new(format!("{name} is larger than {FILE_MAX_BYTES} bytes")));
    }
    // An empty file would remove every rule, and is more likely the result of a failed command.
    if text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#')) {
        return Err(Failure::new(format!("{name} contains no policy"))
            .advice("to remove all rules, run `remuda policy set --default allow`"));
    }
    serde_saphyr::from_str(&text).map_err(|error| Failure::multiline(&format!("{name}: {error}")))
}
