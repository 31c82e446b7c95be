//! Who this host is in the fleet: its key, its certificate and its number; joined once, renewed for life.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, bail};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use remuda_api::link::discovery::{LEADER_HEADER, SERVERS_HEADER};
use remuda_api::link::{Credentials, HostFacts, JoinRequest, LeaveRequest, RenewRequest};
use remuda_sys::clock::now_ms;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::sync::{Notify, watch};
use tonic::transport::Channel;

use super::connection::{self, endpoint, pinging_endpoint};
use super::keys::{self, CA_FILE, CERTIFICATE_FILE, FLEET_FILE, KEY_FILE, Keys, PREVIOUS_FILE, Trust};
use super::servers::{self, Servers};
use super::token::Token;
use super::{Client, Patience, address, tls, words};
use crate::problems::Problems;

const NODE_FILE: &str = "agent.node";
/// Files that a membership may have besides its identity.
const OPTIONAL_FILES: [&str; 4] = [address::FILE, servers::FILE, FLEET_FILE, PREVIOUS_FILE];

/// How long joining waits for a server that does not answer.
const JOIN_PATIENCE: Duration = Duration::from_secs(30);
/// How long one join request may take. Joins wait for each other and for the server's disk.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
/// A host that leaves waits no longer than this for the orchestrator's word.
const FAREWELL_MAX: Duration = Duration::from_secs(3);
/// A full assignment of a large fleet; 64 MB would be some 200,000 containers.
const MESSAGE_MAX_BYTES: usize = 64 << 20;
/// How often the clock is compared with the certificate: also a host that slept renews soon.
const LIFE_CHECK_INTERVAL: Duration = Duration::from_secs(30);
const CLOCK_AHEAD: &str = "this host's clock is many hours ahead of the server's, so a new \
    certificate is already due for renewal; correct the clock";

/// A certificate that is due again as soon as it came (clocks that disagree by most of its life) is renewed no more often.
const RENEWED_PAUSE: Duration = Duration::from_secs(10);

/// A joined host. Connections made after a renewal use the new certificate.
#[derive(Debug)]
pub struct Identity {
    data_dir: PathBuf,
    pub(super) servers: Arc<Servers>,
    node_id: u16,
    keys: Arc<Keys>,
    channel: Mutex<Channel>,
    is_back: Arc<Notify>,
    /// The hex digest of the CA that the leader wants hosts to have. Empty if it has no such demand.
    announced_ca: watch::Sender<String>,
    pub(super) renewed: Notify,
    /// The server's warnings about this host, if it has just joined.
    pub(crate) join_warnings: Vec<String>,
}

/// Sends the token's secret to a server that has proved to own the token's CA, and stores what comes back.
pub(super) async fn join(data_dir: &Path, facts: HostFacts, server: &str, token: &Token) -> anyhow::Result<Identity> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).context("generate a key")?;
    let request =
        JoinRequest { token_secret: token.secret().to_owned(), csr_pem: signing_request(&key)?, facts: Some(facts) };
    let (credentials, known) = ask_to_join(server, token.ca_digest, request).await?;
    // The token's CA vouches for the server, so it may name that CA's successor.
    let trust = Trust::new(credentials.ca_pem, credentials.certificate_pem).context("parse the server's CA")?;
    // Addresses that an earlier membership left behind would lead away from this fleet.
    remove(data_dir, &OPTIONAL_FILES).context("remove the files of an earlier membership")?;
    Servers::in_directory(data_dir, server).learn(&known, true);
    store(data_dir, &key, &trust, credentials.node_id).context("store this host's identity")?;
    tracing::info!("joined the fleet as node {}", credentials.node_id);
    credentials.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let identity = Identity::load(data_dir, server)?.context("cannot find the identity that was just stored")?;
    Ok(Identity { join_warnings: credentials.warnings, ..identity })
}

/// The fleet's UDP port for the tunnel. None if the server does not answer, or is too old to report it.
pub async fn tunnel_port(server: &str, ca_digest: [u8; 32]) -> Option<u16> {
    let (credentials, _) = ask_to_join(server, ca_digest, JoinRequest::default()).await.ok()?;
    u16::try_from(credentials.tunnel_port).ok().filter(|port| *port != 0)
}

/// Tries the `configured` servers in turn, and follows a follower's answer to the leader. Also returns the servers that
/// followers named.
async fn ask_to_join(
    configured: &str,
    ca_digest: [u8; 32],
    request: JoinRequest,
) -> anyhow::Result<(Credentials, Vec<String>)> {
    let config = tls::config(ca_digest, None)?;
    let config: connection::Tls = Arc::new(move || Ok(config.clone()));
    let (started, mut patience) = (tokio::time::Instant::now(), Patience::default());
    let (mut learned, mut leader, mut turn) = (Vec::new(), None, 0);
    loop {
        let server = leader.take().unwrap_or_else(|| {
            let all: Vec<&str> = configured.split(',').chain(learned.iter().map(String::as_str)).collect();
            turn += 1;
            all[(turn - 1) % all.len()].to_owned()
        });
        // No pings: a busy server answers them late, and a new connection only adds to its load.
        let endpoint = endpoint(&server)?.timeout(JOIN_TIMEOUT);
        let channel = connection::channel(&endpoint, Arc::new(Servers::fixed(&server)), Arc::default(), config.clone());
        match Client::new(channel).join(request.clone()).await {
            Ok(credentials) => return Ok((credentials.into_inner(), learned)),
            Err(status) if is_passing(&status) && started.elapsed() < JOIN_PATIENCE => {
                tracing::info!("cannot join through {server} yet: {}", words(&status));
                let named = |header: &str| {
                    let value = status.metadata().get(header).and_then(|value| value.to_str().ok());
                    value.map(|value| servers::distinct(value.split(',')))
                };
                leader = named(LEADER_HEADER).and_then(|mut leader| leader.pop());
                learned = named(SERVERS_HEADER).unwrap_or(learned);
                patience.wait().await;
            }
            Err(status) => bail!("{}", words(&status)),
        }
    }
}

/// Nobody listens, or not yet: worth another try. A server that is not ours is not.
fn is_passing(status: &tonic::Status) -> bool {
    // A status from the server has no source. One that has a source describes a failed connection.
    let is_transport = status.code() == tonic::Code::Unavailable || std::error::Error::source(status).is_some();
    is_transport
        && ![remuda_tls::WRONG_FLEET, connection::ADDRESS_IN_POOL].iter().any(|cause| words(status).contains(cause))
}

impl Identity {
    /// What an earlier start stored; None if this host never joined.
    pub(super) fn load(data_dir: &Path, server: &str) -> anyhow::Result<Option<Identity>> {
        if !data_dir.join(NODE_FILE).exists() {
            return Ok(None);
        }
        let keys = Arc::new(Keys::load(data_dir)?);
        let node_id = keys::read(data_dir, NODE_FILE)?.trim().parse().context("the stored node id is not a number")?;
        let (servers, is_back) = (Arc::new(Servers::in_directory(data_dir, server)), Arc::new(Notify::new()));
        let channel = Mutex::new(channel(&pinging_endpoint(servers.configured())?, &servers, &keys, &is_back));
        let (data_dir, announced_ca, renewed) = (data_dir.to_owned(), watch::Sender::default(), Notify::new());
        Ok(Some(Identity {
            data_dir,
            servers,
            node_id,
            keys,
            channel,
            is_back,
            announced_ca,
            renewed,
            join_warnings: Vec::new(),
        }))
    }

    /// This host left: nothing of its identity stays.
    pub fn forget(&self) -> io::Result<()> {
        remove(&self.data_dir, &Identity::files())
    }

    /// The files of an identity in the data directory.
    pub(crate) fn files() -> Vec<&'static str> {
        [[NODE_FILE, CERTIFICATE_FILE, KEY_FILE, CA_FILE], OPTIONAL_FILES].concat()
    }

    /// What tells this fleet from others: the beginning of the digest of the CA that this host joined with, in hexadecimal.
    pub fn fleet(&self) -> String {
        self.keys.fleet.clone()
    }

    pub fn node_id(&self) -> u16 {
        self.node_id
    }

    /// To be told when another host is heard again after silence: then the orchestrator may be there again too.
    pub(crate) fn is_back(&self) -> Arc<Notify> {
        self.is_back.clone()
    }

    /// Tells the orchestrator that this host leaves: it is forgotten there, and its certificate void.
    pub(crate) async fn say_farewell(&self) -> Result<(), String> {
        match tokio::time::timeout(FAREWELL_MAX, self.client().leave(LeaveRequest {})).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(words(&status)),
            Err(_) => Err("the server is not responding".into()),
        }
    }

    /// A client over the one connection, which is made when first used and again whenever it broke. Ask again after a
    /// failure: a renewed certificate has a new connection.
    pub(crate) fn client(&self) -> Client {
        Client::new(self.channel.lock().unwrap_or_else(PoisonError::into_inner).clone())
            .max_decoding_message_size(MESSAGE_MAX_BYTES)
    }

    /// A client with a new connection, for transfers that would delay other requests. It sends no pings, because their
    /// answers can wait behind the data on a slow link.
    pub(crate) fn bulk_client(&self) -> anyhow::Result<Client> {
        Ok(Client::new(channel(&endpoint(self.servers.configured())?, &self.servers, &self.keys, &self.is_back)))
    }

    /// A client with a new connection to this server, whichever one is current.
    pub(super) fn client_of(&self, server: &str) -> anyhow::Result<Client> {
        let servers = Arc::new(Servers::fixed(server));
        Ok(Client::new(channel(&pinging_endpoint(server)?, &servers, &self.keys, &self.is_back)))
    }

    fn new_channel(&self) -> anyhow::Result<Channel> {
        Ok(channel(&pinging_endpoint(self.servers.configured())?, &self.servers, &self.keys, &self.is_back))
    }

    pub(super) fn set_announced_ca(&self, digest: &str) {
        if *self.announced_ca.borrow() != digest {
            self.announced_ca.send_replace(digest.to_owned());
        }
    }

    pub(super) fn reload_keys(&self) {
        self.keys.reload();
    }

    fn has_outdated_ca(&self) -> bool {
        let announced = self.announced_ca.borrow().clone();
        !announced.is_empty() && announced != hex::encode(self.keys.trust().ca_digest)
    }

    /// Renews at two thirds of the certificate's life, and at once if that is over or the CA was replaced.
    pub(crate) async fn renew_in_time(self: Arc<Self>, problems: Problems) {
        const ABOUT: &str = "certificate";
        let (mut patience, mut announced) = (Patience::default(), self.announced_ca.subscribe());
        loop {
            match self.renew_at_ms() {
                Ok(due_ms) if due_ms > now_ms() && !self.has_outdated_ca() => {
                    problems.clear(ABOUT);
                    let left = Duration::from_millis(due_ms.saturating_sub(now_ms()));
                    let _ = tokio::time::timeout(left.min(LIFE_CHECK_INTERVAL), announced.changed()).await;
                    continue;
                }
                Ok(_) => {}
                Err(error) => problems.set(ABOUT, format!("{error:#}")),
            }
            match self.renew().await {
                Ok(()) => {
                    patience.succeeded();
                    tracing::info!("certificate renewed");
                    match self.renew_at_ms() {
                        Ok(due_ms) if due_ms <= now_ms() => problems.set(ABOUT, CLOCK_AHEAD),
                        _ => problems.clear(ABOUT),
                    }
                    let _ = tokio::time::timeout(RENEWED_PAUSE, announced.changed()).await;
                }
                Err(error) => {
                    problems.set(ABOUT, format!("cannot renew the certificate: {error:#}"));
                    patience.wait().await;
                }
            }
        }
    }

    async fn renew(&self) -> anyhow::Result<()> {
        let key = KeyPair::from_pem(&self.keys.key_pem).context("the stored key is corrupt")?;
        let request = RenewRequest { csr_pem: signing_request(&key)? };
        // A connection of its own: an expired certificate may open this one method only.
        let answer = Client::new(self.new_channel()?).renew(request).await;
        let Credentials { certificate_pem, ca_pem, .. } =
            answer.map_err(|status| anyhow::anyhow!("{}", words(&status)))?.into_inner();
        // Before the announcement, some servers may still have certificates from the old CA.
        let ca = CertificateDer::from_pem_slice(ca_pem.as_bytes()).context("parse the server's CA certificate")?;
        let is_announced = *self.announced_ca.borrow() == hex::encode(tls::digest(&ca));
        self.keys.replace(certificate_pem, is_announced.then_some(ca_pem))?;
        *self.channel.lock().unwrap_or_else(PoisonError::into_inner) = self.new_channel()?;
        self.renewed.notify_one();
        Ok(())
    }

    /// Unix milliseconds.
    fn renew_at_ms(&self) -> anyhow::Result<u64> {
        let pem = self.keys.trust().certificate_pem;
        let certificate =
            CertificateDer::from_pem_slice(pem.as_bytes()).context("the stored certificate is corrupt")?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&certificate).context("the certificate is corrupt")?;
        let validity = parsed.validity();
        Ok(two_thirds(validity.not_before.timestamp(), validity.not_after.timestamp()) * 1000)
    }
}

/// Unix seconds at two thirds of a life.
fn two_thirds(begin_s: i64, end_s: i64) -> u64 {
    let life_s = end_s.saturating_sub(begin_s).max(0);
    u64::try_from(begin_s.saturating_add(life_s / 3 * 2)).unwrap_or(0)
}

/// The CA chooses every name, so the request carries none.
fn signing_request(key: &KeyPair) -> anyhow::Result<String> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    Ok(params.serialize_request(key).context("create a certificate signing request")?.pem()?)
}

/// Key first, number last: an identity counts only when it is complete.
fn store(data_dir: &Path, key: &KeyPair, trust: &Trust, node_id: u32) -> io::Result<()> {
    keys::write(data_dir, KEY_FILE, &key.serialize_pem())?;
    trust.store(data_dir)?;
    keys::write(data_dir, NODE_FILE, &format!("{node_id}\n"))
}

fn remove(data_dir: &Path, files: &[&str]) -> io::Result<()> {
    files.iter().try_for_each(|file| match std::fs::remove_file(data_dir.join(file)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    })
}

/// Each connection uses the certificate and CA of that moment.
fn channel(endpoint: &connection::Target, servers: &Arc<Servers>, keys: &Arc<Keys>, is_back: &Arc<Notify>) -> Channel {
    let keys = keys.clone();
    connection::channel(endpoint, servers.clone(), is_back.clone(), Arc::new(move || keys.tls()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_of_24_hours_is_renewed_after_16() {
        assert_eq!(two_thirds(1_000_000, 1_000_000 + 24 * 3600), 1_000_000 + 16 * 3600);
    }

    #[test]
    fn a_join_is_retried_after_a_broken_connection_but_not_after_a_rejection() {
        assert!(is_passing(&tonic::Status::from_error(Box::new(io::Error::from(io::ErrorKind::BrokenPipe)))));
        assert!(!is_passing(&tonic::Status::unauthenticated("the join token is used up")));
        assert!(!is_passing(&tonic::Status::unavailable("this server belongs to a different fleet")));
    }

    #[test]
    fn a_host_that_never_joined_has_no_identity() {
        let folder = tempfile::tempdir().expect("a folder");
        assert!(Identity::load(folder.path(), "127.0.0.1:8443").expect("readable").is_none());
    }

    #[tokio::test]
    async fn released_identity_is_read() {
        let dir = tempfile::tempdir().expect("a folder");
        remuda_compat::agent::rebuild(dir.path());
        let key_pem = KeyPair::generate().expect("a key").serialize_pem();
        std::fs::write(dir.path().join("agent.key"), &key_pem).expect("written");
        // Loading opens no connection.
        let identity = Identity::load(dir.path(), "127.0.0.1:1").expect("read").expect("an identity");
        let files = remuda_compat::agent::files();
        let ca = CertificateDer::from_pem_slice(&files["agent-ca.crt"]).expect("a certificate");
        assert_eq!((identity.node_id, identity.keys.trust().ca_digest), (1, tls::digest(&ca)));
        assert_eq!(identity.keys.key_pem, key_pem);
        assert_eq!(identity.keys.trust().certificate_pem.as_bytes(), files["agent.crt"]);
    }
}
