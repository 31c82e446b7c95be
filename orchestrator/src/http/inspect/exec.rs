//! A command in a container, over a WebSocket: binary messages, the first byte names the stream.

use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::Path;
use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::response::Response;
use http::StatusCode;
use remuda_api::link::{ExecOrder, Frame, FrameKind, OrderKind, Resize};
use remuda_docker_api::{ExecCall, ExecPipes};
use remuda_ingress::owners::Claims;

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::lease::{self, Lease};
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;
use crate::http::workloads::containers::ask;
use crate::orders::Session;

const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const EXIT: u8 = 3;
const RESIZE: u8 = 4;
const ERROR: u8 = 5;
const STDIN_END: u8 = 6;
/// Keyboard input and pipes are cut into messages far smaller than this.
const MESSAGE_MAX_BYTES: usize = 1 << 20;

/// Run a command in a container
///
/// Opens a WebSocket. The first byte of each binary message is its type: 0 stdin, 1 stdout, 2 stderr, 3 exit code (32
/// bits, big-endian), 4 resize (rows and columns, 16 bits each), 5 error, 6 end of stdin.
#[utoipa::path(get, path = "/v1/containers/{name}/exec", tag = "containers", operation_id = "exec_in_container",
    params(("name" = String, Path,), ("argv" = Vec<String>, Query,), ("rows" = Option<u16>, Query,),
        ("columns" = Option<u16>, Query,)),
    responses((status = 101, description = "WebSocket"), (status = 404, body = remuda_api::resource::Problem)))]
pub async fn open(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Extension(lease): Extension<Lease>,
    Path(name): Path<String>,
    query: Query,
    call: Option<Extension<ExecCall>>,
    upgrade: Result<WebSocketUpgrade, axum::extract::ws::rejection::WebSocketUpgradeRejection>,
) -> Result<Response, Refusal> {
    if let Some(Extension(call)) = call {
        return open_for_docker(&fleet, &caller, lease, &name, call).await;
    }
    let query = query.only(&["argv", "rows", "columns"])?;
    audit_program(query.required("argv")?);
    let argv = query.all("argv").map(str::to_owned).collect();
    let (rows, columns) = (query.number::<u16>("rows")?.into(), query.number::<u16>("columns")?.into());
    let upgrade = upgrade.map_err(|why| Refusal::new(StatusCode::UPGRADE_REQUIRED, why.body_text()))?;
    authorize(&fleet, &caller, &name)?;
    let order = |container| OrderKind::Exec(ExecOrder { container, argv, rows, columns });
    let session = ask(&fleet, &name, order).await?;
    Ok(upgrade.max_message_size(MESSAGE_MAX_BYTES).on_upgrade(|socket| pump(socket, session, lease)))
}

/// Arguments can contain secrets, and so can a first word that is not the name of a program.
fn audit_program(program: &str) {
    if program.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c)) {
        remuda_access::trail::set_detail(program);
    }
}

fn authorize(fleet: &Fleet, caller: &Caller, name: &str) -> Result<(), Refusal> {
    let state = fleet.state();
    let Some(container) = state.container_named(name) else { return Ok(()) };
    let routes = || {
        let table = fleet.memory.routes.table(&state);
        Claims::new(table.clone(), &state.ingress.settings).references(&table, &container.stack)
    };
    Ok(remuda_access::exec::require(caller, &state, container, &routes, &format!("running a command in {name}"))?)
}

/// The Docker API passes the command and a pair of channels with its request.
async fn open_for_docker(
    fleet: &Fleet,
    caller: &Caller,
    lease: Lease,
    name: &str,
    ExecCall { mut order, pipes }: ExecCall,
) -> Result<Response, Refusal> {
    order.exec.argv.iter().take(1).for_each(|program| audit_program(program));
    authorize(fleet, caller, name)?;
    let Some(pipes) = pipes else {
        remuda_access::trail::skip();
        return Ok(Response::default());
    };
    let order = |container| {
        order.exec.container = container;
        // An older agent knows only the first kind.
        if order.settings == Default::default() { OrderKind::Exec(order.exec) } else { OrderKind::ExecWith(order) }
    };
    tokio::spawn(pump_pipes(pipes, ask(fleet, name, order).await?, lease));
    Ok(Response::default())
}

/// Like [`pump`]. The directions are independent, because a command may not read until its output has been read.
async fn pump_pipes(ExecPipes { input, output }: ExecPipes, mut session: Session, lease: Lease) {
    let to_host = session.to_host.clone();
    let copy_input = async move {
        let mut input = input.lock().await;
        while let Some(kind) = input.recv().await {
            // The output reports a lost connection.
            drop(to_host.send(Ok(Frame { order_id: String::new(), kind: Some(kind) })).await);
        }
        std::future::pending().await
    };
    let copy_output = async {
        loop {
            match session.next().await.unwrap_or_else(lost) {
                last @ (FrameKind::Exit(_) | FrameKind::Error(_)) => return last,
                frame => drop(output.send(frame).await),
            }
        }
    };
    let last = tokio::select! {
        last = copy_output => last,
        () = lease.ended() => FrameKind::Error(lease::ENDED.into()),
        () = output.closed() => return,
        () = copy_input => return,
    };
    drop(session);
    drop(output.send(last).await);
}

fn lost() -> FrameKind {
    FrameKind::Error("the connection to the container's host was lost".into())
}

/// Copies both ways until the command or the user ends it, or the user's rights end.
pub(super) async fn pump(mut socket: WebSocket, session: Session, lease: Lease) {
    tokio::select! {
        () = copy(&mut socket, session) => return,
        () = lease.ended() => {}
    }
    if let Some(message) = to_user(FrameKind::Error(lease::ENDED.into())) {
        // The session is already closed, and the client may not be reading.
        let _ = tokio::time::timeout(std::time::Duration::from_secs(1), socket.send(Message::Binary(message))).await;
    }
}

async fn copy(socket: &mut WebSocket, mut session: Session) {
    loop {
        tokio::select! {
            frame = session.next() => {
                let is_last = matches!(frame, None | Some(FrameKind::Exit(_) | FrameKind::Error(_)));
                let Some(message) = to_user(frame.unwrap_or_else(lost)) else { continue };
                if socket.send(Message::Binary(message)).await.is_err() {
                    return;
                }
                if is_last {
                    // The close frame tells the user's side that nothing is missing.
                    let _ = socket.send(Message::Close(None)).await;
                    return;
                }
            }
            message = socket.recv() => {
                let kind = match message {
                    Some(Ok(Message::Binary(bytes))) => to_host(&bytes),
                    Some(Ok(Message::Text(_) | Message::Ping(_) | Message::Pong(_))) => None,
                    Some(Ok(Message::Close(_)) | Err(_)) | None => return,
                };
                if let Some(kind) = kind && !session.send(kind).await {
                    return;
                }
            }
        }
    }
}

fn to_user(frame: FrameKind) -> Option<Bytes> {
    let message = |stream: u8, data: &[u8]| Some([&[stream], data].concat().into());
    match frame {
        FrameKind::Stdout(data) => message(STDOUT, &data),
        FrameKind::Stderr(data) => message(STDERR, &data),
        FrameKind::Exit(code) => message(EXIT, &code.to_be_bytes()),
        FrameKind::Error(why) => message(ERROR, why.as_bytes()),
        FrameKind::Stdin(_) | FrameKind::StdinEnd(_) | FrameKind::Resize(_) => None,
    }
}

fn to_host(message: &[u8]) -> Option<FrameKind> {
    match message {
        [STDIN, data @ ..] => Some(FrameKind::Stdin(data.to_vec())),
        [STDIN_END] => Some(FrameKind::StdinEnd(true)),
        [RESIZE, r0, r1, c0, c1] => {
            let number = |high: u8, low: u8| u32::from(u16::from_be_bytes([high, low]));
            Some(FrameKind::Resize(Resize { rows: number(*r0, *r1), columns: number(*c0, *c1) }))
        }
        _ => None,
    }
}
