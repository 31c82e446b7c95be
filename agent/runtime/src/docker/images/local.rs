//! Queries about the images that the engine has.

use bollard::models::ImageInspect;
use bollard::query_parameters::ListImagesOptions;

use crate::docker::engine::{Engine, EngineError, LOOK_LIMIT};

/// The newest images that are searched for shared layers. Each costs one request.
const SEARCHED_MAX: usize = 300;

pub(super) async fn inspect(engine: &Engine, name: &str) -> Result<Option<ImageInspect>, EngineError> {
    match engine.ask(LOOK_LIMIT, |docker| async move { docker.inspect_image(name).await }).await {
        Err(error) if error.is_missing() => Ok(None),
        found => found.map(Some),
    }
}

pub(super) async fn id(engine: &Engine, name: &str) -> Result<Option<String>, EngineError> {
    Ok(inspect(engine, name).await?.and_then(|image| image.id))
}

/// How many of the lowest layers in `diff_ids` the engine has. It shares a layer only if all below it are the same.
pub(super) async fn shared_layers(engine: &Engine, diff_ids: &[String]) -> Result<usize, EngineError> {
    let list = |docker: bollard::Docker| async move { docker.list_images(None::<ListImagesOptions>).await };
    let mut shared = 0;
    for image in engine.ask(LOOK_LIMIT, list).await?.iter().take(SEARCHED_MAX) {
        let layers = inspect(engine, &image.id).await?.and_then(|image| image.root_fs?.layers).unwrap_or_default();
        shared = shared.max(layers.iter().zip(diff_ids).take_while(|(local, wanted)| local == wanted).count());
    }
    Ok(shared)
}

/// Whether `image` is for `platform`, which is `OS[/ARCHITECTURE[/VARIANT]]` or empty for any.
pub(super) fn has_platform(image: &ImageInspect, platform: &str) -> bool {
    let wanted = platform.split('/').map(|part| match part {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "i386" => "386",
        "armhf" | "armel" => "arm",
        other => other,
    });
    let actual = [&image.os, &image.architecture, &image.variant].map(|part| part.as_deref().unwrap_or_default());
    wanted.zip(actual).all(|(wanted, actual)| wanted.is_empty() || actual.is_empty() || wanted == actual)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_image_counts_only_for_its_own_platform() {
        let image = ImageInspect { os: Some("linux".into()), architecture: Some("arm64".into()), ..Default::default() };
        for platform in ["", "linux", "linux/arm64", "linux/aarch64", "linux/arm64/v8"] {
            assert!(has_platform(&image, platform), "{platform}");
        }
        assert!(!has_platform(&image, "linux/amd64"));
    }
}
