//! The routes for a caller with a key.

use std::sync::Arc;

use axum::body::Body;
use http::{HeaderMap, Method, Request, Response, StatusCode, header};
use serde_json::{Value, json};

use crate::backend::{Backend, Call};
use crate::change::lookup::{self, Lookup};
use crate::change::{node, registry, service, shared};
use crate::error::{Error, Reply, Result, reply};
use crate::exec::{self, Execs};
use crate::read::read;
use crate::request::Target;
use crate::view::node::Managers;
use crate::view::{View, blob, task_container};
use crate::{body, events, logs, stats, volumes, wait};

/// Answers one request. `path` is Docker's own, such as `/v1.44/services`, and the query is that of the request.
pub async fn serve(backend: Arc<dyn Backend>, path: &str, mut request: Request<Vec<u8>>) -> Response<Body> {
    let upgrade = request.headers().contains_key(header::UPGRADE).then(|| hyper::upgrade::on(&mut request));
    let execs = || request.extensions().get::<Execs>().ok_or_else(|| Error::internal("the server has no exec table"));
    let answer = async {
        let target = Target::new(path, request.uri())?;
        let reply = match (request.method().as_str(), &target.segments[..]) {
            ("GET", [kind @ ("services" | "tasks" | "containers"), name, "logs"]) => {
                return logs::open(backend, kind, name, &target).await;
            }
            ("GET", ["events"]) => return events::open(backend, &target).await,
            ("GET", ["containers", name, "stats"]) => return stats::open(backend, name, &target).await,
            ("POST", ["containers", name, "wait"]) => return wait::open(backend, name, &target).await,
            ("POST", ["containers", name, "exec"]) => {
                let created = exec::create(&*backend, execs()?, name, &body::parse(request.body())?).await?;
                reply(StatusCode::CREATED, &created)
            }
            ("POST", ["exec", id, "start"]) => {
                return exec::start(backend, execs()?.clone(), id, &body::parse(request.body())?, upgrade).await;
            }
            ("POST", ["exec", id, "resize"]) => {
                exec::resize(&*backend, execs()?, id, &target).await?;
                reply(StatusCode::OK, &Value::Null)
            }
            ("GET", ["exec", id, "json"]) => reply(StatusCode::OK, &exec::inspect(&*backend, execs()?, id)?),
            ("GET" | "HEAD", _) => get(&*backend, &target).await?,
            ("POST", _) => post(&*backend, &target, request.headers(), request.body()).await?,
            ("DELETE", _) => delete(&*backend, &target).await?,
            _ => return Err(target.unsupported(request.method())),
        };
        Ok(reply.map(Body::from))
    };
    answer.await.unwrap_or_else(|error: Error| error.into_reply().map(Body::from))
}

async fn get(backend: &dyn Backend, target: &Target<'_>) -> Result<Reply> {
    let (state, mut managers) = (backend.state(), Managers::new());
    let (view, found) = (View::of(&state, backend), |body: Value| reply(StatusCode::OK, &body));
    match target.segments[..] {
        ["containers", "json"] => return task_container::list(view, target, backend.now_ms()).map(found),
        ["containers", name, "json"] => {
            return Ok(found(task_container::inspect(view, &task_container::find(view, name)?)));
        }
        ["volumes"] => return volumes::list(backend, target).await.map(found),
        ["volumes", name] => return volumes::show(backend, name).await.map(found),
        ["distribution", _, .., "json"] => return Ok(found(lookup::distribution())),
        ["configs", name] => {
            let stored = blob::find(&state, blob::kind_of("configs"), name)?;
            let path = format!("/v1/configs/{}@{}", stored.name, stored.version);
            let content = Call::new(Method::GET, path).send(backend).await?["content"].take();
            let mut config = blob::blob(stored);
            config["Spec"]["Data"] = content;
            return Ok(reply(StatusCode::OK, &config));
        }
        ["nodes", ..] if state.fleet.servers.len() > 1 => {
            let hosts = Call::new(Method::GET, "/v1/hosts".to_owned()).send(backend).await?;
            let status =
                |host: &Value| Some((host["name"].as_str()?.to_owned(), host["manager_status"].as_str()?.to_owned()));
            managers.extend(hosts.as_array().into_iter().flatten().filter_map(status));
        }
        _ => {}
    }
    read(view, &managers, target)
}

async fn post(backend: &dyn Backend, target: &Target<'_>, headers: &HeaderMap, body: &[u8]) -> Result<Reply> {
    let parsed = || body::parse(body);
    let (status, body) = match target.segments[..] {
        ["services", "create"] => {
            let mut docker = body::parse_service(body)?;
            let lookup = Lookup::take(headers, &mut docker);
            let unstored = registry::store(backend, headers, &docker).await?;
            let (id, mut warnings) = service::create(backend, docker, lookup).await?;
            warnings.extend(unstored);
            (StatusCode::CREATED, json!({"ID": id, "Warnings": warnings}))
        }
        ["services", name, "update"] => {
            let mut docker = body::parse_service(body)?;
            let lookup = Lookup::take(headers, &mut docker);
            let unstored = registry::store(backend, headers, &docker).await?;
            let mut warnings = service::update(backend, name, target, docker, lookup).await?;
            warnings.extend(unstored);
            (StatusCode::OK, json!({"Warnings": warnings}))
        }
        ["nodes", name, "update"] => {
            node::update(backend, name, target, &parsed()?).await?;
            (StatusCode::OK, Value::Null)
        }
        ["networks", "create"] => (StatusCode::CREATED, shared::create_network(backend, &parsed()?).await?),
        [kind @ ("secrets" | "configs"), "create"] => {
            (StatusCode::CREATED, shared::create_blob(backend, blob::kind_of(kind), &parsed()?).await?)
        }
        [kind @ ("secrets" | "configs"), name, "update"] => {
            shared::update_blob(backend, blob::kind_of(kind), name, target, &parsed()?).await?;
            (StatusCode::OK, Value::Null)
        }
        _ => return Err(target.unsupported(&Method::POST)),
    };
    Ok(reply(status, &body))
}

async fn delete(backend: &dyn Backend, target: &Target<'_>) -> Result<Reply> {
    let status = match target.segments[..] {
        ["services", name] => service::remove(backend, name).await.map(|()| StatusCode::OK)?,
        ["nodes", name] => node::remove(backend, name, target).await.map(|()| StatusCode::OK)?,
        ["networks", name] => shared::remove_network(backend, name).await.map(|()| StatusCode::NO_CONTENT)?,
        [kind @ ("secrets" | "configs"), name] => {
            shared::remove_blob(backend, blob::kind_of(kind), name).await.map(|()| StatusCode::NO_CONTENT)?
        }
        // Terraform removes the containers of a removed service, and expects that they are gone.
        ["containers", name] => {
            task_container::find(View::of(&backend.state(), backend), name)?;
            return Err(target.unsupported(&Method::DELETE));
        }
        _ => return Err(target.unsupported(&Method::DELETE)),
    };
    Ok(reply(status, &Value::Null))
}
