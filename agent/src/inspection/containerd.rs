//! Finds the directory of the containerd image store.
//!
//! Docker reports only containerd's socket, so the directory comes from containerd's introspection service.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic_prost::ProstCodec;

use crate::runtime::Engine;
use crate::runtime::docker::ImageStore;

/// The measurements of the other disks wait for the query, and are due every five seconds.
const QUERY_LIMIT: Duration = Duration::from_secs(2);
const LIST_PLUGINS: &str = "/containerd.services.introspection.v1.Introspection/Plugins";
const SNAPSHOTTER: &str = "io.containerd.snapshotter.v1";
const CONTENT_STORE: &str = "io.containerd.content.v1";

#[derive(Clone, PartialEq, prost::Message)]
struct PluginsResponse {
    #[prost(message, repeated, tag = "1")]
    plugins: Vec<Plugin>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Plugin {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(string, tag = "2")]
    id: String,
    #[prost(map = "string, string", tag = "5")]
    exports: HashMap<String, String>,
}

/// Follows the directory, which changes if containerd is restarted with another configuration.
#[derive(Default)]
pub(super) struct StoreDirectory {
    /// As containerd reported it, and with its symbolic links resolved.
    last: Option<(PathBuf, PathBuf)>,
}

impl StoreDirectory {
    /// The directory in the engine's mount namespace. None if the engine's own directory contains the images.
    ///
    /// While containerd does not respond, which a full disk can cause, the last result stays valid.
    pub(super) async fn find(&mut self, engine: &Engine) -> Result<Option<PathBuf>> {
        let Some(store) = engine.image_store() else { return Ok(None) };
        let refreshed = tokio::time::timeout(QUERY_LIMIT, self.refresh(engine, &store)).await;
        match refreshed.context("no response").flatten() {
            Err(error) if self.last.is_none() => {
                Err(error.context(format!("containerd at {}", store.socket.display())))
            }
            _ => Ok(self.last()),
        }
    }

    pub(super) fn last(&self) -> Option<PathBuf> {
        self.last.as_ref().map(|(_, resolved)| resolved.clone())
    }

    async fn refresh(&mut self, engine: &Engine, store: &ImageStore) -> Result<()> {
        let socket = store.socket.clone();
        let stream = match engine.in_namespace(move || UnixStream::connect(socket)).await {
            Err(error) if store.is_socket_assumed && error.kind() == ErrorKind::NotFound => return Ok(()),
            connected => connected?,
        };
        let reported = directory(&plugins(stream).await?, &store.snapshotter).context("it reports no directory")?;
        if self.last.as_ref().is_none_or(|(last, _)| *last != reported) {
            let path = reported.clone();
            self.last = Some((reported, engine.in_namespace(move || path.canonicalize()).await?));
        }
        Ok(())
    }
}

async fn plugins(stream: UnixStream) -> Result<Vec<Plugin>> {
    stream.set_nonblocking(true)?;
    let mut stream = Some(TokioIo::new(tokio::net::UnixStream::from_std(stream)?));
    let connector = tower::service_fn(move |_: http::Uri| {
        std::future::ready(stream.take().ok_or_else(|| std::io::Error::from(ErrorKind::NotConnected)))
    });
    let mut client = Grpc::new(Endpoint::from_static("http://containerd").connect_with_connector(connector).await?);
    client.ready().await?;
    let (method, codec) = (PathAndQuery::from_static(LIST_PLUGINS), ProstCodec::<(), PluginsResponse>::default());
    Ok(client.unary(tonic::Request::new(()), method, codec).await?.into_inner().plugins)
}

/// The directory of the layers. A snapshotter that runs as a separate program may report none, which leaves the downloads.
fn directory(plugins: &[Plugin], snapshotter: &str) -> Option<PathBuf> {
    let root = |kind: &str, id: &str| {
        let plugin = plugins.iter().find(|plugin| plugin.kind == kind && plugin.id == id)?;
        plugin.exports.get("root").filter(|root| !root.is_empty())
    };
    root(SNAPSHOTTER, snapshotter).or_else(|| root(CONTENT_STORE, "content")).map(PathBuf::from)
}
