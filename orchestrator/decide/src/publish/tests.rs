//! What hosts are told of names.

use std::sync::Arc;

use remuda_api::spec::{ExternalSpec, Protocol};

use super::*;

fn link(name: &str, stack: &str, service: &str) -> Link {
    Link { name: name.into(), stack: stack.into(), service: service.into() }
}

fn held(spec: ServiceSpec) -> state::Service {
    state::Service { id: 7, stack: "shop".into(), name: "web".into(), spec, ..state::Service::default() }
}

#[test]
fn a_port_is_told_with_its_name_and_what_is_spoken_there() {
    let port = PortSpec {
        target: 8443,
        protocol: Protocol::Tcp,
        name: Some("secure".into()),
        app_protocol: Some("https".into()),
        ..PortSpec::default()
    };
    let told = service(&State::default(), &held(ServiceSpec { ports: vec![port], ..ServiceSpec::default() }));
    assert_eq!((told.ports[0].name.as_str(), told.ports[0].app_protocol.as_str()), ("secure", "https"));
}

#[test]
fn an_alias_and_a_sidekick_are_told_to_all_and_a_link_to_the_containers_that_have_it() {
    let services = vec![link("", "", "blue"), link("", "other", "green")];
    let alias =
        ServiceSpec { external: Some(ExternalSpec { services, ..ExternalSpec::default() }), ..ServiceSpec::default() };
    let told = service(&State::default(), &held(alias));
    // Hosts that do not know links find a service outside of the fleet with no address.
    assert_eq!(
        (told.kind.as_str(), &told.links[..]),
        ("external", &[link("", "shop", "blue"), link("", "other", "green")][..])
    );

    let spec = ServiceSpec {
        links: vec![link("mysql", "", "db"), link("prices", "billing", "api")],
        sidekicks: vec!["log".into()],
        ..ServiceSpec::default()
    };
    let mut state = State::default();
    assert_eq!(service(&state, &held(spec.clone())).links, [link("log", "shop", "log")]);
    let body = self::body(&state, &held(spec.clone()));
    assert_eq!(body, self::body(&state, &held(ServiceSpec::default())), "who changes links restarts no container");
    state.services.insert(7, Arc::new(held(spec)));
    let container = state::Container { service_id: 7, ..state::Container::default() };
    let told = self::told(&state, &container).expect("its service is there");
    assert_eq!(told.links, [link("mysql", "shop", "db"), link("prices", "billing", "api")]);
}

#[test]
fn connections_to_a_lost_host_are_reset_only_if_it_is_silent_and_another_container_serves() {
    use crate::reconcile::tests::{add_host, declare_service, first_host, fleet, lose, service, settle, step};

    for (host_count, host_state, is_kept) in
        [(1, HostState::Dead, true), (2, HostState::Dead, false), (2, HostState::ControlLost, true)]
    {
        let mut state = fleet();
        (1..=host_count).for_each(|number| add_host(&mut state, number));
        // The host port leaves no place for a replacement.
        declare_service(&mut state, "db", service(host_count, 0, Some(5432)));
        settle(&mut state);
        let lost = first_host(&state);
        lose(&mut state, lost);
        state.live.get_mut(&lost).unwrap().state = host_state;
        step(&mut state);
        let endpoint = Shared::of(&state).endpoints.into_iter().find(|endpoint| endpoint.node_id == lost).unwrap();
        assert_eq!((endpoint.serving, endpoint.draining), (false, is_kept), "{host_count} hosts, {host_state:?}");
    }
}
