//! The images of this host: getting them once for all containers that wait, and removing them again.
//!
//! [`registry`] pulls, with credentials from the fleet or a [`helper`], and with [`backoff`]. [`load`] downloads pushed
//! images from the server. [`owned`] lists what either of them added.

mod backoff;
mod failure;
mod helper;
mod load;
mod local;
mod owned;
mod progress;
mod registry;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bollard::query_parameters::TagImageOptions;
use remuda_api::assignment::Registry;
use remuda_api::image::{LoginCheck, Reference, Resolution, ResolveOrder};
use tokio::sync::{Semaphore, watch};

use self::failure::{Cause, cause, failed, is_unauthorized};
pub use self::load::ImageSource;
use self::load::Load;
pub use self::owned::Needed;
use self::owned::Owned;
use self::progress::Progress;
use self::registry::Registries;
use super::engine::{CHANGE_LIMIT, Engine, EngineError};
use super::trouble::Trouble;

/// Concurrent transfers. More would only share the bandwidth.
const TRANSFERS_MAX: usize = 3;
/// An unused image stays this long, so that removing a stack and deploying it again needs no pull.
const REMOVAL_GRACE: Duration = Duration::from_secs(20);

/// A handle to the images of this host. Clones share their state.
#[derive(Clone)]
pub struct Images(Arc<Inner>);

struct Inner {
    engine: Engine,
    registries: Registries,
    source: OnceLock<Arc<dyn ImageSource>>,
    /// By image and platform.
    transfers: Mutex<HashMap<(String, String), watch::Receiver<Progress>>>,
    slots: Semaphore,
    owned: tokio::sync::Mutex<Owned>,
}

/// An image that a container needs.
#[derive(Clone, Copy, Debug)]
pub struct ImageRequest<'a> {
    /// See [`remuda_api::image::pinned`].
    pub image: &'a str,
    /// Empty for the host's own.
    pub platform: &'a str,
    /// `always`, `never`, or anything else to pull only a missing image.
    pub pull: &'a str,
}

impl Images {
    /// `list` is the file that lists the images which this agent added.
    pub(super) fn new(engine: Engine, list: PathBuf) -> Images {
        let (registries, source, transfers) = Default::default();
        let (slots, owned) = (Semaphore::new(TRANSFERS_MAX), Owned::load(list).into());
        Images(Arc::new(Inner { engine, registries, source, transfers, slots, owned }))
    }

    pub fn log_in(&self, registries: &[Registry]) {
        self.0.registries.log_in(registries);
    }

    /// Sets where pushed images come from. Only the first call has an effect.
    pub fn download_from(&self, source: Arc<dyn ImageSource>) {
        self.0.source.get_or_init(|| source);
    }

    /// Gets an image by the same rules as the creation of a container. Waits while the engine is not running.
    pub async fn prefetch(&self, request: ImageRequest<'_>) -> Result<(), String> {
        let _ = self.0.engine.state().wait_for(|state| state.problem.is_none()).await;
        self.ensure(request, |_| {}).await.map_err(|trouble| trouble.words)
    }

    /// Asks the registry for the digest of a tag. Fails if the registry or the engine is unavailable.
    pub async fn resolve(&self, order: &ResolveOrder) -> Result<Resolution, String> {
        let (engine, image) = (&self.0.engine, Reference::of(&order.image));
        if !image.is_valid() {
            return Ok(Resolution::Rejected("the name is invalid".into()));
        }
        // A stranger's image of the same name on Docker Hub must not replace one that was built here.
        if !order.ignores_local && image.may_be_local() {
            let local = local::inspect(engine, &order.image).await.map_err(|error| error.to_string())?;
            let owned = self.0.owned.lock().await;
            if local.is_some_and(|local| !local::is_pulled(&local, image, |id| owned.has_image(id))) {
                return Ok(Resolution::Local);
            }
        }
        match self.0.registries.resolve(engine, image, order.login.as_ref()).await {
            Ok(resolved) => Ok(Resolution::Found(resolved)),
            Err(error) if order.accepts_unauthorized && is_unauthorized(&error) => {
                Ok(Resolution::Unauthorized(format!("{error}{}", self.advice(image, &error))))
            }
            Err(error @ EngineError::Refused { .. }) if cause(&error) != Cause::Unavailable => {
                Ok(Resolution::Rejected(format!("{error}{}", self.advice(image, &error))))
            }
            Err(error) => Err(error.to_string()),
        }
    }

    /// Asks the registry whether it accepts the credentials. Fails if the registry or the engine is unavailable.
    pub async fn check_login(&self, login: &Registry) -> Result<LoginCheck, String> {
        match registry::check_login(&self.0.engine, login).await {
            Ok(()) => Ok(LoginCheck::Accepted),
            Err(error) if is_unauthorized(&error) => Ok(LoginCheck::Rejected(error.to_string())),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Removes the images that this agent added and that have not been needed for a while.
    pub async fn collect(&self, needed: &Needed) -> Result<(), EngineError> {
        let mut owned = self.0.owned.lock().await;
        // A load relies on the layers of other images.
        if !self.0.transfers().is_empty() {
            return Ok(());
        }
        owned.collect(&self.0.engine, needed, REMOVAL_GRACE).await
    }

    /// Removes all images that this agent added, unless other containers use them.
    pub(super) async fn leave(&self) {
        let mut owned = self.0.owned.lock().await;
        if let Err(error) = owned.collect(&self.0.engine, &Needed::default(), Duration::ZERO).await {
            tracing::warn!("cannot remove the pulled images: {error}");
        }
        owned.clear().await;
    }

    /// Returns when the engine has the image. A local copy is used if its registry is unavailable.
    pub(super) async fn ensure(&self, request: ImageRequest<'_>, status: impl Fn(String)) -> Result<(), Trouble> {
        let ImageRequest { image: name, platform, pull } = request;
        let image = Reference::of(name);
        if !image.is_valid() {
            return Err(Trouble::new(format!("`{name}` is not a valid image name")));
        }
        let local = local::inspect(&self.0.engine, name).await.map_err(Trouble::of(format!("inspect image {name}")))?;
        let is_cached = local.is_some_and(|local| local::has_platform(&local, platform));
        if is_cached && (pull != "always" || image.content().is_some()) {
            return Ok(());
        }
        if pull == "never" && image.pushed_id().is_none() {
            return Err(Trouble::new(format!(
                "the image {name} is not on this host and `pull_policy` is `never`: send it with `remuda image push`, \
                 or add it with `docker load` or `docker import`"
            )));
        }
        let mut progress = self.join(name, platform);
        let error = loop {
            let latest = progress.borrow_and_update().clone();
            match latest {
                Progress::Done(Ok(())) => return Ok(()),
                Progress::Done(Err(error)) => break error,
                Progress::RateLimited(_) if is_cached => break failed("too many requests"),
                Progress::RateLimited(s) => status(format!("pulling {name}, rate-limited, next attempt within {s} s")),
                Progress::Running(amount) if amount.is_empty() => status(format!("pulling {name}")),
                Progress::Running(amount) => status(format!("pulling {name}, {amount}")),
            }
            if progress.changed().await.is_err() {
                break failed("the pull was cancelled");
            }
        };
        if is_cached && matches!(cause(&error), Cause::Unavailable | Cause::RateLimited) {
            tracing::warn!("using the local image {name}: {error}");
            return Ok(());
        }
        let words = format!("pull {name}: {error}{}", self.advice(image, &error));
        Err(Trouble { words, ..Trouble::from(error) })
    }

    /// Starts the transfer unless it is running. It continues if all callers go away.
    fn join(&self, image: &str, platform: &str) -> watch::Receiver<Progress> {
        let key = (image.to_owned(), platform.to_owned());
        let start = || {
            let (inner, key) = (self.0.clone(), key.clone());
            let (sender, receiver) = watch::channel(Progress::Running(String::new()));
            tokio::spawn(async move {
                let result = inner.transfer(Reference::of(&key.0), &key.1, &sender).await;
                inner.transfers().remove(&key);
                sender.send_replace(Progress::Done(result));
            });
            receiver
        };
        self.0.transfers().entry(key.clone()).or_insert_with(start).clone()
    }

    fn advice(&self, image: Reference<'_>, error: &EngineError) -> String {
        let registry = image.registry();
        let login = format!("`remuda registry login {registry}`");
        match (cause(error), self.0.registries.login(registry)) {
            _ if image.pushed_id().is_some() => String::new(),
            (Cause::Denied, Some(known)) => {
                format!("; the fleet logs in to {registry} as {}: see {login}", known.username)
            }
            (Cause::Denied, None) => format!("; if the image is private, log in with {login}"),
            (Cause::RateLimited, None) => format!("; the limit may be higher after {login}"),
            (Cause::Unavailable, _) => "; this host cannot reach the registry: send the image with `remuda image \
                push`, or add it with `docker load` or `docker import`"
                .into(),
            (Cause::PlatformConflict, _) => "; this host has the image for another platform, and Docker keeps one \
                platform per digest: set `image` to the digest of the platform that you need"
                .into(),
            _ => String::new(),
        }
    }
}

impl Inner {
    async fn transfer(
        &self,
        image: Reference<'_>,
        platform: &str,
        progress: &watch::Sender<Progress>,
    ) -> Result<(), EngineError> {
        let (engine, name) = (&self.engine, image.canonical());
        let is_ours = self.claim(&name).await?;
        let result = match (image.pushed_id(), self.source.get()) {
            (Some(id), Some(source)) => {
                let _slot = self.slots.acquire().await;
                Load { engine, source: &**source, id: &id, name: &name, progress }.run().await
            }
            (Some(_), None) => Err(failed("this agent has no server to download it from")),
            (None, _) => self.registries.pull(engine, (image, platform), &self.slots, progress).await,
        };
        if is_ours {
            self.settle(&name).await?;
        }
        if result.is_ok()
            && let Err(error) = self.tag(image).await
        {
            tracing::warn!("cannot tag {name}: {error}");
        }
        result
    }

    /// A pull by digest creates no tag. With one, the image also serves deployments that cannot resolve it.
    async fn tag(&self, image: Reference<'_>) -> Result<(), EngineError> {
        let (Some(tag), Some(_)) = (image.tag(), image.digest()) else { return Ok(()) };
        if !self.claim(&image.tagged()).await? {
            return Ok(());
        }
        let options = TagImageOptions { repo: Some(image.repository().into()), tag: Some(tag.into()) };
        let tag = |docker: bollard::Docker| async move { docker.tag_image(&image.canonical(), Some(options)).await };
        let tagged = self.engine.ask(CHANGE_LIMIT, tag).await;
        self.settle(&image.tagged()).await.and(tagged)
    }

    async fn claim(&self, name: &str) -> Result<bool, EngineError> {
        let mut owned = self.owned.lock().await;
        Ok(owned.claim(name, local::id(&self.engine, name).await?.as_deref()).await)
    }

    async fn settle(&self, name: &str) -> Result<(), EngineError> {
        let mut owned = self.owned.lock().await;
        owned.settle(name, local::id(&self.engine, name).await?).await;
        Ok(())
    }

    fn transfers(&self) -> MutexGuard<'_, HashMap<(String, String), watch::Receiver<Progress>>> {
        self.transfers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
