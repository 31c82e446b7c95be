//! Docker's exec instances. The command runs through the REST route of `remuda exec`, with its checks and audit entry.

mod connection;
mod table;

use std::sync::Arc;

use axum::body::Body;
use http::{Method, Response};
use hyper::upgrade::OnUpgrade;
use remuda_api::link::{ExecOrder, ExecSettings, ExecWithOrder, FrameKind, Resize};
use remuda_decide::state::State;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Mutex, mpsc};

use self::connection::Running;
pub use self::table::{ExecTable, Execs};
use self::table::{Instance, Stage};
use crate::backend::{Backend, Call};
use crate::error::{Error, Result};
use crate::request::Target;
use crate::view::task::Task;
use crate::view::{View, task_container};

/// It bounds the memory of the table.
const CONFIG_MAX_BYTES: usize = 128 << 10;
/// Messages on their way in each direction. A slow side makes the other wait.
const MESSAGES_MAX: usize = 16;
/// Rows and columns of a terminal until the client resizes it.
const DEFAULT_SIZE: [u16; 2] = [24, 80];

/// An extension of a request to the REST API's exec route. It takes the place of the query and the WebSocket.
#[derive(Clone)]
pub struct ExecCall {
    pub order: ExecWithOrder,
    /// None only checks that the caller may run the command.
    pub pipes: Option<ExecPipes>,
}

#[derive(Clone)]
pub struct ExecPipes {
    pub input: Arc<Mutex<mpsc::Receiver<FrameKind>>>,
    /// The last message is `Exit` or `Error`.
    pub output: mpsc::Sender<FrameKind>,
}

/// The body of a create or start request.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Config {
    cmd: Vec<String>,
    env: Vec<String>,
    user: String,
    working_dir: String,
    privileged: bool,
    #[serde(rename = "TTY")]
    tty: bool,
    console_size: [u16; 2],
    attach_stdin: bool,
    attach_stdout: bool,
    attach_stderr: bool,
    detach: bool,
}

fn config(docker: &Value) -> Result<Config> {
    if docker.to_string().len() > CONFIG_MAX_BYTES {
        return Err(Error::invalid("the command and its variables are longer than 128 KiB"));
    }
    Config::deserialize(docker).map_err(|why| Error::invalid(format!("invalid exec configuration: {why}")))
}

fn set_size(instance: &mut Instance, [rows, columns]: [u16; 2]) {
    if instance.has_tty && rows != 0 && columns != 0 {
        (instance.order.exec.rows, instance.order.exec.columns) = (rows.into(), columns.into());
    }
}

/// The exec route of a running container.
fn call(state: &State, task: Option<&Task>, exec: ExecCall) -> Result<Call> {
    let container = task.filter(|task| task.status(state) == "running").and_then(Task::current_record);
    let container = container.ok_or_else(|| Error::conflict("the container is not running"))?;
    Ok(Call::new(Method::GET, format!("/v1/containers/{}/exec", state.public_name(container))).with(exec))
}

pub(crate) async fn create(backend: &dyn Backend, execs: &Execs, wanted: &str, docker: &Value) -> Result<Value> {
    let (config, state) = (config(docker)?, backend.state());
    let task = task_container::find(View::of(&state, backend), wanted)?;
    if config.cmd.is_empty() {
        return Err(Error::invalid("Cmd is empty: specify the command to run"));
    }
    if config.privileged {
        return Err(Error::invalid("Privileged is not supported: a command has the privileges of its container"));
    }
    let key = task.current_record().map(|container| container.name.clone()).unwrap_or_default();
    let mut instance = Instance {
        container_id: task.container_id(),
        order: ExecWithOrder {
            exec: ExecOrder { container: key, argv: config.cmd, rows: 0, columns: 0 },
            settings: ExecSettings { environment: config.env, working_dir: config.working_dir, user: config.user },
        },
        task_id: task.id.clone(),
        has_tty: config.tty,
        has_stdin: config.attach_stdin,
        has_stdout: config.attach_stdout,
        has_stderr: config.attach_stderr,
        stage: Stage::Created,
    };
    set_size(&mut instance, DEFAULT_SIZE);
    set_size(&mut instance, config.console_size);
    call(&state, Some(&task), ExecCall { order: instance.order.clone(), pipes: None })?.open(backend).await?;
    Ok(json!({"Id": execs.insert(instance, backend.now_ms())?}))
}

/// `upgrade` is set if the client asks to take over the connection.
pub(crate) async fn start(
    backend: Arc<dyn Backend>,
    execs: Execs,
    id: &str,
    docker: &Value,
    upgrade: Option<OnUpgrade>,
) -> Result<Response<Body>> {
    let config = config(docker)?;
    let ((input, inputs), (outputs, output)) = (mpsc::channel(MESSAGES_MAX), mpsc::channel(MESSAGES_MAX));
    let instance = execs.with(id, backend.now_ms(), |instance| match instance.stage {
        Stage::Created if instance.has_stdin && !config.detach && upgrade.is_none() => {
            Err(Error::invalid("stdin needs HTTP/1.1 with the headers `Connection: Upgrade` and `Upgrade: tcp`"))
        }
        Stage::Created => {
            set_size(instance, config.console_size);
            instance.stage = Stage::Running(input.clone());
            Ok(instance.clone())
        }
        _ => Err(Error::conflict(format!("exec instance {id} has already been started"))),
    })??;
    let pipes = Some(ExecPipes { input: Arc::new(Mutex::new(inputs)), output: outputs.clone() });
    let state = backend.state();
    let task = task_container::follow(&state, &instance.order.exec.container, &instance.task_id);
    let call = call(&state, task.as_ref(), ExecCall { order: instance.order.clone(), pipes });
    // From here on, dropping it marks the instance as finished.
    let running = Running::new(backend.clone(), execs, id, instance, output);
    match call?.open(&*backend).await {
        // The CLI does not show the body of a response that refuses the upgrade.
        Err(error) if upgrade.is_some() && error.status.is_server_error() => {
            drop(outputs.send(FrameKind::Error(error.message)).await);
        }
        outcome => drop(outcome?),
    }
    Ok(running.respond(input, upgrade, config.detach).await)
}

pub(crate) async fn resize(backend: &dyn Backend, execs: &Execs, id: &str, target: &Target<'_>) -> Result<()> {
    let side = |key| {
        let cells = target.text(key).and_then(|text| text.parse::<u16>().ok());
        cells.ok_or_else(|| Error::invalid("h and w must be numbers from 0 to 65535"))
    };
    let (rows, columns) = (side("h")?, side("w")?);
    let stage = execs.with(id, backend.now_ms(), |instance| {
        set_size(instance, [rows, columns]);
        instance.stage.clone()
    })?;
    if let Stage::Running(input) = stage {
        // A command that has just ended needs no size.
        drop(input.send(FrameKind::Resize(Resize { rows: rows.into(), columns: columns.into() })).await);
    }
    Ok(())
}

pub(crate) fn inspect(backend: &dyn Backend, execs: &Execs, id: &str) -> Result<Value> {
    execs.with(id, backend.now_ms(), |instance| {
        let argv = &instance.order.exec.argv;
        json!({
            "ID": id,
            "ContainerID": instance.container_id,
            "Running": matches!(instance.stage, Stage::Running(_)),
            "ExitCode": if let Stage::Finished(code) = instance.stage { Some(code) } else { None },
            "ProcessConfig": {
                "tty": instance.has_tty,
                "entrypoint": argv.first(),
                "arguments": argv.get(1..),
                "privileged": false,
                "user": Some(&instance.order.settings.user).filter(|user| !user.is_empty()),
            },
            "OpenStdin": instance.has_stdin,
            "OpenStdout": instance.has_stdout,
            "OpenStderr": instance.has_stderr,
            "CanRemove": false,
            "DetachKeys": "",
            "Pid": 0,
        })
    })
}
