//! Validates the image names of a service, its hooks and its image mounts.

use remuda_api::image::Reference;
use remuda_api::spec::ServiceSpec;

use super::{Faults, shown};
use crate::state::State;

pub(super) fn check(state: &State, stack: &str, name: &str, service: &ServiceSpec, faults: &mut Faults) {
    if !service.has_containers() {
        return;
    }
    // Earlier versions stored any name. Such a service can still be changed, scaled and rolled back.
    let is_stored = |image: &str| {
        state.service(stack, name).is_some_and(|stored| {
            let mut specs = stored.history.iter().map(|revision| &revision.spec).chain([&stored.spec]);
            specs.any(|spec| images(spec).iter().any(|(_, known)| *known == image))
        })
    };
    for (field, image) in images(service) {
        // Other checks report a NUL character.
        if !Reference::of(image).is_valid() && !image.contains('\0') && !is_stored(image) {
            let why = format!(
                "`{}` is not an image name: use [REGISTRY/]NAME[:TAG][@DIGEST] with a lower-case NAME, \
                 such as `nginx:1.27`",
                shown(image)
            );
            faults.add(format!("services.{}.{field}", shown(name)), why);
        }
    }
}

/// Each image name with its field.
fn images(service: &ServiceSpec) -> Vec<(String, &str)> {
    let hooks = service.engine.pre_start.iter().enumerate();
    let hooks = hooks.map(|(index, hook)| (format!("engine.pre_start[{index}].image"), hook.image.as_str()));
    let mounts = service.engine.mounts.iter().enumerate().filter(|(_, mount)| mount.kind == "image");
    let mounts = mounts.map(|(index, mount)| (format!("engine.mounts[{index}].source"), mount.source.as_str()));
    let others = hooks.chain(mounts).filter(|(_, image)| !image.is_empty());
    service.image.as_deref().map(|image| ("image".to_owned(), image)).into_iter().chain(others).collect()
}

#[cfg(test)]
mod tests {
    use remuda_api::spec::StackSpec;
    use serde_json::json;

    use super::*;

    fn spec(image: &str) -> ServiceSpec {
        let mounts = json!([{"kind": "bind", "source": "/a b", "target": "/a"},
            {"kind": "image", "source": image, "target": "/b", "read_only": true}]);
        let engine = json!({"pre_start": [{"command": ["true"]}, {"image": image}], "mounts": mounts});
        serde_json::from_value(json!({"image": image, "engine": engine})).unwrap()
    }

    fn fields(state: &State, name: &str, service: &ServiceSpec) -> Vec<String> {
        let mut faults = Faults::default();
        check(state, "s", name, service, &mut faults);
        faults.list.into_iter().map(|fault| fault.field).collect()
    }

    #[test]
    fn every_image_of_a_service_is_validated() {
        let state = State::default();
        assert_eq!(fields(&state, "web", &spec("registry.example:5000/team/app:RC-1")), [""; 0]);
        let expected = ["image", "engine.pre_start[1].image", "engine.mounts[1].source"];
        assert_eq!(fields(&state, "web", &spec("a b")), expected.map(|field| format!("services.web.{field}")));
    }

    #[test]
    fn a_stored_service_may_keep_its_invalid_name() {
        let mut state = State::default();
        std::sync::Arc::make_mut(&mut state.fleet).vip_pools = vec!["10.43.0.0/16".parse().unwrap()];
        let stored = ServiceSpec { image: Some("a b".into()), ..ServiceSpec::default() };
        let services = [("web".to_owned(), stored.clone())].into();
        let stack = StackSpec { name: "s".into(), services, ..StackSpec::default() };
        assert!(crate::declare::stack(&mut state, &stack, false).is_ok());
        assert_eq!(fields(&state, "web", &stored), [""; 0]);
        assert_eq!(fields(&state, "other", &stored), ["services.other.image"]);
        assert_eq!(fields(&state, "web", &ServiceSpec { image: Some("c d".into()), ..stored }), ["services.web.image"]);
    }
}
