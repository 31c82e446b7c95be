//! The joining server's side of a join.
//!
//! The server stores its secrets in `cluster/join.json` before its first request, so the leader recognises it after a
//! crash and the token is spent only once. The file is deleted when the join is complete.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use remuda_api::resource::Problem;
use remuda_tls::Trust;
use reqwest::StatusCode;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::config::{self, Backend, Config, External};
use super::process::Member;
use super::protocol::{Admission, JOIN_PATH, JoinRequest};
use super::{Identity, Options};

const WRONG_FLEET: &str = "the server belongs to another fleet than the token, so no secret was sent";
const PENDING_FILE: &str = "join.json";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The first join also moves the fleet's state to etcd.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Covers an election, and another server that is joining or has given up.
const BUSY_LIMIT: Duration = Duration::from_secs(90);
const CATCH_UP_LIMIT: Duration = Duration::from_secs(100);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Serialize, Deserialize)]
struct Pending {
    /// The servers to ask, in order.
    addresses: Vec<String>,
    ca_digest: [u8; 32],
    secret: String,
    admin_key: String,
}

/// A join in progress.
pub struct Joining<'a> {
    data_dir: &'a Path,
    identity: &'a Identity,
    external: Option<External>,
    token_secret: String,
    pending: Pending,
    client: reqwest::Client,
}

enum Failure {
    /// The same request may succeed later.
    Busy(anyhow::Error),
    Unreachable(anyhow::Error),
    Rejected(anyhow::Error),
}

/// Whether a join was started in this data directory and has not finished.
pub fn is_pending(data_dir: &Path) -> bool {
    config::path(data_dir, PENDING_FILE).exists()
}

/// Ends the join. The cluster key must have been saved.
pub fn finish(data_dir: &Path) -> Result<()> {
    config::remove(&config::path(data_dir, PENDING_FILE))
}

impl<'a> Joining<'a> {
    /// Starts or resumes a join. `admin_key` is used unless an earlier attempt has stored one.
    pub fn begin(data_dir: &'a Path, identity: &'a Identity, options: &Options, admin_key: String) -> Result<Self> {
        let (external, token) = (options.external()?, options.join.as_ref().and_then(|join| join.token.as_ref()));
        let mut pending = match config::read::<Pending>(data_dir, PENDING_FILE)? {
            Some(pending) => pending,
            None => {
                let token = token.context("--join needs a token: create one with `remuda token create --server`")?;
                Pending { addresses: Vec::new(), ca_digest: token.ca_digest, secret: config::new_secret(), admin_key }
            }
        };
        if let Some(join) = &options.join {
            pending.addresses = vec![join.address.clone()];
            pending.ca_digest = token.map_or(pending.ca_digest, |token| token.ca_digest);
        }
        config::write(data_dir, PENDING_FILE, &pending)?;
        pending.addresses.extend(config::load_peers(data_dir)?);
        let tls = remuda_tls::http_client(Trust::Pinned(pending.ca_digest))?;
        let builder = reqwest::Client::builder().tls_backend_preconfigured(tls);
        let client = builder.no_proxy().connect_timeout(CONNECT_TIMEOUT).timeout(REQUEST_TIMEOUT).build()?;
        let token_secret = token.map(|token| token.secret.clone()).unwrap_or_default();
        Ok(Joining { data_dir, identity, external, token_secret, pending, client })
    }

    pub fn admin_key(&self) -> &str {
        &self.pending.admin_key
    }

    /// Redeems the token and stores the configuration. The server does not count towards the quorum yet.
    pub async fn admit(&self) -> Result<Admission> {
        let etcd_problem = self.identity.check_etcd().err().map(|error| format!("{error:#}"));
        let admission = self.send(&JoinRequest { etcd_problem, ..self.request() }).await?;
        self.store(&admission)?;
        Ok(admission)
    }

    /// Starts etcd and waits until the leader has made this server a member.
    pub async fn complete(&self) -> Result<(Admission, Config, Option<Member>)> {
        // After a crash, this member may already be needed for the quorum. So it starts before any request.
        if Config::load(self.data_dir)?.is_none() {
            self.admit().await?;
        }
        let started = Instant::now();
        loop {
            let config = Config::load(self.data_dir)?.context("the configuration of this server has disappeared")?;
            let (member, running_as) = self.start(&config).await?;
            let request = JoinRequest { running_as: Some(running_as), ..self.request() };
            let admission = loop {
                let admission = self.send(&request).await?;
                if admission.is_complete || self.config(&admission) != config {
                    break admission;
                }
                if started.elapsed() > CATCH_UP_LIMIT {
                    bail!(
                        "this server's etcd member has not caught up ({}): check that all servers can reach each \
                         other's TCP port {}, and run the command again",
                        member.map(|member| member.last_output()).unwrap_or_default(),
                        self.identity.peer_port
                    );
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            };
            if admission.is_complete {
                let config = self.store(&admission)?;
                return Ok((admission, config, member));
            }
            drop(member);
            self.store(&admission)?;
        }
    }

    async fn start(&self, config: &Config) -> Result<(Option<Member>, u64)> {
        match &config.backend {
            Backend::Managed(managed) => {
                tracing::info!("starting etcd and copying the fleet's state");
                Ok((Some(Member::start(self.data_dir, self.identity, managed)?), managed.member_id))
            }
            Backend::External(stored) => {
                self.external.as_ref().unwrap_or(stored).wait_reachable().await?;
                Ok((None, 0))
            }
        }
    }

    fn request(&self) -> JoinRequest {
        JoinRequest {
            token_secret: self.token_secret.clone(),
            secret: self.pending.secret.clone(),
            key_digest: hex::encode(Sha256::digest(&self.pending.admin_key)),
            name: self.identity.name.clone(),
            address: self.identity.address(),
            peer_port: self.identity.peer_port,
            has_external_etcd: self.external.is_some(),
            can_rotate_keys: true,
            ..JoinRequest::default()
        }
    }

    fn config(&self, admission: &Admission) -> Config {
        let backend = self.external.clone().map_or_else(|| admission.backend.clone(), Backend::External);
        Config::new(self.identity, self.pending.secret.clone(), backend)
    }

    fn store(&self, admission: &Admission) -> Result<Config> {
        let member_id = |config: &Config| match &config.backend {
            Backend::Managed(managed) => managed.member_id,
            Backend::External(_) => 0,
        };
        let config = self.config(admission);
        if Config::load(self.data_dir)?.is_none_or(|earlier| member_id(&earlier) != member_id(&config)) {
            // The leader has removed the learner of an earlier attempt.
            config::remove(&config::etcd_dir(self.data_dir))?;
        }
        config::save_peers(self.data_dir, &admission.peers)?;
        config.save(self.data_dir)?;
        Ok(config)
    }

    async fn send(&self, request: &JoinRequest) -> Result<Admission> {
        let (started, mut logged) = (Instant::now(), String::new());
        let mut attempts = self.pending.addresses.iter().cycle();
        loop {
            let address = attempts.next().context("no server is known: give one with --join")?;
            let error = match self.send_once(address, request).await {
                Ok(admission) => return Ok(admission),
                Err(Failure::Busy(error)) if started.elapsed() < BUSY_LIMIT => error,
                Err(Failure::Unreachable(error)) if request.running_as.is_some() && started.elapsed() < BUSY_LIMIT => {
                    error
                }
                Err(Failure::Busy(error) | Failure::Unreachable(error) | Failure::Rejected(error)) => {
                    return Err(error.context(format!("cannot join the fleet at {address}")));
                }
            };
            if logged != error.to_string() {
                logged = error.to_string();
                tracing::info!("waiting to join: {logged}");
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn send_once(&self, address: &str, request: &JoinRequest) -> Result<Admission, Failure> {
        let sent = self.client.post(format!("https://{address}{JOIN_PATH}")).json(request).send().await;
        let response = sent.map_err(|error| {
            let cause = anyhow::Error::from(error).root_cause().to_string();
            if cause.contains(remuda_tls::WRONG_FLEET) {
                return Failure::Rejected(anyhow!(WRONG_FLEET));
            }
            Failure::Unreachable(anyhow!("{cause}: check the address and that the server is running, and try again"))
        })?;
        let status = response.status();
        if status.is_success() {
            return response.json().await.map_err(|error| Failure::Busy(error.into()));
        }
        let detail = response.json::<Problem>().await.map_or_else(|_| status.to_string(), |problem| problem.detail);
        Err(match status {
            StatusCode::SERVICE_UNAVAILABLE => Failure::Busy(anyhow!(detail)),
            StatusCode::NOT_FOUND => Failure::Rejected(anyhow!("that server is too old to add servers: upgrade it")),
            _ => Failure::Rejected(anyhow!(detail)),
        })
    }
}
