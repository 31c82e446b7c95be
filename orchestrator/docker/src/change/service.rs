//! Creates, updates, rolls back and removes services.

use http::{HeaderValue, Method, StatusCode};
use remuda_api::apply::StackApply;
use remuda_api::image::ResolveImage;
use remuda_api::spec::{NetworkSpec, ServiceMode, ServiceSpec, StackSpec};
use remuda_decide::blobs;
use remuda_decide::stack::partial::{drop_unused, related};
use remuda_decide::state::{Service, State};
use serde_json::{Value, json};

use super::lookup::Lookup;
use crate::backend::{Backend, Call};
use crate::error::{Error, Result};
use crate::names;
use crate::request::Target;
use crate::sent::Sent;
use crate::translate::{self, Translated};
use crate::view::View;
use crate::view::spec::{DEFAULT_NETWORK, force_update};

/// How often a change is tried while other services of its stack change. One of the clients wins each round.
const ATTEMPTS_MAX: usize = 64;

fn is_raced<T>(outcome: &Result<T>) -> bool {
    outcome.as_ref().is_err_and(|error| error.status == StatusCode::PRECONDITION_FAILED)
}

fn too_busy() -> Error {
    Error::conflict("update out of sequence: other clients keep changing the stack, so try again")
}

fn rest_path(service: &Service) -> String {
    format!("/v1/services/{}", service.path())
}

fn tag(service: &Service) -> Option<HeaderValue> {
    HeaderValue::from_str(&format!("\"{}\"", service.generation)).ok()
}

/// Returns the new service's ID, and warnings.
pub(crate) async fn create(backend: &dyn Backend, docker: Value, lookup: Lookup) -> Result<(String, Vec<String>)> {
    let (stack, name) = translate::place_of(&docker, backend.now_ms())?;
    let full_name = names::full_name(&stack, &name);
    for _ in 0..ATTEMPTS_MAX {
        let state = backend.state();
        if state.services.values().any(|other| !other.removing && names::service_name(other) == full_name) {
            return Err(Error::conflict(format!("service {full_name} already exists")));
        }
        let translated = translate::new_service(&state, &stack, &name, docker.clone())?;
        let outcome = apply(backend, &state, (&stack, &name), translated, docker.clone(), lookup).await;
        if !is_raced(&outcome) {
            let (warnings, _) = outcome?;
            let id = backend.state().service(&stack, &name).map(|service| names::service_id(service));
            return Ok((id.ok_or_else(|| Error::not_found("service", &full_name))?, warnings));
        }
    }
    Err(too_busy())
}

/// Returns warnings.
pub(crate) async fn update(
    backend: &dyn Backend,
    wanted: &str,
    target: &Target<'_>,
    docker: Value,
    lookup: Lookup,
) -> Result<Vec<String>> {
    let version = target.version()?;
    for _ in 0..ATTEMPTS_MAX {
        let state = backend.state();
        let view = View::of(&state, backend);
        let service = view.service(wanted)?;
        if service.generation != version {
            return Err(Error::out_of_sequence("service", &names::service_name(service)));
        }
        let outcome = match target.text("rollback") {
            None | Some("none") => change(backend, view, service, docker.clone(), lookup).await,
            Some("previous") => roll_back(backend, service).await,
            Some(other) => Err(Error::invalid(format!("rollback must be `previous`, not {other:?}"))),
        };
        if !is_raced(&outcome) {
            return outcome;
        }
    }
    Err(too_busy())
}

async fn roll_back(backend: &dyn Backend, service: &Service) -> Result<Vec<String>> {
    let call = Call::new(Method::POST, format!("{}/rollout", rest_path(service))).body(&json!({"action": "undo"}));
    Ok(warnings_of(&call.if_match(tag(service)).send(backend).await?))
}

async fn change(
    backend: &dyn Backend,
    view: View<'_>,
    service: &Service,
    docker: Value,
    lookup: Lookup,
) -> Result<Vec<String>> {
    let full_name = names::service_name(service);
    if docker["Name"].as_str().is_some_and(|name| !name.is_empty() && name != full_name) {
        return Err(Error::invalid("renaming services is not supported"));
    }
    if !service.spec.has_containers() {
        let why = "is a load balancer or an external service, which Docker cannot describe: change it with `remuda up`";
        return Err(Error::invalid(format!("service {full_name} {why}")));
    }
    let mut translated = translate::updated_service(view, service, docker.clone())?;
    translated.resolves_image |= lookup == Lookup::Requested;
    if let Some(replicas) = scale_only(view.state, service, &translated) {
        // Unlike a deployment, this needs no host access, and cannot touch the image.
        let body = json!({"services": {service.path(): replicas}});
        let call = Call::new(Method::POST, "/v1/scale".to_owned()).body(&body).if_match(tag(service));
        call.with(Sent::service(&service.stack, &service.name, docker)).send(backend).await?;
        return Ok(translated.warnings);
    }
    translated.warnings.extend(ignored_replicas(service, &translated.spec));
    let is_forced = force_update(&translated.spec) != force_update(&service.spec);
    let (warnings, is_replaced) =
        apply(backend, view.state, (&service.stack, &service.name), translated, docker, lookup).await?;
    if is_forced && !is_replaced {
        // `force` of a deployment would also restart the services that this one depends on.
        Call::new(Method::POST, format!("{}/restart", rest_path(service))).send(backend).await?;
    }
    Ok(warnings)
}

/// The number of replicas, if nothing else differs.
fn scale_only(state: &State, service: &Service, translated: &Translated) -> Option<u32> {
    let ServiceMode::Replicated { replicas: Some(replicas) } = translated.spec.mode else { return None };
    let volumes = &state.stacks.get(&service.stack)?.volumes;
    let is_same = !service.is_global()
        && !translated.resolves_image
        && ServiceSpec { mode: service.spec.mode, ..translated.spec.clone() } == service.spec
        && translated.volumes.iter().all(|(key, volume)| volumes.get(key) == Some(volume));
    (is_same && (service.sidekick_of == 0 || replicas != service.scale)).then_some(replicas)
}

/// A warning if deploying `spec` does not apply its replica count.
///
/// Clients send a count with every update: the one in the stack file, or one that they read before the autoscaler's last
/// step. Applying it could remove replicas that the load needs.
fn ignored_replicas(service: &Service, spec: &ServiceSpec) -> Option<String> {
    let ServiceMode::Replicated { replicas: Some(replicas) } = spec.mode else { return None };
    let (name, scale) = (names::service_name(service), service.scale);
    let why = match () {
        () if replicas == scale => return None,
        () if service.sidekick_of != 0 => "is a sidekick: scale its primary instead".to_owned(),
        () if spec.autoscale.is_some() => format!(
            "scales automatically, so an update of other settings keeps its current count of {scale}: to change it, run \
             `docker service scale {name}={replicas}`"
        ),
        () => return None,
    };
    Some(format!("the replica count {replicas} is ignored, because {name} {why}"))
}

/// Deploys one service, unless its stack has changed since `state`. Returns warnings, and whether containers are replaced.
async fn apply(
    backend: &dyn Backend,
    state: &State,
    (stack, name): (&str, &str),
    translated: Translated,
    docker: Value,
    lookup: Lookup,
) -> Result<(Vec<String>, bool)> {
    let Translated { spec, networks, volumes, resolves_image, mut warnings } = translated;
    let stored = remuda_decide::view::stack_spec(state, stack).unwrap_or_default();
    let mut spec = StackSpec { name: stack.to_owned(), services: related(&stored, name, spec), ..stored };
    // Every stack has a default network without declaring it.
    let is_implied = |key: &str, network: &NetworkSpec| key == DEFAULT_NETWORK && *network == NetworkSpec::default();
    spec.networks.extend(networks.into_iter().filter(|(key, network)| !is_implied(key, network)));
    spec.volumes.extend(volumes);
    drop_unused(&mut spec);
    blobs::name_again(&mut spec);
    let check_index = Some(remuda_decide::view::stack_index(state, stack));
    let resolve_image = if lookup == Lookup::Declined { ResolveImage::Never } else { ResolveImage::Always };
    let body = StackApply { spec, check_index, resolve_image, publish_private_ports: true, ..StackApply::default() };
    // No service is called `.`, so then every service keeps its image.
    let path = format!("/v1/stacks/{stack}?resolve={}", if resolves_image { name } else { "." });
    let applied =
        Call::new(Method::PUT, path).body(&json!(body)).with(Sent::service(stack, name, docker)).send(backend).await?;
    warnings.extend(warnings_of(&applied));
    let mut changes = applied["services"].as_array().into_iter().flatten();
    Ok((warnings, changes.any(|change| change["service"] == name && change["replaces_containers"] == true)))
}

fn warnings_of(applied: &Value) -> Vec<String> {
    applied["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}

pub(crate) async fn remove(backend: &dyn Backend, wanted: &str) -> Result<()> {
    let state = backend.state();
    let path = rest_path(View::of(&state, backend).service(wanted)?);
    Call::new(Method::DELETE, path).send(backend).await.map(drop)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::body::Body;
    use futures::FutureExt;
    use futures::future::BoxFuture;
    use http::{Request, Response};

    use super::*;

    /// A server that accepts every request.
    struct Accepting(Arc<State>);

    impl Backend for Accepting {
        fn state(&self) -> Arc<State> {
            self.0.clone()
        }
        fn now_ms(&self) -> u64 {
            0
        }
        fn may_see(&self, _: &str) -> bool {
            true
        }
        fn call(&self, _: Request<Body>) -> BoxFuture<'static, Response<Body>> {
            futures::future::ready(Response::new(Body::from("{}"))).boxed()
        }
    }

    /// The warnings for setting the count and the user of a service. Each service has two replicas before.
    fn warnings(name: &str, replicas: u32, user: Option<&str>) -> Vec<String> {
        let auto = json!({"image": "nginx", "autoscale": {"min": 2, "max": 9, "cpu_percent": 70}});
        let fixed = json!({"image": "nginx", "mode": {"kind": "replicated", "replicas": 2}});
        let stack = json!({"name": "shop", "services": {"auto": auto, "fixed": fixed}});
        let stack: StackSpec = serde_json::from_value(stack).expect("a stack");
        let mut state = State { revision: 1, ..State::default() };
        Arc::make_mut(&mut state.fleet).vip_pools = vec!["10.43.0.0/16".parse().expect("a pool")];
        remuda_decide::declare::stack(&mut state, &stack, false).expect("room");
        let backend = Accepting(Arc::new(state));
        let view = View::of(&backend.0, &backend);
        let service = view.service(name).expect("a service");
        let mut docker = crate::view::spec::service_spec(view, service, &service.spec);
        docker["Mode"]["Replicated"]["Replicas"] = replicas.into();
        if let Some(user) = user {
            docker["TaskTemplate"]["ContainerSpec"]["User"] = user.into();
        }
        change(&backend, view, service, docker, Lookup::Unspecified).now_or_never().expect("no I/O").expect("accepted")
    }

    #[test]
    fn an_update_warns_if_autoscaling_overrides_its_replica_count() {
        let found = warnings("shop_auto", 5, Some("app"));
        assert!(matches!(&found[..], [only] if only.contains("`docker service scale shop_auto=5`")), "{found:?}");
        assert_eq!(warnings("shop_auto", 2, Some("app")), [""; 0]);
        assert_eq!(warnings("shop_auto", 5, None), [""; 0]);
        assert_eq!(warnings("shop_fixed", 5, Some("app")), [""; 0]);
    }
}
