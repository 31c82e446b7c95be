//! The routes that are answered from a state snapshot.

use http::{Method, Response, StatusCode, Uri};
use remuda_decide::state::State;

use crate::error::{Error, Reply, Result, reply, with_headers};
use crate::request::Target;
use crate::view::node::Managers;
use crate::view::{View, blob, network, node, service, system, task};

/// Answers a request for a caller without a key. `uri` is Docker's own, such as `/v1.44/services`.
///
/// It rejects every change, and returns no environment variables, arguments, logs, secrets or configs.
pub fn read_only(state: &State, method: &Method, uri: &Uri) -> Response<Vec<u8>> {
    let forbidden = |why: &str| Error { status: StatusCode::FORBIDDEN, message: format!("this Docker socket {why}") };
    let answer = || {
        if method != Method::GET && method != Method::HEAD {
            return Err(forbidden("is read-only"));
        }
        let target = Target::new(uri.path(), uri)?;
        match target.segments[..] {
            ["secrets" | "configs", ..] | ["services" | "tasks", _, "logs"] => {
                Err(forbidden("is read-only, and does not serve secrets, configs or logs"))
            }
            ["containers" | "exec" | "events" | "volumes", ..] => Err(Error {
                status: StatusCode::NOT_IMPLEMENTED,
                message: format!("/{} is not supported by this read-only Docker socket", target.segments[0]),
            }),
            _ => read(View::redacted(state), &Managers::new(), &target),
        }
    };
    answer().unwrap_or_else(Error::into_reply)
}

pub(crate) fn read(view: View, managers: &Managers, target: &Target) -> Result<Reply> {
    let state = view.state;
    let body = match target.segments[..] {
        ["_ping"] => return Ok(with_headers(StatusCode::OK, "text/plain; charset=utf-8", b"OK".to_vec())),
        ["version"] => system::version(),
        ["info"] => system::info(view),
        ["swarm"] => system::swarm(state),
        ["services"] => service::list(view, target)?,
        ["services", name] => service::show(view, name, target)?,
        ["tasks"] => task::list(view, target)?,
        ["tasks", name] => task::task(view, &task::find(view, name)?),
        ["nodes"] => node::list(state, managers, target)?,
        ["nodes", name] => node::node(state, managers, node::find(state, name)?),
        ["networks"] => network::list(view, target)?,
        ["networks", name] => network::show(view, name)?,
        [kind @ ("secrets" | "configs")] => blob::list(view, blob::kind_of(kind), target)?,
        [kind @ ("secrets" | "configs"), name] => blob::show(view, blob::kind_of(kind), name)?,
        _ => return Err(target.unsupported(&Method::GET)),
    };
    Ok(reply(StatusCode::OK, &body))
}
