//! Hosts that must not be admitted, and requests that must not be merged.

use remuda_api::link::ResyncRequest;
use remuda_decide::restore::{self, Rejection};
use remuda_decide::state::AwaitCause;

use super::world::World;
use super::{busy_hour, database, web};
use crate::link::resync::offer;
use crate::vault::Vault;

fn cause(world: &World, id: u32) -> Option<AwaitCause> {
    world.state.restore.awaited.get(&id).map(|awaited| awaited.cause)
}

#[test]
fn removed_hosts_do_not_get_back_in() {
    let mut world = World::new(3);
    world.remove_host(3);
    let backup = world.backup();
    let [brief, _] = [world.join(4), world.join(5)];
    world.remove_host(brief);
    world.restore(&backup);
    assert_eq!(world.send(3, &world.request(3)), Err(Rejection::NotMember), "removed before the backup");
    assert_eq!(world.send(3, &world.request(1)), Err(Rejection::NotMember), "with the copies of a member");
    world.reconnect(&[brief, 1, 2, 5]);
    assert_eq!(world.state.nodes.keys().copied().collect::<Vec<_>>(), [1, 2, 5]);
    assert_eq!(world.send(brief, &world.request(brief)), Err(Rejection::NotMember), "removed after the backup");
    let earlier = world.request(5);
    world.settle();
    world.remove_host(5);
    for request in [earlier, world.request(5)] {
        assert_eq!(world.send(5, &request), Err(Rejection::NotMember), "removed after the restore");
    }
}

#[test]
fn an_altered_request_is_not_merged_and_its_host_keeps_its_assignment() {
    let (mut world, backup) = busy_hour();
    world.restore(&backup);
    let alterations: [fn(&mut ResyncRequest); 6] = [
        |request| request.copies[1].data = [&request.copies[1].data[..], b"x"].concat().into(),
        |request| request.copies[0].key = "host/9".into(),
        |request| request.copies.retain(|copy| copy.key != "head"),
        |request| request.generation += 1,
        |request| request.node_ids.push(3),
        |request| _ = request.service_ids.pop(),
    ];
    let services = world.state.services.clone();
    for alter in alterations {
        let mut request = world.request(1);
        alter(&mut request);
        world.send(1, &request).unwrap();
        assert_eq!((cause(&world, 1), &world.state.services), (Some(AwaitCause::NoCopies), &services));
    }
    assert!(offer::authenticate(&Vault::of(&[8; 32]), 1, "key-1", &world.request(1)).is_none());
}

#[test]
fn altered_secrets_and_tables_are_dropped_and_a_deployment_supplies_the_secret_again() {
    let mut world = World::new(1);
    let backup = world.backup();
    world.deploy(database("crm", "v1"));
    world.deploy(web("shop", "v1", 2, 8080));
    let before = world.hosts[&1].clone();
    world.restore(&backup);
    let mut request = world.request(1);
    request.blobs[0].content = b"other".into();
    request.rings[0].members.pop();
    assert!(offer::authenticate(&world.vault, 1, "key-1", &request).unwrap().rings.is_empty());
    world.send(1, &request).unwrap();
    assert_eq!(restore::view(&world.state).missing_secrets, ["secret/crm_password"]);
    assert_eq!(world.deploy(database("crm", "v1")), [""; 0]);
    assert_eq!((&world.hosts[&1].containers, &world.hosts[&1].blobs), (&before.containers, &before.blobs));
}

#[test]
fn an_agent_without_copies_is_admitted_only_if_other_hosts_describe_it() {
    let (mut world, backup) = busy_hour();
    let before = world.running();
    world.restore(&backup);
    let bare = ResyncRequest { generation: world.hosts[&1].generation, ..ResyncRequest::default() };
    world.send(1, &bare).unwrap();
    assert_eq!(cause(&world, 1), Some(AwaitCause::NoCopies));
    assert!(restore::reason(&world.state, 1).unwrap().contains("stops the containers that the server does not know"));
    assert!(!restore::is_arrival_news(&world.state, 1, bare.generation));
    world.reconnect(&[2, 4]);
    assert!(restore::is_arrival_news(&world.state, 1, bare.generation));
    world.send(1, &bare).unwrap();
    assert_eq!(cause(&world, 1), None);
    world.settle();
    assert_eq!(world.hosts[&1].containers, before[&1].containers);
}

#[test]
fn a_late_host_whose_service_was_deployed_again_is_held_until_it_is_released() {
    let mut world = World::new(1);
    let backup = world.backup();
    world.deploy(web("shop", "v1", 1, 8080));
    let before = world.hosts[&1].clone();
    world.restore(&backup);
    let new = world.join(9);
    assert!(new > 100 && !before.nodes[0].blocks.contains(&world.state.nodes[&new].blocks[0].to_string()));
    world.change(restore::finish).unwrap();
    world.settle();
    world.deploy(web("shop", "v1", 1, 8080));
    let running = world.hosts[&new].containers.clone();
    world.reconnect(&[1]);
    world.settle();
    assert_eq!((cause(&world, 1), &world.hosts[&1]), (Some(AwaitCause::Conflict), &before));
    world.try_change(|state, now_ms| restore::release(state, "h1", now_ms)).unwrap();
    world.settle();
    assert_eq!((&world.hosts[&1].containers, &world.hosts[&new].containers), (&Vec::new(), &running));
}

#[test]
fn hosts_that_return_after_the_wait_was_ended_keep_their_containers() {
    let mut world = World::new(0);
    let backup = world.backup();
    let hosts = [world.join(1), world.join(2)];
    world.deploy(database("crm", "v1"));
    world.deploy(web("shop", "v1", 4, 8080));
    let before = world.running();
    world.restore(&backup);
    assert!(!world.state.restore.is_waiting);
    world.reconnect(&hosts);
    world.assert_undisturbed(&before);
}
