//! The agent's end of `remuda.v1.AgentLink`: it always dials, over TLS that proves both sides.
//!
//! [`token`] and [`tls`] decide whom to trust, [`mod@identity`] joins and renews, [`crate::report`] tells what this host
//! observes, [`crate::orders`] does what a waiting user asked for. Assignments are followed in
//! [`crate::source::stream`]. All share one HTTP/2 connection, which heals itself. [`failover`] points it at the leader.

mod address;
mod connection;
mod dial;
pub(crate) mod docker_api;
pub(crate) mod failover;
mod identity;
mod keys;
pub(crate) mod metadata;
pub(crate) mod packed;
mod servers;
pub(crate) mod skimmed;
pub(crate) mod slow_backends;
mod tls;
mod token;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use remuda_api::link::HostFacts;
use remuda_throttle::Backoff;

use self::keys::Trust;
use crate::facts::Host;

pub use connection::address_in_pool;
pub use identity::{Identity, tunnel_port};
pub use token::{Token, TokenError};

/// The generated client.
pub(crate) mod client {
    include!(concat!(env!("OUT_DIR"), "/remuda.v1.AgentLink.rs"));
    pub(crate) use agent_link_client::AgentLinkClient;
}

/// The client over our healing connection.
pub(crate) type Client = client::AgentLinkClient<tonic::transport::Channel>;

/// This host's identity: the one it has, renewed if it expired, or a new one by joining with the token.
pub(crate) async fn identity(host: &Host, server: &str, token_file: Option<&Path>) -> anyhow::Result<Arc<Identity>> {
    let token = || token_file.map(token_in).transpose();
    identity_with(&host.options.data_dir, || host.facts(), server, token).await
}

/// The same with facts and a token from anywhere; neither is asked for by a host that has joined.
pub(crate) async fn identity_with(
    data_dir: &Path,
    facts: impl FnOnce() -> HostFacts,
    server: &str,
    token: impl FnOnce() -> anyhow::Result<Option<Token>>,
) -> anyhow::Result<Arc<Identity>> {
    if let Some(identity) = Identity::load(data_dir, server).context("read this host's identity")? {
        return Ok(Arc::new(identity));
    }
    let token = token()?.with_context(|| {
        format!(
            "this host has no identity in {} yet: create a token with `remuda token create` and pass it with \
             `--token-file FILE` (`-` reads standard input)",
            data_dir.display()
        )
    })?;
    let joined = identity::join(data_dir, facts(), server, &token).await;
    Ok(Arc::new(joined.with_context(|| format!("join the fleet at {server}"))?))
}

/// Points the agent of `data_dir` at the server at `ADDRESS:PORT`, if that server proves that it has the fleet's CA.
pub async fn reconnect(data_dir: &Path, server: &str) -> anyhow::Result<()> {
    if let Err(error) = verify(server, &Trust::load(data_dir)?).await {
        if let Some(previous) = Trust::previous(data_dir)
            && verify(server, &previous).await.is_ok()
        {
            anyhow::bail!(
                "use the server at {server}: it has the CA that the last rotation replaced; if you restored it from an \
                 older backup, add --previous-ca"
            );
        }
        return Err(error);
    }
    address::store(data_dir, server).with_context(|| format!("store the address in {}", data_dir.display()))
}

/// As [`reconnect`], but first undoes the last rotation of the CA on this host, for a server from an older backup.
pub async fn reconnect_with_previous_ca(data_dir: &Path, server: &str) -> anyhow::Result<()> {
    let Some(previous) = Trust::previous(data_dir) else { return reconnect(data_dir, server).await };
    verify(server, &previous).await?;
    let stored = address::store(data_dir, server).and_then(|()| previous.store(data_dir));
    let stored = stored.and_then(|()| std::fs::remove_file(data_dir.join(keys::PREVIOUS_FILE)));
    stored.with_context(|| format!("store the previous CA in {}", data_dir.display()))
}

async fn verify(server: &str, trust: &Trust) -> anyhow::Result<()> {
    const TIMEOUT: Duration = Duration::from_secs(10);
    let connector = tokio_rustls::TlsConnector::from(Arc::new(tls::config(trust.ca_digest, None)?));
    let name = tls::server_name()?;
    let handshake = async { connector.connect(name, dial::connect(server).await?).await };
    let connected = tokio::time::timeout(TIMEOUT, handshake).await;
    let connected = connected.unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into()));
    connected.map(drop).map_err(|error| anyhow::anyhow!("use the server at {server}: {}", plain(&error.to_string())))
}

/// The join token that a file holds; `-` is standard input.
pub(crate) fn token_in(file: &Path) -> anyhow::Result<Token> {
    token::read(file).with_context(|| format!("read the token in {}", file.display()))
}

/// Waits between attempts to reach the orchestrator: short enough for a restart to be unnoticed.
pub(crate) struct Patience(Backoff);

impl Default for Patience {
    fn default() -> Self {
        // A host whose link is back shall be ready within 2 s: the longest wait, a SYN of up to a second, and a report.
        Patience(Backoff::jittered_from_millis(50, 500))
    }
}

impl Patience {
    pub(crate) fn succeeded(&mut self) {
        self.0.reset();
    }

    pub(crate) async fn wait(&mut self) {
        tokio::time::sleep(self.0.next_delay()).await;
    }

    /// As [`Patience::wait`], but over when other hosts are heard again after silence.
    pub(crate) async fn wait_or_back(&mut self, identity: &Identity) {
        let is_back = identity.is_back();
        tokio::select! {
            () = self.wait() => {}
            () = is_back.notified() => self.succeeded(),
        }
    }
}

/// A refusal or failure in words, with every cause that says something.
pub(crate) fn words(status: &tonic::Status) -> String {
    let mut parts: Vec<String> = Vec::new();
    let mut cause: Option<&dyn std::error::Error> = None;
    let mut text = status.message().to_owned();
    loop {
        let plain = plain(&text);
        if !plain.is_empty() && !parts.iter().any(|part| part.contains(plain)) {
            parts.push(plain.to_owned());
        }
        cause = match cause {
            None => std::error::Error::source(status),
            Some(cause) => cause.source(),
        };
        let Some(deeper) = cause else { break };
        text = deeper.to_string();
    }
    if parts.is_empty() { status.code().description().to_owned() } else { parts.join(": ") }
}

/// Without what the libraries add for programmers: a manual's address, and that an error is one.
fn plain(text: &str) -> &str {
    let text = text.split(": https://").next().unwrap_or(text);
    let text = text.strip_prefix("unexpected error: ").unwrap_or(text);
    if matches!(text, "transport error" | "tcp connect error") { "" } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_reads_without_the_libraries_own_words() {
        let status = tonic::Status::unavailable("unexpected error: this server belongs to a different fleet");
        assert_eq!(words(&status), "this server belongs to a different fleet");
        assert_eq!(words(&tonic::Status::unavailable("transport error")), "The service is currently unavailable");
    }
}
