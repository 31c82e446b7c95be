//! Queries about the images that the engine has.

use bollard::models::ImageInspect;
use bollard::query_parameters::ListImagesOptions;
use remuda_api::image::Reference;

use crate::docker::engine::{Engine, EngineError, LOOK_LIMIT};

/// The newest images that are searched for shared layers. Each costs one request.
const SEARCHED_MAX: usize = 300;

pub(super) async fn inspect(engine: &Engine, name: &str) -> Result<Option<ImageInspect>, EngineError> {
    match engine.inspect_image(name).await {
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

/// Whether `image` is known to come from the repository of `name`. `is_ours` returns whether the agent added an image ID.
///
/// The classic image store has a digest only for the repositories that an image was pulled from or pushed to. The
/// containerd store lists the image's ID as a digest for each of its names, and reports the origin only since API 1.53.
pub(super) fn is_pulled(image: &ImageInspect, name: Reference<'_>, is_ours: impl Fn(&str) -> bool) -> bool {
    let mut digests = image.repo_digests.iter().flatten().map(|digest| Reference::of(digest));
    let Some(digest) = digests.find(|digest| digest.is_same_repository(name)) else { return false };
    let mut origins = image.identity.iter().flat_map(|identity| &identity.pull).flatten();
    let id = image.id.as_deref().unwrap_or_default();
    digest.digest() != Some(id)
        || is_ours(id)
        || origins.any(|origin| origin.repository.as_deref().is_some_and(|r| Reference::of(r).is_same_repository(name)))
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
    fn an_image_counts_as_pulled_only_with_evidence_of_its_origin() {
        let from = |repository: &str| serde_json::json!({"Pull": [{"Repository": repository}]});
        let none = || serde_json::Value::Null;
        for (digests, identity, is_ours, expected) in [
            (vec![], none(), false, false),
            (vec!["app@sha256:2"], none(), false, true),
            (vec!["other@sha256:2"], none(), false, false),
            (vec!["app@sha256:1"], none(), false, false),
            (vec!["app@sha256:1"], none(), true, true),
            (vec!["app@sha256:1"], from("docker.io/library/app"), false, true),
            (vec!["app@sha256:1"], from("docker.io/library/other"), false, false),
        ] {
            let json = serde_json::json!({"Id": "sha256:1", "RepoDigests": digests, "Identity": identity});
            let image: ImageInspect = serde_json::from_value(json.clone()).unwrap();
            assert_eq!(is_pulled(&image, Reference::of("app:1"), |_| is_ours), expected, "{json}");
        }
    }

    #[test]
    fn a_local_image_counts_only_for_its_own_platform() {
        let image = ImageInspect { os: Some("linux".into()), architecture: Some("arm64".into()), ..Default::default() };
        for platform in ["", "linux", "linux/arm64", "linux/aarch64", "linux/arm64/v8"] {
            assert!(has_platform(&image, platform), "{platform}");
        }
        assert!(!has_platform(&image, "linux/amd64"));
    }
}
