//! Requests to registries through the engine: pulling an image, resolving a tag and checking credentials.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bollard::Docker;
use bollard::auth::DockerCredentials;
use bollard::query_parameters::CreateImageOptions;
use futures::StreamExt;
use http::{HeaderMap, HeaderValue};
use remuda_api::assignment::Registry;
use remuda_api::image::credentials::TOKEN_USER;
use remuda_api::image::{Reference, Resolved};
use remuda_api::resource::RegistryLogin;
use tokio::sync::{Semaphore, watch};

use super::backoff::Backoff;
use super::failure::{Cause, cause, failed};
use super::helper;
use super::progress::{Layers, Progress};
use crate::docker::engine::{Engine, EngineError, LOOK_LIMIT};
use crate::docker::streams::wire;

/// An engine that reports no progress for this long has lost the registry.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// Attempts of one pull while the registry limits the rate. The delays add up to about two minutes.
const ATTEMPTS_MAX: u32 = 7;
const AUTH_HEADER: &str = "x-registry-auth";

#[derive(Default)]
pub(super) struct Registries {
    logins: Mutex<Vec<Registry>>,
    backoff: Mutex<Backoff>,
}

impl Registries {
    pub(super) fn log_in(&self, logins: &[Registry]) {
        *lock(&self.logins) = logins.to_vec();
    }

    /// The fleet's credentials for `registry`.
    pub(super) fn login(&self, registry: &str) -> Option<RegistryLogin> {
        let logins = lock(&self.logins);
        let found = logins.iter().find(|login| Reference::is_same_registry(&login.address, registry))?;
        Some(login_of(found))
    }

    /// Pulls an image, and retries while its registry limits the rate. Each attempt takes one of `slots`.
    pub(super) async fn pull(
        &self,
        engine: &Engine,
        (image, platform): (Reference<'_>, &str),
        slots: &Semaphore,
        progress: &watch::Sender<Progress>,
    ) -> Result<(), EngineError> {
        let mut attempts = 0;
        loop {
            let delay = self.delay(image.registry());
            if !delay.is_zero() {
                progress.send_replace(Progress::RateLimited(delay.as_secs() + 1));
                tokio::time::sleep(delay).await;
            }
            let _slot = slots.acquire().await;
            let result = self.pull_once(engine, image, platform, progress).await;
            attempts += 1;
            match result {
                Ok(()) => lock(&self.backoff).succeeded(image.registry()),
                Err(ref error) if self.note_rate_limit(image.registry(), error) && attempts < ATTEMPTS_MAX => continue,
                Err(_) => {}
            }
            return result;
        }
    }

    /// `login` takes precedence over the known credentials.
    pub(super) async fn resolve(
        &self,
        engine: &Engine,
        image: Reference<'_>,
        login: Option<&Registry>,
    ) -> Result<Resolved, EngineError> {
        if !self.delay(image.registry()).is_zero() {
            return Err(failed(format!("too many requests to {}", image.registry())));
        }
        let credentials = match login {
            Some(login) => Some(docker_credentials(image.registry(), login_of(login))),
            None => self.credentials(image.registry()).await,
        };
        let inspect =
            |docker| async move { url_safe(docker).inspect_registry_image(&image.tagged(), credentials).await };
        let found = engine.ask(LOOK_LIMIT, inspect).await.inspect_err(|error| {
            self.note_rate_limit(image.registry(), error);
        })?;
        let platforms = found.platforms.into_iter().filter_map(|platform| platform.os.zip(platform.architecture));
        // Attestations are listed as `unknown/unknown`.
        let platforms = platforms.filter(|(os, arch)| !os.is_empty() && !arch.is_empty() && os != "unknown");
        let platforms: BTreeSet<String> = platforms.map(|(os, arch)| format!("{os}/{arch}")).collect();
        Ok(Resolved { digest: found.descriptor.digest.unwrap_or_default(), platforms: platforms.into_iter().collect() })
    }

    async fn pull_once(
        &self,
        engine: &Engine,
        image: Reference<'_>,
        platform: &str,
        progress: &watch::Sender<Progress>,
    ) -> Result<(), EngineError> {
        let (from_image, platform) = (Some(image.canonical()), platform.to_owned());
        let options = CreateImageOptions { from_image, platform, ..CreateImageOptions::default() };
        let credentials = self.credentials(image.registry()).await;
        let docker = url_safe(engine.client(IDLE_TIMEOUT)?);
        let mut messages = docker.create_image(Some(options), None, credentials);
        let (mut layers, mut reported) = (Layers::default(), Instant::now());
        progress.send_replace(layers.progress());
        let mut tick = tokio::time::interval(PROGRESS_INTERVAL);
        loop {
            tokio::select! {
                message = messages.next() => match message {
                    None => return Ok(()),
                    Some(info) => {
                        layers.update(info.map_err(|error| engine.error(error))?);
                        reported = Instant::now();
                    }
                },
                _ = tick.tick() => {
                    if reported.elapsed() > IDLE_TIMEOUT {
                        let message = format!("the registry {} sent no data for {IDLE_TIMEOUT:?}", image.registry());
                        return Err(EngineError::Silent(message));
                    }
                    progress.send_replace(layers.progress());
                }
            }
        }
    }

    /// The fleet's credentials, or else those of this host's credential helper.
    async fn credentials(&self, registry: &str) -> Option<DockerCredentials> {
        let login = match self.login(registry) {
            Some(login) => login,
            // The image may be public, so the request is still made.
            None => helper::login(registry).await.inspect_err(|why| tracing::warn!("{registry}: {why}")).ok()??,
        };
        Some(docker_credentials(registry, login))
    }

    fn delay(&self, registry: &str) -> Duration {
        lock(&self.backoff).remaining(registry, Instant::now())
    }

    /// Returns whether `error` is a rate limit, and delays further requests if it is.
    fn note_rate_limit(&self, registry: &str, error: &EngineError) -> bool {
        let is_limited = cause(error) == Cause::RateLimited;
        if is_limited {
            lock(&self.backoff).rejected(registry, Instant::now(), RandomState::new().hash_one(registry) as u8);
        }
        is_limited
    }
}

/// Logs in as `docker login` does. The engine stores nothing.
pub(super) async fn check_login(engine: &Engine, login: &Registry) -> Result<(), EngineError> {
    let credentials = docker_credentials(&login.address, login_of(login));
    wire::post(engine, "/auth", serde_json::json!(credentials).to_string()).await
}

fn login_of(registry: &Registry) -> RegistryLogin {
    RegistryLogin { username: registry.username.clone(), password: registry.password.clone() }
}

fn docker_credentials(registry: &str, RegistryLogin { username, password }: RegistryLogin) -> DockerCredentials {
    let base = DockerCredentials { serveraddress: Some(registry.to_owned()), ..DockerCredentials::default() };
    match username == TOKEN_USER {
        true => DockerCredentials { identitytoken: Some(password), ..base },
        false => DockerCredentials { username: Some(username), password: Some(password), ..base },
    }
}

/// The engine decodes credentials as URL-safe base64 (RFC 4648, section 5) and ignores them if that fails, but the
/// client library uses the standard alphabet.
fn url_safe(docker: Docker) -> Docker {
    docker.with_request_modifier(|mut request| {
        translate_alphabet(request.headers_mut());
        request
    })
}

fn translate_alphabet(headers: &mut HeaderMap) {
    let encoded = headers.get(AUTH_HEADER).and_then(|value| value.to_str().ok());
    if let Some(Ok(value)) = encoded.map(|text| HeaderValue::try_from(text.replace('+', "-").replace('/', "_"))) {
        headers.insert(AUTH_HEADER, value);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
