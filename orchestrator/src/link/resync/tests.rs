//! The merge after a restore, from the copies that hosts receive to the assignments that they get afterwards.

mod guards;
mod revocations;
mod tables;
mod world;

use std::collections::BTreeSet;

use remuda_decide::persist::Loaded;
use remuda_decide::report::{self, Standing};
use remuda_decide::restore::{self, review};
use remuda_decide::state::Loss;
use remuda_decide::{reconcile, revisions};
use serde_json::{Value, json};

use world::World;

fn service(version: &str, replicas: u32) -> Value {
    json!({"command": ["serve", version], "mode": {"kind": "replicated", "replicas": replicas}})
}

fn web(stack: &str, version: &str, replicas: u32, port: u16) -> Value {
    let mut web = service(version, replicas);
    web["ports"] = json!([{"target": 80, "published": port}]);
    json!({"name": stack, "services": {"web": web}})
}

/// Two replicas with a volume each, and a secret.
fn database(stack: &str, version: &str) -> Value {
    let mut db = service(version, 2);
    db["image"] = json!("localhost/db");
    db["engine"] = json!({"mounts": [{"kind": "volume", "source": "data", "target": "/data"}]});
    db["secrets"] = json!([{"source": "password", "target": "/run/secrets/password"}]);
    let secrets = json!({"password": {"content": "aHVudGVyMg=="}});
    json!({"name": stack, "services": {"db": db}, "volumes": {"data": {"per_container": true}}, "secrets": secrets})
}

/// A backup of hosts 1 to 3, after which everything changes. Host 3 is removed and host 4 joins.
fn busy_hour() -> (World, Loaded) {
    let mut world = World::new(3);
    world.deploy(web("shop", "v1", 3, 8080));
    world.deploy(web("old", "v1", 1, 8081));
    world.deploy(web("again", "v1", 1, 8082));
    world.deploy(database("store", "v1"));
    let backup = world.backup();
    world.join(4);
    world.down("old");
    world.down("again");
    world.deploy(web("again", "v2", 2, 8082));
    world.deploy(web("new", "v1", 2, 8081));
    world.deploy(web("shop", "v2", 5, 8080));
    world.deploy(database("store", "v2"));
    world.deploy(database("crm", "v1"));
    world.remove_host(3);
    (world, backup)
}

fn listed(world: &World, is_extra: bool) -> Vec<String> {
    let containers = restore::view(&world.state).containers;
    containers.into_iter().filter(|one| one.is_extra == is_extra).map(|one| one.name).collect()
}

#[test]
fn no_assignment_changes_in_whichever_order_the_hosts_return() {
    for order in [[1, 2, 4], [4, 2, 1], [2, 4, 1]] {
        let (mut world, backup) = busy_hour();
        let (before, volumes) = (world.running(), world.state.volumes.clone());
        assert!(volumes.len() == 4 && before.values().any(|host| !host.blobs.is_empty() && !host.rings.is_empty()));
        world.restore(&backup);
        for id in order {
            assert!(world.state.restore.is_waiting, "before host {id}");
            world.reconnect(&[id]);
            // The server may be killed after any host.
            world.start(world.backup());
        }
        world.assert_undisturbed(&before);
        assert_eq!(world.state.volumes, volumes);
        let view = restore::view(&world.state);
        assert_eq!((view.stopped_services, view.hosts), (vec!["old/web".to_owned()], Vec::new()));
    }
}

#[test]
fn deploying_the_same_files_again_changes_nothing() {
    let (mut world, backup) = busy_hour();
    let before = world.running();
    world.restore(&backup);
    world.reconnect(&[1, 2, 4]);
    for stack in [web("shop", "v2", 5, 8080), web("new", "v1", 2, 8081), database("store", "v2"), database("crm", "v1")]
    {
        assert_eq!(world.deploy(stack), [""; 0]);
    }
    world.assert_undisturbed(&before);
    let shop = world.state.service("shop", "web").unwrap().clone();
    let earlier = revisions::wanted(&shop, None).unwrap();
    world.try_change(|state, now_ms| reconcile::go_back(state, &shop, earlier, "admin", "test", now_ms)).unwrap();
    world.settle();
    let containers = world.running().into_values().flat_map(|host| host.containers).filter(|one| one.stack == "shop");
    assert_eq!(containers.map(|one| one.command[1].clone()).collect::<Vec<_>>(), ["v1"; 5], "the backup's spec");
}

#[test]
fn a_host_that_stays_away_is_described_by_the_others_and_merged_when_it_returns() {
    let (mut world, backup) = busy_hour();
    let before = world.running();
    world.restore(&backup);
    world.now_ms += 3_600_000;
    world.change(|_, _| ());
    assert!(world.state.restore.is_waiting, "without any host the wait does not end");
    world.reconnect(&[1, 2]);
    assert!(world.state.restore.is_waiting);
    world.now_ms += 10_000;
    world.change(|_, _| ());
    world.assert_undisturbed(&before);
    assert_eq!(restore::view(&world.state).hosts.iter().map(|host| &host.name).collect::<Vec<_>>(), ["h4"]);
    world.reconnect(&[4]);
    world.assert_undisturbed(&before);
    assert_eq!(restore::view(&world.state).missing_secrets, [""; 0]);
}

#[test]
fn a_large_fleet_resumes_without_two_of_its_hosts() {
    let mut world = World::new(12);
    let backup = world.backup();
    (0..12).for_each(|number| drop(world.deploy(web(&format!("s{number}"), "v1", 1, 8000 + number))));
    let before = world.running();
    assert!(before.keys().all(|id| world.hosts[id].copies.len() < world.state.services.len() * 2 + 12));
    world.restore(&backup);
    world.reconnect(&[1, 2, 3, 4, 5]);
    world.now_ms += 10_000;
    world.change(|_, _| ());
    assert!(world.state.restore.is_waiting, "less than half are back");
    world.reconnect(&[6, 7, 8, 9, 10]);
    world.now_ms += 10_000;
    world.change(|_, _| ());
    world.assert_undisturbed(&before);
}

#[test]
fn a_host_that_was_cut_off_does_not_bring_back_containers_that_were_rescheduled() {
    for order in [[3, 1, 2], [1, 2, 3]] {
        let mut world = World::new(3);
        let backup = world.backup();
        world.deploy(web("shop", "v1", 6, 8080));
        world.cut_off.push(3);
        let dead = Standing { state: remuda_api::resource::HostState::Dead, loss: Loss::Lost, reason: "silent".into() };
        world.change(|state, now_ms| report::host_state(state, 3, dead, now_ms));
        world.settle();
        let before = world.running();
        assert_eq!(before.values().map(|host| host.containers.len()).collect::<Vec<_>>(), [3, 3, 2]);
        world.restore(&backup);
        world.cut_off.clear();
        world.reconnect(&order);
        world.settle();
        let after = world.running();
        assert_eq!([&after[&1].containers, &after[&2].containers], [&before[&1].containers, &before[&2].containers]);
        assert_eq!(after[&3].containers, []);
    }
}

#[test]
fn an_update_that_was_in_progress_continues() {
    let mut world = World::new(3);
    world.deploy(web("shop", "v1", 6, 8080));
    let backup = world.backup();
    world.deploy(web("shop", "v2", 6, 8080));
    world.cut_off = vec![1, 2, 3];
    world.deploy(web("shop", "v3", 6, 8080));
    world.cut_off.clear();
    (0..4).for_each(|_| world.round());
    let versions = |world: &World| -> Vec<String> {
        world
            .hosts
            .values()
            .flat_map(|host| &host.containers)
            .filter(|c| !c.stop)
            .map(|c| c.command[1].clone())
            .collect()
    };
    let before = versions(&world);
    assert_eq!(before.iter().collect::<BTreeSet<_>>().len(), 2, "{before:?}");
    world.restore(&backup);
    world.reconnect(&[1, 2, 3]);
    world.round();
    assert_eq!(versions(&world), before);
    world.settle();
    assert_eq!(versions(&world), ["v3"; 6]);
}

#[test]
fn the_same_backup_can_be_restored_twice() {
    let (mut world, backup) = busy_hour();
    world.restore(&backup);
    world.reconnect(&[1, 2, 4]);
    world.deploy(web("later", "v1", 3, 8090));
    let (mut before, generation) = (world.running(), world.state.revision);
    world.restore(&backup);
    assert!(world.state.revision > generation);
    world.reconnect(&[4, 1, 2]);
    world.round();
    // The stopped service is an ordinary one of the second backup's hosts.
    let stopped = world.state.service("old", "web").unwrap().id;
    for host in before.values_mut() {
        host.services.push(world.hosts[&1].services.iter().find(|service| service.id == stopped).unwrap().clone());
        host.sort();
    }
    world.assert_undisturbed(&before);
}

#[test]
fn a_store_that_was_put_back_by_hand_is_merged_once_it_is_accepted() {
    let (mut world, backup) = busy_hour();
    let before = world.running();
    world.start(backup);
    let opened = restore::roster(&world.state);
    let accept =
        |world: &mut World| world.try_change(|state, now_ms| restore::accept(state, &opened, &opened.hosts, now_ms));
    assert!(accept(&mut world).unwrap_err().contains("nothing to accept"));
    let generation = world.hosts[&1].generation;
    world.change(|state, now_ms| {
        report::rolled_back(state, 1, generation, now_ms);
        restore::detect(state, &opened);
    });
    accept(&mut world).unwrap();
    world.reconnect(&[1, 2, 4]);
    world.assert_undisturbed(&before);
    assert!(world.hosts[&1].generation > generation);
}

#[test]
fn extra_containers_can_be_kept_or_removed() {
    let mut world = World::new(3);
    world.deploy(web("shop", "v1", 2, 8080));
    world.deploy(web("same", "v1", 1, 8082));
    let backup = world.backup();
    world.deploy(web("shop", "v2", 4, 8080));
    world.deploy(web("new", "v1", 1, 8081));
    world.restore(&backup);
    world.reconnect(&[1, 2, 3]);
    world.settle();
    assert_eq!(listed(&world, true), ["new-web-1", "shop-web-3", "shop-web-4"]);
    assert_eq!(listed(&world, false), ["shop-web-1", "shop-web-2"]);
    let mut remove = |name: &str| world.try_change(|state, now_ms| review::remove(state, Some(&[name.into()]), now_ms));
    assert!(remove("shop-web-1").unwrap_err().contains("remuda rollout undo shop/web"));
    assert!(remove("same-web-1").unwrap_err().contains("not listed"));
    world.try_change(|state, now_ms| review::keep(state, Some(&["shop-web-4".into()]), now_ms)).unwrap();
    world.try_change(|state, now_ms| review::remove(state, None, now_ms)).unwrap();
    world.settle();
    let names: Vec<_> = world.state.containers.values().map(|one| world.state.public_name(one)).collect();
    assert_eq!(names, ["same-web-1", "shop-web-1", "shop-web-2", "shop-web-4"]);
    assert!(world.state.service("new", "web").is_none());
    world.try_change(|state, now_ms| review::keep(state, None, now_ms)).unwrap();
    assert_eq!(restore::view(&world.state).containers, []);
}

#[test]
fn a_catalog_upgrade_after_the_backup_keeps_its_version_and_answers() {
    let install = |world: &mut World, version: &str| {
        world.deploy(web("shop", version, 3, 8080));
        world.change(|state, _| {
            let stack = std::sync::Arc::make_mut(state.stacks.get_mut("shop").unwrap());
            stack.origins.push(remuda_decide::state::CatalogOrigin { version: version.into(), ..Default::default() });
            stack.generation = state.revision;
        });
        world.settle();
    };
    let mut world = World::new(3);
    install(&mut world, "v1");
    let backup = world.backup();
    install(&mut world, "v2");
    let origins = world.state.stacks["shop"].origins.clone();
    world.restore(&backup);
    world.reconnect(&[1, 2, 3]);
    assert_eq!((origins.len(), &world.state.stacks["shop"].origins), (2, &origins));
}
