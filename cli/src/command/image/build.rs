//! The image options of `remuda up`, and building the images of a Compose file.

use std::collections::BTreeSet;

use remuda_api::image::{Image, ResolveImage};
use remuda_compose::Build;

use super::{docker, push};
use crate::client::Client;
use crate::common::escape;
use crate::common::failure::Failure;

#[derive(Clone, Copy, Default, clap::Args)]
pub struct DeployArgs {
    /// Build the images of services that have `build:` with the local Docker, and push them to the server
    #[arg(long)]
    pub build: bool,
    /// Do not build images, even if they are missing
    #[arg(long, conflicts_with = "build")]
    pub no_build: bool,
    /// When to ask the registry for the digests of image tags
    #[arg(long, value_enum, default_value_t, value_name = "WHEN")]
    pub resolve_image: Resolve,
}

/// `--resolve-image`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Resolve {
    /// At every deployment, so a moved tag updates the service
    #[default]
    Always,
    /// Only for new services and changed image names
    Changed,
    /// Never; a service keeps its digest until its image name changes
    Never,
}

impl From<Resolve> for ResolveImage {
    fn from(resolve: Resolve) -> ResolveImage {
        match resolve {
            Resolve::Always => ResolveImage::Always,
            Resolve::Changed => ResolveImage::Changed,
            Resolve::Never => ResolveImage::Never,
        }
    }
}

/// Builds and pushes images before a deployment. With `is_plan`, it only warns about the images that it would build.
///
/// Without `--build`, an image is built if `pull_policy` is `build`, or if the file gives it no name and it was never
/// pushed. All builds come before the first push, so a failed build changes nothing on the server.
pub async fn build_for(client: &Client, builds: &[Build], args: DeployArgs, is_plan: bool) -> Result<(), Failure> {
    if builds.is_empty() {
        return Ok(());
    }
    let needs_listing = !args.build && builds.iter().any(|build| build.has_generated_name);
    let pushed: Vec<Image> = if needs_listing { client.get(&["images"]).await? } else { Vec::new() };
    let mut built = BTreeSet::new();
    for build in builds {
        let is_pushed = || push::checked_name(&build.image).is_ok_and(|name| pushed.iter().any(|i| i.name == name));
        let is_missing = build.has_generated_name && !is_pushed();
        let (service, image) = (escape::line(&build.service), escape::line(&build.image));
        match args.build || build.is_always || is_missing {
            true if args.no_build && is_missing => {
                eprintln!(
                    "warning: {service}: image {image} was not built or pushed, so the hosts must already have it"
                );
            }
            true if args.no_build => {}
            true if is_plan => eprintln!("warning: {service}: the plan does not include the build of image {image}"),
            true if built.insert(push::checked_name(&build.image)?) => {
                eprintln!("{service}: building {image}");
                docker::build(&build.image, &build.arguments(), build.dockerfile_inline.as_deref()).await?;
            }
            _ => {}
        }
    }
    for name in built {
        eprintln!("{}", push::push(client, &name).await?);
    }
    Ok(())
}
