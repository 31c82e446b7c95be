//! Gets the image of a unit that is being created.

use bollard::models::ImageConfig;

use super::images::ImageRequest;
use super::shared::Job;
use super::trouble::Trouble;

impl Job {
    /// Gets the image if the engine lacks it and the pull policy allows it.
    pub(super) async fn pull_missing(&self) -> Result<(), Trouble> {
        self.ensure_image(&self.spec.engine.pull).await
    }

    /// Checks the registry for a newer image, unless the image is pinned.
    pub(super) async fn pull_newest(&self) -> Result<(), Trouble> {
        self.ensure_image("always").await
    }

    /// The entrypoint of the image, which is pulled first if necessary.
    pub(super) async fn entrypoint_of_image(&self) -> Result<Option<Vec<String>>, Trouble> {
        let image = self.spec.image.as_str();
        self.ensure_image(if self.spec.engine.pull == "never" { "never" } else { "missing" }).await?;
        let found = self.shared.engine.inspect_image(image).await;
        let found = found.map_err(Trouble::of(format!("inspect image {image}")))?;
        Ok(found.config.and_then(|config| config.entrypoint))
    }

    /// The configuration of the image, which is pulled if the engine lacks it.
    pub(super) async fn image_config(&self) -> Result<ImageConfig, Trouble> {
        let image = self.spec.image.as_str();
        let inspect = || self.shared.engine.inspect_image(image);
        let mut found = inspect().await;
        if found.as_ref().is_err_and(|error| error.is_missing()) {
            self.pull_missing().await?;
            self.say("creating the container");
            found = inspect().await;
        }
        Ok(found.map_err(Trouble::of(format!("inspect image {image}")))?.config.unwrap_or_default())
    }

    /// Gets the images of the unit's hooks and image mounts.
    pub(super) async fn ensure_other_images(&self) -> Result<(), Trouble> {
        let engine = &self.spec.engine;
        let mut images: Vec<&String> =
            engine.mounts.iter().filter(|one| one.kind == "image").map(|one| &one.source).collect();
        if !images.is_empty() && !self.shared.engine.has_image_mounts() {
            let version = self.shared.engine.state().borrow().version.clone();
            let advice = "upgrade it, or place the service on other hosts";
            return Err(Trouble::new(format!(
                "image mounts need Docker Engine 28, and this host has {version}: {advice}"
            )));
        }
        images.extend(engine.pre_start.iter().map(|hook| &hook.image).filter(|image| !image.is_empty()));
        for image in images {
            let request = ImageRequest { image, platform: "", pull: &engine.pull };
            self.shared.images.ensure(request, |status| self.say(status)).await?;
        }
        Ok(())
    }

    async fn ensure_image(&self, pull: &str) -> Result<(), Trouble> {
        let request = ImageRequest { image: &self.spec.image, platform: &self.spec.engine.platform, pull };
        self.shared.images.ensure(request, |status| self.say(status)).await
    }
}
