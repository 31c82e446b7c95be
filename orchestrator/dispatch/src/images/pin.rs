//! Decides which image content each service of a stack gets. This module does no I/O.
//!
//! A pushed image takes precedence over a registry. If a tag cannot be resolved, a service keeps the digest that it
//! has, so a registry outage restarts nothing. A registry that denies access fails the deployment.

use std::collections::BTreeMap;

use remuda_api::assignment::Registry;
use remuda_api::image::{FEATURE, Reference, ResolveImage, ResolveOrder, Resolved};
use remuda_api::resource::FieldError;
use remuda_api::spec::{RuntimeKind, ServiceSpec, StackSpec};
use remuda_decide::state::{Node, State};
use remuda_decide::{accept, runtime};

use remuda_storage::images::catalog::Tag;

/// The inputs for pinning the images of one request.
#[derive(Default)]
pub struct Pinning {
    pub mode: ResolveImage,
    /// If set, all other services keep their digests unless their image has changed.
    pub only: Option<Vec<String>>,
    /// With [`ResolveImage::Never`], the selected services lose a registry's digest instead of keeping it, as in Swarm.
    pub drops_digests: bool,
    /// The pushed images among those that the stack names, by the name in the spec.
    pub pushed: BTreeMap<String, Tag>,
    /// The results of [`Pinning::orders`], by the name in the spec.
    pub resolved: BTreeMap<String, Result<Resolved, Unresolved>>,
}

/// Why a tag has no digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unresolved {
    pub why: String,
    /// The registry rejects the credentials, or needs some.
    pub is_unauthorized: bool,
}

impl std::fmt::Display for Unresolved {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(&self.why)
    }
}

impl<T: Into<String>> From<T> for Unresolved {
    fn from(why: T) -> Unresolved {
        Unresolved { why: why.into(), is_unauthorized: false }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Pin {
    digest: Option<String>,
    is_pushed: bool,
    platforms: Vec<String>,
}

enum Source<'a> {
    Fixed(Pin),
    Pushed(&'a Tag),
    /// The registry, with a fallback.
    Registry(Pin),
}

impl Pinning {
    /// The tags that must be resolved, each once. `state` must have its registry passwords revealed.
    pub fn orders(&self, state: &State, stack: &StackSpec) -> Vec<ResolveOrder> {
        let mut orders = BTreeMap::new();
        for (name, spec) in &stack.services {
            if let (Source::Registry(_), Some(image)) = (self.source(state, &stack.name, name, spec), &spec.image) {
                *orders.entry(image.clone()).or_insert(false) |= spec.engine.pull == "always";
            }
        }
        let order = |(image, ignores_local): (String, bool)| {
            let registry = Reference::of(&image).registry();
            let stored =
                state.registries.values().find(|stored| Reference::is_same_registry(&stored.address, registry));
            let login = stored.map(|stored| Registry {
                address: stored.address.clone(),
                username: stored.username.clone(),
                password: stored.password.clone(),
            });
            ResolveOrder { image, ignores_local, accepts_unauthorized: true, login }
        };
        orders.into_iter().map(order).collect()
    }

    /// Sets the image fields of every service, whatever the client sent in them. Returns warnings.
    pub fn apply(&self, state: &State, stack: &mut StackSpec) -> Result<Vec<String>, Vec<FieldError>> {
        let (mut warnings, mut faults) = (Vec::new(), Vec::new());
        let powers = if self.pushed.is_empty() { Vec::new() } else { accept::powers(state, stack) };
        for (name, spec) in &mut stack.services {
            let image = spec.image.clone().unwrap_or_default();
            let pin = match self.source(state, &stack.name, name, spec) {
                Source::Fixed(pin) => pin,
                Source::Pushed(tag) => {
                    if !tag.has_host_access && powers.iter().any(|(service, _)| service == name) {
                        faults.push(untrusted(name, &image, tag));
                    }
                    Pin { digest: Some(tag.id.clone()), is_pushed: true, platforms: vec![tag.platform.clone()] }
                }
                Source::Registry(stored) => match self.resolved.get(&image) {
                    // Engines differ in the platforms that they report for one digest.
                    Some(Ok(found)) if stored.is_pushed || stored.digest.as_ref() != Some(&found.digest) => {
                        Pin { digest: Some(found.digest.clone()), is_pushed: false, platforms: found.platforms.clone() }
                    }
                    Some(Err(error)) if error.is_unauthorized && is_from_registry(&image, &stored) => {
                        faults.push(unauthorized(name, &image, &error.why));
                        stored
                    }
                    Some(Err(error)) => {
                        warnings.push(fallback(name, &image, &error.why, &stored));
                        stored
                    }
                    _ => stored,
                },
            };
            (spec.image_digest, spec.image_is_pushed, spec.image_platforms) =
                (pin.digest, pin.is_pushed, pin.platforms);
        }
        if faults.is_empty() { Ok(warnings) } else { Err(faults) }
    }

    fn source(&self, state: &State, stack: &str, name: &str, spec: &ServiceSpec) -> Source<'_> {
        let has_tag = |image: &&String| Reference::of(image).is_valid() && Reference::of(image).content().is_none();
        let runs_image = spec.has_containers() && spec.runtime != Some(RuntimeKind::Process);
        let Some(image) = spec.image.as_ref().filter(has_tag).filter(|_| runs_image) else {
            return Source::Fixed(Pin::default());
        };
        let stored = state.service(stack, name).map(|service| &service.spec).filter(|old| old.image == spec.image);
        let pin = stored.map_or_else(Pin::default, |old| Pin {
            digest: old.image_digest.clone(),
            is_pushed: old.image_is_pushed,
            platforms: old.image_platforms.clone(),
        });
        if stored.is_some() && self.only.as_ref().is_some_and(|only| only.iter().all(|other| other != name)) {
            return Source::Fixed(pin);
        }
        match (self.pushed.get(image), self.mode) {
            (Some(tag), _) => Source::Pushed(tag),
            // An image that was loaded by hand has no registry digest.
            _ if spec.engine.pull == "never" => Source::Fixed(if pin.is_pushed { pin } else { Pin::default() }),
            _ if runtime::of_spec(state, spec) != RuntimeKind::Docker => Source::Fixed(pin),
            (None, ResolveImage::Never) if self.drops_digests && !pin.is_pushed => Source::Fixed(Pin::default()),
            (None, ResolveImage::Never) => Source::Fixed(pin),
            (None, ResolveImage::Changed) if stored.is_some() => Source::Fixed(pin),
            (None, _) => Source::Registry(pin),
        }
    }
}

/// Whether the host's agent can resolve tags and download pushed images.
pub fn supports_images(node: &Node) -> bool {
    node.facts.features.iter().any(|feature| feature == FEATURE)
}

fn fallback(service: &str, image: &str, why: &str, stored: &Pin) -> String {
    match &stored.digest {
        Some(digest) => format!("{service}: cannot resolve image {image}, so the service keeps {digest}: {why}"),
        None => format!("{service}: image {image} is not pinned to a digest, so hosts may run different images: {why}"),
    }
}

/// Docker Hub also answers 401 for a name that it does not know, such as that of an image which was built on some host.
fn is_from_registry(image: &str, stored: &Pin) -> bool {
    !Reference::of(image).may_be_local() || (stored.digest.is_some() && !stored.is_pushed)
}

fn unauthorized(service: &str, image: &str, why: &str) -> FieldError {
    let message = format!(
        "the registry denies access to image {image}: {why}; to deploy without asking it, pass `--resolve-image never`"
    );
    FieldError { field: format!("services.{service}.image"), message }
}

/// Otherwise a key without host access could gain it by replacing the image of a privileged service.
fn untrusted(service: &str, image: &str, tag: &Tag) -> FieldError {
    let message = format!(
        "the service has host access, but image {image} was pushed by key `{}`, which has none: push it again with a \
         key that has host access, or remove it with `remuda image rm`",
        tag.author
    );
    FieldError { field: format!("services.{service}.image"), message }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use remuda_decide::declare;

    use super::*;

    const IMAGE: &str = "localhost/app:latest";

    fn stack(image: &str) -> StackSpec {
        let web = ServiceSpec { image: Some(image.into()), ..ServiceSpec::default() };
        StackSpec { name: "s".into(), services: [("web".to_owned(), web)].into(), ..StackSpec::default() }
    }

    fn registry(answer: Result<&str, &str>) -> Pinning {
        let found = |digest: &str| Resolved { digest: digest.into(), platforms: vec!["linux/amd64".into()] };
        Pinning { resolved: [(IMAGE.into(), answer.map(found).map_err(Into::into))].into(), ..Pinning::default() }
    }

    /// Returns the digest, whether anything changed, and the warnings.
    fn deploy(state: &mut State, pinning: &Pinning, mut spec: StackSpec) -> (String, bool, Vec<String>) {
        Arc::make_mut(&mut state.fleet).vip_pools = vec!["10.43.0.0/16".parse().unwrap()];
        state.revision += 1;
        let warnings = pinning.apply(state, &mut spec).unwrap();
        let changes = declare::stack(state, &spec, false).unwrap().changes;
        (spec.services["web"].image_digest.clone().unwrap_or_default(), !changes.is_empty(), warnings)
    }

    #[test]
    fn a_moved_tag_is_a_change_and_a_registry_outage_is_not() {
        let state = &mut State::default();
        assert_eq!(deploy(state, &registry(Ok("sha256:1")), stack(IMAGE)), ("sha256:1".into(), true, vec![]));
        assert_eq!(deploy(state, &registry(Ok("sha256:1")), stack(IMAGE)), ("sha256:1".into(), false, vec![]));
        assert_eq!(deploy(state, &registry(Ok("sha256:2")), stack(IMAGE)), ("sha256:2".into(), true, vec![]));
        let (digest, is_changed, warnings) = deploy(state, &registry(Err("timeout")), stack(IMAGE));
        assert_eq!((digest.as_str(), is_changed), ("sha256:2", false));
        assert!(warnings[0].contains("keeps sha256:2: timeout"), "{warnings:?}");
    }

    #[test]
    fn an_error_is_built_and_printed_like_a_string() {
        let pinning = Pinning { resolved: [(IMAGE.into(), Err("timeout".into()))].into(), ..Pinning::default() };
        assert_eq!(pinning.resolved[IMAGE].as_ref().unwrap_err().to_string(), "timeout");
    }

    #[test]
    fn a_denied_request_fails_the_deployment_unless_the_image_may_be_a_local_build() {
        let apply = |state: &State, image: &str| {
            let denied = Unresolved { why: "unauthorized".into(), is_unauthorized: true };
            let pinning = Pinning { resolved: [(image.into(), Err(denied))].into(), ..Pinning::default() };
            pinning.apply(state, &mut stack(image)).map(|warnings| warnings.len()).map_err(|all| all[0].field.clone())
        };
        let (state, rejected) = (&mut State::default(), Err("services.web.image".to_owned()));
        assert_eq!(apply(state, "localhost:5000/app"), rejected);
        assert_eq!(apply(state, IMAGE), Ok(1));
        deploy(state, &registry(Ok("sha256:1")), stack(IMAGE));
        assert_eq!(apply(state, IMAGE), rejected);
    }

    #[test]
    fn another_image_does_not_inherit_the_digest() {
        let state = &mut State::default();
        deploy(state, &registry(Ok("sha256:1")), stack(IMAGE));
        let mut other = stack("localhost/other");
        other.services.get_mut("web").unwrap().image_digest = Some("sha256:1".into());
        let down =
            Pinning { resolved: [("localhost/other".into(), Err("timeout".into()))].into(), ..Pinning::default() };
        let (digest, _, warnings) = deploy(state, &down, other);
        assert!(digest.is_empty() && warnings[0].contains("is not pinned"), "{digest} {warnings:?}");
    }

    #[test]
    fn the_mode_and_the_selection_limit_which_tags_are_resolved() {
        let state = &mut State::default();
        deploy(state, &registry(Ok("sha256:1")), stack(IMAGE));
        let orders = |mode, only: Option<&str>| {
            let pinning = Pinning { mode, only: only.map(|name| vec![name.to_owned()]), ..Pinning::default() };
            [IMAGE, "localhost/other", "localhost/app@sha256:1"].map(|image| pinning.orders(state, &stack(image)).len())
        };
        assert_eq!(orders(ResolveImage::Always, None), [1, 1, 0]);
        assert_eq!(orders(ResolveImage::Always, Some("web")), [1, 1, 0]);
        assert_eq!(orders(ResolveImage::Always, Some("db")), [0, 1, 0]);
        assert_eq!(orders(ResolveImage::Changed, None), [0, 1, 0]);
        assert_eq!(orders(ResolveImage::Never, None), [0, 0, 0]);
        let never = Pinning { mode: ResolveImage::Never, ..registry(Ok("sha256:2")) };
        assert_eq!(deploy(state, &never, stack(IMAGE)), ("sha256:1".into(), false, vec![]));
    }

    #[test]
    fn a_pushed_image_takes_precedence_and_needs_a_trusted_author_for_host_access() {
        let pushed = |has_host_access| {
            let tag = Tag { id: "sha256:9".into(), has_host_access, ..Tag::default() };
            Pinning { pushed: [(IMAGE.into(), tag)].into(), ..registry(Ok("sha256:1")) }
        };
        let (state, mut spec) = (State::default(), stack(IMAGE));
        assert_eq!(pushed(false).orders(&state, &spec), []);
        assert_eq!(pushed(false).apply(&state, &mut spec), Ok(vec![]));
        let web = spec.services.get_mut("web").unwrap();
        assert_eq!((web.image_digest.as_deref(), web.image_is_pushed), (Some("sha256:9"), true));
        web.engine.privileged = true;
        assert_eq!(pushed(false).apply(&state, &mut spec).unwrap_err()[0].field, "services.web.image");
        assert_eq!(pushed(true).apply(&state, &mut spec), Ok(vec![]));
    }
}
