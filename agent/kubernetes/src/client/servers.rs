//! Sends each request to one of several API servers, and moves on to the next when one fails.
//!
//! This sits below the watchers, so a watch resumes on the next server from its resource version, without a new list.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Context;
use http::{Request, Response, Uri};
use kube::client::Body;
use kube::{Client, Config};

/// The name at which pods reach the API server, so the certificate of every API server has it.
const SERVICE_NAME: &str = "kubernetes.default.svc";
/// More than any control plane has. Each server has its own connection pool.
const LEARNED_MAX: usize = 16;

#[derive(Clone)]
pub(crate) struct Servers(Arc<Mutex<State>>);

struct State {
    config: Config,
    /// The configured servers, and then the learned ones.
    all: Vec<(Uri, Client)>,
    configured_count: usize,
    learned: Vec<SocketAddr>,
    current: usize,
}

impl Servers {
    /// `urls` are separated by commas. They replace the URL in `config`.
    pub(crate) fn new(mut config: Config, urls: Option<&str>) -> anyhow::Result<Servers> {
        // The callers retry with their own back-off, and must get to another server.
        config.default_retry = false;
        let urls = match urls {
            Some(urls) => urls.split(',').map(parse).collect::<anyhow::Result<_>>()?,
            None => vec![config.cluster_url.clone()],
        };
        let mut all = Vec::new();
        for url in urls {
            let client = client_of(&config, &url, config.tls_server_name.clone());
            all.push((url, client.context("cannot use the Kubernetes credentials")?));
        }
        let state = State { config, configured_count: all.len(), all, learned: Vec::new(), current: 0 };
        Ok(Servers(Arc::new(Mutex::new(state))))
    }

    /// A client that uses whichever server is current.
    pub(crate) fn client(&self) -> Client {
        let (servers, namespace) = (self.clone(), self.state().config.default_namespace.clone());
        Client::new(tower::service_fn(move |request| servers.clone().send(request)), namespace)
    }

    /// Sets the endpoints of the `kubernetes` service as further servers. They get the credentials, so they are used
    /// only if their certificates are verified.
    pub(crate) fn learn(&self, mut addresses: Vec<SocketAddr>) {
        addresses.truncate(LEARNED_MAX);
        let state = &mut *self.state();
        let is_verified = state.all[0].0.scheme_str() == Some("https") && !state.config.accept_invalid_certs;
        // The list is empty for a moment while the only server restarts.
        if !is_verified || addresses.is_empty() || addresses == state.learned {
            return;
        }
        let current = state.all[state.current].0.clone();
        state.all.truncate(state.configured_count);
        for url in addresses.iter().filter_map(|address| format!("https://{address}").parse::<Uri>().ok()) {
            if state.all.iter().all(|(other, _)| *other != url) {
                match client_of(&state.config, &url, Some(SERVICE_NAME.to_owned())) {
                    Ok(client) => state.all.push((url, client)),
                    Err(error) => tracing::warn!("cannot use the API server {url}: {error}"),
                }
            }
        }
        state.current = state.all.iter().position(|(url, _)| *url == current).unwrap_or(0);
        state.learned = addresses;
    }

    async fn send(self, request: Request<Body>) -> kube::Result<Response<Body>> {
        let (url, client) = self.current();
        let response = client.send(request).await;
        if response.as_ref().ok().is_none_or(|response| response.status().is_server_error()) {
            self.leave(&url);
        }
        response
    }

    fn current(&self) -> (Uri, Client) {
        let state = self.state();
        state.all[state.current].clone()
    }

    /// All watches fail together, and only the first failure moves on.
    fn leave(&self, failed: &Uri) {
        let mut state = self.state();
        if state.all.len() > 1 && state.all[state.current].0 == *failed {
            state.current = (state.current + 1) % state.all.len();
            tracing::warn!("the API server {failed} failed; trying {}", state.all[state.current].0);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn client_of(config: &Config, url: &Uri, tls_server_name: Option<String>) -> kube::Result<Client> {
    let mut config = config.clone();
    (config.cluster_url, config.tls_server_name) = (url.clone(), tls_server_name);
    Client::try_from(config)
}

fn parse(url: &str) -> anyhow::Result<Uri> {
    let parsed = url.trim().parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("https" | "http")));
    parsed.with_context(|| format!("API server {url:?} is not a URL such as https://192.0.2.1:6443"))
}
