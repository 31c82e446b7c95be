//! Serves the CNI plugin, which connects containers that another runtime starts.
//!
//! [`attachments`] handles the requests. [`overlay`] adds the containers to the assignment, so that network policy and
//! the load balancer treat them like any other.

mod attachments;
mod overlay;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures::FutureExt;
use futures::future::BoxFuture;
use remuda_agent_model::attachment::Attached;
use remuda_cni::error::Code;
use remuda_cni::install::{Directories, STATIC_PROGRAM};
use remuda_cni::message::{MESSAGE_MAX_BYTES, SOCKET};
use remuda_cni::store::Store;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Mutex, watch};
use tokio::time::sleep;

use self::attachments::Attachments;
use crate::admin;
use crate::attached::{self, boot_id};
use crate::handles::Agent;
use crate::options::{AgentOptions, CniOptions};
use crate::runner::{Next, Outcome, Step, blocking};
use crate::source::Assignments;

const ACCEPT_RETRY: Duration = Duration::from_millis(100);
pub(crate) const INSTALL_PROBLEM: &str = "CNI plugin";

/// The plugin's server before the agent runs.
pub(crate) struct Cni {
    store: Store,
    listener: UnixListener,
    published: watch::Sender<Vec<Attached>>,
    source: Assignments,
    combined: Assignments,
}

/// If the plugin is on, adds the stored attachments to `assignments`, so that the first policy already covers them.
/// The caller must run the future, which keeps them current.
pub(crate) fn open(
    options: &AgentOptions,
    assignments: &mut Assignments,
) -> anyhow::Result<Option<(Cni, BoxFuture<'static, ()>)>> {
    if options.cni.is_none() {
        return Ok(None);
    }
    let store = boot_id().and_then(|id| Store::open(&options.data_dir, &id)).context("read the attached containers")?;
    let listener = admin::listen_at(&options.data_dir.join(SOCKET)).context("open the CNI socket")?;
    let all = store.attachments().iter().map(|one| attached::model(&one.container, one.ip, options.is_kubernetes()));
    let (published, current) = watch::channel(all.collect());
    let (combined, task) = overlay::follow(assignments.clone(), current);
    let source = std::mem::replace(assignments, combined.clone());
    Ok(Some((Cni { store, listener, published, source, combined }, task.boxed())))
}

impl Cni {
    /// Returns the server, and the step that repairs attachments.
    pub(crate) fn into_tasks(self, agent: &Agent) -> (BoxFuture<'static, ()>, Repair) {
        let Cni { store, listener, published, source, combined } = self;
        let attachments =
            Arc::new(Attachments { agent: agent.clone(), store: Mutex::new(store), published, source, combined });
        (serve(listener, attachments.clone()).boxed(), Repair { attachments, is_started: false })
    }
}

/// The step that repairs attachments. Its first run admits the stored ones to the DNS server instead.
pub(crate) struct Repair {
    attachments: Arc<Attachments>,
    is_started: bool,
}

impl Step for Repair {
    async fn run(&mut self) -> Outcome {
        let attachments = &self.attachments;
        if std::mem::replace(&mut self.is_started, true) {
            // It fails only while there is no assignment or dataplane, which the reconcile loop reports.
            let _ = attachments.repair().await;
        } else {
            attachments.allow_queries(&*attachments.store.lock().await).await;
            // The reconcile loop may have published the DNS records already.
            attachments.published.send_modify(|_| ());
        }
        Ok(Next::Wait)
    }
}

async fn serve(listener: UnixListener, attachments: Arc<Attachments>) {
    loop {
        match listener.accept().await {
            // A request runs to its end even if the plugin is killed.
            Ok((stream, _)) => drop(tokio::spawn(respond(stream, attachments.clone()))),
            Err(error) => {
                tracing::warn!("cannot accept a connection on the CNI socket: {error}");
                sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

async fn respond(stream: UnixStream, attachments: Arc<Attachments>) -> io::Result<()> {
    let (read, mut write) = stream.into_split();
    let mut line = String::new();
    BufReader::new(read.take(MESSAGE_MAX_BYTES)).read_line(&mut line).await?;
    let response = match serde_json::from_str(&line) {
        Ok(request) => attachments.handle(request).await,
        Err(error) => Err(Code::Undecodable.error(format!("the agent cannot parse the plugin's request: {error}"))),
    };
    write.write_all(format!("{}\n", serde_json::to_string(&response)?).as_bytes()).await
}

/// The step that installs the plugin.
pub(crate) struct Installer(pub(crate) Agent);

impl Step for Installer {
    async fn run(&mut self) -> Outcome {
        // A kubelet reports its node as ready when the configuration appears, so that waits for the dataplane.
        if self.0.shown.borrow().observed.kernel.host.is_none() {
            return Ok(Next::Wait);
        }
        let options = self.0.options.clone();
        blocking(move || install_files(&options)).await.map(|()| Next::Done)
    }
}

fn install_files(options: &AgentOptions) -> Result<(), String> {
    let Some(directories) = options.cni.as_ref().map(directories) else { return Ok(()) };
    // In a pod, this binary uses the image's C library, which the node may not have.
    let beside = std::env::current_exe().ok().map(|own| own.with_file_name(STATIC_PROGRAM));
    let program = beside.as_deref().filter(|path| options.is_kubernetes() && path.is_file());
    directories
        .install(program.unwrap_or(Path::new("/proc/self/exe")), &options.data_dir, options.is_kubernetes())
        .map_err(|error| {
            format!("cannot install it in {} and {}: {error}", directories.bin.display(), directories.conf.display())
        })?;
    match directories.overriding_configuration().filter(|_| options.is_kubernetes()) {
        Some(other) => Err(format!("new pods use {}, which sorts first: remove that file", other.display())),
        None => Ok(()),
    }
}

fn directories(options: &CniOptions) -> Directories<'_> {
    Directories { bin: &options.bin_dir, conf: &options.conf_dir }
}

/// Removes the plugin after the host has left.
pub(crate) fn uninstall(options: &AgentOptions) -> io::Result<()> {
    options.cni.as_ref().map_or(Ok(()), |cni| directories(cni).uninstall().map(drop))
}
