//! `remuda image …`: images that hosts download from the server instead of a registry.

mod archive;
mod build;
mod docker;
mod push;

use std::process::ExitCode;

use remuda_api::image::Image;

pub use self::build::{DeployArgs, Resolve, build_for};
use crate::client::connection::ConnectionArgs;
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::failure::Outcome;
use crate::output::listing::{ListingArgs, outln};

#[derive(clap::Subcommand)]
pub enum Command {
    /// Upload images from the local Docker to the server
    #[command(after_help = "Examples:
  docker build -t shop/web:2 . && remuda image push shop/web:2
  remuda service update --image shop/web:2 shop_web

Only the layers that the server lacks are uploaded. From the next deployment on, services with this image name use the
pushed image instead of a registry, and hosts download it from the server when they need it.")]
    Push {
        /// Image, as NAME or NAME:TAG
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        result: ResultArgs,
    },
    /// List pushed images
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda image ls
  remuda image ls -o json | jq -r '.[].name'"
    )]
    Ls(ListingArgs),
    /// Remove pushed images from the server
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda image rm shop/web:1

Running services are not affected: the server keeps the content until no kept revision uses it."
    )]
    Rm {
        /// Image, as NAME or NAME:TAG
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

pub async fn run(command: Command, connection: &ConnectionArgs) -> Outcome {
    let client = Client::new(connection.connection()?)?;
    match command {
        Command::Push { names, result } => {
            for name in &names {
                result.line(push::push(&client, name).await?)?;
            }
            if result.is_json() {
                let mut images: Vec<Image> = client.get(&["images"]).await?;
                images.retain(|image| {
                    names.iter().any(|name| push::checked_name(name).is_ok_and(|name| name == image.name))
                });
                result.json(&images)?;
            }
        }
        Command::Ls(output) => output.print(&client.get::<Vec<Image>>(&["images"]).await?)?,
        Command::Rm { names } => {
            for name in names {
                client.delete(&["images", &push::checked_name(&name)?]).await.map_err(Refusal::into_failure)?;
                outln!("{name}: removed")?;
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}
