//! `remuda hook …`: secret URLs that redeploy or scale a service.

use std::process::ExitCode;

use remuda_api::access::{Hook, HookAction, HookCreate, HookCreated};
use reqwest::Method;

use crate::client::{Client, Refusal, name};
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::output::listing::{Format, ListingArgs, OutputArgs, json, out, outln};

pub const EXAMPLES: &str = "Examples:
  remuda hook create web-push shop/web > hook.url
  curl --fail --cacert ca.pem -X POST \"$(cat hook.url)\"
  remuda hook ls";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Create a deploy hook and print its URL; it cannot be shown again
    #[command(after_help = "Examples:
  remuda hook create web-push shop/web                      resolve the image tag again and replace the containers
  remuda hook create web-night shop/web --replicas 2
  remuda hook create web-up shop/web --step 2 --max 10
  remuda hook create web-down shop/web --step -1 --min 2")]
    Create(CreateArgs),
    /// List deploy hooks, without their URLs
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda hook ls"
    )]
    Ls(ListingArgs),
    /// Remove a deploy hook, with immediate effect
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda hook rm web-push"
    )]
    Rm {
        /// Full name (prefixes are not accepted)
        name: String,
    },
}

#[derive(clap::Args)]
pub struct CreateArgs {
    /// Hook name: letters, digits and hyphens
    name: String,
    /// Service name or unique prefix
    #[arg(value_name = "STACK/SERVICE")]
    service: String,
    /// Scale the service to this number of replicas instead of redeploying it
    #[arg(long, value_name = "N", conflicts_with = "step")]
    replicas: Option<u32>,
    /// Add this number of replicas, or remove them if it is negative
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    step: Option<i32>,
    /// With --step, the lowest number of replicas [default: 1]
    #[arg(long, value_name = "N", requires = "step")]
    min: Option<u32>,
    /// With --step, the highest number of replicas [default: 100]
    #[arg(long, value_name = "N", requires = "step")]
    max: Option<u32>,
    #[command(flatten)]
    output: OutputArgs,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Create(args) => create(args, client).await?,
        Command::Ls(output) => output.print(&client.get::<Vec<Hook>>(&["hooks"]).await?)?,
        Command::Rm { name } => {
            client.delete(&["hooks", &name]).await.map_err(Refusal::into_failure)?;
            outln!("{name}: removed")?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn create(args: CreateArgs, client: &Client) -> Result<(), Failure> {
    let (stack, service) = name::service_to_change(client, &args.service).await?;
    let action = match (args.replicas, args.step) {
        (Some(replicas), _) => HookAction::Scale { replicas },
        (_, Some(step)) => HookAction::ScaleBy { step, min: args.min.unwrap_or(1), max: args.max.unwrap_or(100) },
        _ => HookAction::Redeploy,
    };
    let body = HookCreate { name: args.name, service: format!("{stack}/{service}"), action };
    let created: HookCreated = client.send(Method::POST, &["hooks"], &body).await.map_err(Refusal::into_failure)?;
    let mut url = client.url(&[])?;
    url.set_path(&created.path);
    if args.output.output == Format::Json {
        return out(&json(&serde_json::json!({"name": created.name, "path": created.path, "url": url.as_str()}))?);
    }
    errln!("Created hook {}. Send POST to this URL, and keep it secret. It is not shown again.", created.name);
    super::key::note_creator(client).await;
    outln!("{url}")
}
