//! `remuda docker-api`: a Unix socket that relays the Docker Engine API to the server, with the caller's key.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue, UPGRADE};
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use nix::sys::stat::{Mode, umask};
use serde_json::{Value, json};
use tokio::net::{UnixListener, UnixStream};
use tokio::signal::unix::{SignalKind, signal};

use crate::client::{Client, Refusal, problem_of};
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};

pub const EXAMPLES: &str = "Examples:
  remuda docker-api --listen unix:///tmp/remuda.sock &
  export DOCKER_HOST=unix:///tmp/remuda.sock
  docker stack deploy -c docker-compose.yml shop
  docker service scale shop_web=3
  docker exec -it shop-web-1 sh

The socket has mode 0600, and every request uses your key and its permissions. It serves Docker's commands for stacks,
services, nodes, networks, secrets and configs, and ps, logs, exec, stats, wait, events and volume ls for all hosts.
Press Ctrl-C to stop.";

/// The server's own limit.
const BODY_MAX_BYTES: usize = 4 << 20;
/// Further clients wait. It stays below the usual limit of 1,024 descriptors.
const CONNECTIONS_MAX: usize = 256;
/// The pause after a failed `accept`, which usually means that no descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Docker's Python SDK loses output that it reads together with the headers of an upgrade.
const UPGRADE_PAUSE: Duration = Duration::from_millis(100);
const REQUEST_HEADERS: [&str; 3] = ["content-type", "user-agent", "x-registry-auth"];
const RESPONSE_HEADERS: [&str; 5] = ["content-type", "api-version", "ostype", "docker-experimental", "swarm"];
const UPGRADE_HEADERS: [&str; 2] = ["connection", "upgrade"];

type Body = UnsyncBoxBody<Bytes, reqwest::Error>;

#[derive(clap::Args)]
pub struct Args {
    /// Socket to create
    #[arg(long, value_name = "unix://PATH", value_parser = socket_path)]
    listen: PathBuf,
}

fn socket_path(text: &str) -> Result<PathBuf, String> {
    let expected = "expected unix://PATH, such as unix:///tmp/remuda.sock; TCP would share your key with other users";
    text.strip_prefix("unix://").filter(|path| !path.is_empty()).map(PathBuf::from).ok_or_else(|| expected.to_owned())
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    client.look_up::<Value>(&["docker", "version"]).await.map_err(|refusal| match refusal {
        Refusal::NotFound(_) => Failure::new("the server has no Docker API").advice("upgrade the server"),
        other => other.into_failure(),
    })?;
    let mut terminate = signal(SignalKind::terminate()).cannot("handle SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).cannot("handle SIGINT")?;
    let path = std::path::absolute(&args.listen).cannot("determine the socket's path")?;
    let listener = bind(&path).await?;
    errln!("serving the Docker API; to use it, run: export DOCKER_HOST=unix://{}", path.display());
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if open.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, _)) => open.push(serve(stream, client)),
                Err(why) => {
                    errln!("warning: cannot accept a connection: {why}");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(()) = open.next() => {}
            _ = terminate.recv() => break,
            _ = interrupt.recv() => break,
        }
    }
    match std::fs::remove_file(&path) {
        Err(why) if why.kind() != ErrorKind::NotFound => Err(why).cannot(format!("remove {}", path.display())),
        _ => Ok(ExitCode::SUCCESS),
    }
}

/// Replaces only a socket that a killed process left behind.
async fn bind(path: &Path) -> Result<UnixListener, Failure> {
    let doing = format!("listen on {}", path.display());
    if let Ok(existing) = std::fs::symlink_metadata(path) {
        let is_socket = existing.file_type().is_socket();
        if !is_socket || !UnixStream::connect(path).await.is_err_and(|why| why.kind() == ErrorKind::ConnectionRefused) {
            let why = if is_socket { "another process is using it" } else { "it exists and is not a socket" };
            return Err(Failure::new(format!("cannot {doing}: {why}")).advice("choose another path"));
        }
        std::fs::remove_file(path).cannot(&doing)?;
    }
    // With `chmod` after `bind`, another user could connect in between.
    let previous = umask(Mode::from_bits_truncate(0o177));
    let listener = UnixListener::bind(path);
    umask(previous);
    listener.cannot(doing)
}

async fn serve(stream: UnixStream, client: &Client) {
    let service = hyper::service::service_fn(move |request| async move {
        Ok::<_, Infallible>(relay(request, client).await.unwrap_or_else(|(status, why)| error(status, &why)))
    });
    // A client that stops following logs just closes its connection.
    drop(
        hyper::server::conn::http1::Builder::new()
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades()
            .await,
    );
}

async fn relay(mut request: Request<Incoming>, client: &Client) -> Result<Response<Body>, (StatusCode, String)> {
    let upgrade = hyper::upgrade::on(&mut request);
    let (parts, body) = request.into_parts();
    let body = Limited::new(body, BODY_MAX_BYTES).collect().await.map_err(|why| {
        (StatusCode::BAD_REQUEST, format!("cannot read the request, whose size is limited to 4 MiB: {why}"))
    })?;
    let (target, mut headers) = ((parts.uri.path(), parts.uri.query()), copied(&parts.headers, &REQUEST_HEADERS));
    if parts.headers.contains_key(UPGRADE) {
        headers.extend(copied(&parts.headers, &UPGRADE_HEADERS));
    }
    let sent = client.relay_docker(parts.method.clone(), target, headers, body.to_bytes()).await;
    let answer = sent.map_err(|failure| (StatusCode::BAD_GATEWAY, failure.to_string()))?;
    let (status, mut headers) = (answer.status(), copied(answer.headers(), &RESPONSE_HEADERS));
    let body = if status == StatusCode::SWITCHING_PROTOCOLS {
        headers.extend(copied(answer.headers(), &UPGRADE_HEADERS));
        tokio::spawn(join(upgrade, answer));
        whole(Bytes::new())
    } else if status.is_success() && (parts.method == Method::GET || answer.content_length().is_none()) {
        StreamBody::new(answer.bytes_stream().map_ok(Frame::data)).boxed_unsync()
    } else {
        let lost = |why| (StatusCode::BAD_GATEWAY, format!("cannot read the server's response: {why}"));
        let bytes = answer.bytes().await.map_err(lost)?;
        // The server rejected the request before it reached the Docker API, for example because of the key.
        if !headers.contains_key("api-version") {
            return Err((status, problem_of(status, &bytes).detail));
        }
        show_warnings(&bytes);
        whole(bytes)
    };
    let mut response = Response::new(body);
    (*response.status_mut(), *response.headers_mut()) = (status, headers);
    Ok(response)
}

/// Copies an upgraded connection in both directions. Each one ends separately, because the output follows the input's end.
async fn join(client: OnUpgrade, server: reqwest::Response) {
    let (Ok(client), Ok(mut server)) = tokio::join!(client, server.upgrade()) else { return };
    tokio::time::sleep(UPGRADE_PAUSE).await;
    // An error means that one side has gone away.
    drop(tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut server).await);
}

/// `docker stack deploy` and `docker network create` do not print the warnings about what they create.
fn show_warnings(body: &[u8]) {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let warnings = body["Warnings"].as_array().into_iter().flatten().chain([&body["Warning"]]);
    for warning in warnings.filter_map(Value::as_str).filter(|warning| !warning.is_empty()) {
        errln!("warning: {warning}");
    }
}

fn copied(headers: &HeaderMap, names: &[&str]) -> HeaderMap {
    let kept = headers.iter().filter(|(name, _)| names.contains(&name.as_str()));
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn whole(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

fn error(status: StatusCode, message: &str) -> Response<Body> {
    let mut response = Response::new(whole(json!({"message": message}).to_string().into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
