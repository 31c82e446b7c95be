//! The services that become public when `exposed_by_default` is turned on.

use remuda_api::ingress::IngressSettings;
use remuda_decide::network::targets::enables_traefik;
use remuda_decide::state::{Service, State};

/// The services whose Traefik labels are read with `settings`, and not with the stored ones.
fn newly_exposed<'a>(state: &'a State, settings: &IngressSettings) -> Vec<&'a Service> {
    let is_new = |service: &&Service| {
        enables_traefik(&service.spec, settings.exposed_by_default)
            && !enables_traefik(&service.spec, state.ingress.settings.exposed_by_default)
    };
    state.services.values().map(|service| &**service).filter(|service| !service.removing).filter(is_new).collect()
}

fn list(services: &[&Service]) -> Option<String> {
    let paths: Vec<String> = services.iter().map(|service| service.path()).collect();
    (!paths.is_empty()).then(|| paths.join(", "))
}

/// Names the services that replacing the stored settings exposes.
pub fn warning(state: &State, settings: &IngressSettings) -> Option<String> {
    let names = list(&newly_exposed(state, settings))?;
    Some(format!("these services have no `traefik.enable`, and are exposed by default: {names}"))
}

/// A deployment is checked against the owners of host names only for the labels that are read at that time. Labels that a
/// limited key has deployed unchecked could therefore take the names of other stacks.
pub(crate) fn error(state: &State, settings: &IngressSettings) -> Option<String> {
    let mut unchecked = newly_exposed(state, settings);
    unchecked.retain(|service| service.confined_to.is_some());
    Some(format!(
        "a limited key has deployed {} without `traefik.enable`, so its right to those routes was never checked: deploy \
         with that label set to true or false, or pass `--exposed-by-default=false`",
        list(&unchecked)?
    ))
}
