//! Containers behind a proxy that polls the read-only Docker socket.

use remuda_api::spec::DockerSocket;

use crate::reconcile::tests::*;

#[test]
fn a_leaving_container_runs_until_traefik_has_polled() {
    let mut state = fleet();
    add_host(&mut state, 1);
    let web = |replicas: u32| ServiceSpec {
        service_labels: BTreeMap::from([("traefik.enable".to_owned(), "true".to_owned())]),
        ..service(replicas, 0, None)
    };
    let proxy = ServiceSpec { docker_socket: Some(DockerSocket::ReadOnly), ..service(1, 0, None) };
    declare_service(&mut state, "proxy", proxy);
    declare_service(&mut state, "web", web(2));
    settle(&mut state);
    declare_service(&mut state, "web", web(1));
    settle(&mut state);
    reconcile(&mut state, 19_999);
    assert!(matches!(state.containers["s-web-2"].stage, Stage::Draining { .. }));
    assert_eq!(crate::replicas::leave::next_deadline_ms(&state), Some(20_000));
    reconcile(&mut state, 20_000);
    assert_eq!(state.containers["s-web-2"].stage, Stage::Stopping);
}
