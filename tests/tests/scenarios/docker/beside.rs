//! Sidekicks from images: in their primary's network namespace, and with its data.

use remuda_tests::shared::Shared;

const UNIT: &str = "services:
  web: {image: 'example/web:1'}
  proxy:
    image: example/proxy:1
    network_mode: service:web
";

#[test]
fn a_sidekick_shares_localhost_with_its_primary_and_follows_it_into_a_new_one() {
    let Some(fleet) = Shared::with_docker(1).unwrap() else { return };
    for (image, port) in [("example/web:1", 8080), ("example/web:2", 8080), ("example/proxy:1", 9090)] {
        fleet.lab.load_image(image, port).unwrap();
    }
    let namespace = |container: &str| std::fs::read_link(fleet.netns(container).unwrap()).unwrap();
    let check = || {
        let all = fleet.containers().unwrap();
        let name = |service: &str| {
            let found = all.iter().find(|c| c["service"] == service && c["state"] == "running");
            found.and_then(|c| c["name"].as_str()).unwrap_or_else(|| panic!("no {service}: {all:#?}")).to_owned()
        };
        let (web, proxy) = (namespace(&name("web")), namespace(&name("proxy")));
        assert_eq!(web, proxy);
        web
    };
    fleet.deploy("app", UNIT).unwrap();
    let first = check();
    fleet.deploy("app", &UNIT.replace("web:1", "web:2")).unwrap();
    assert_ne!(check(), first, "another container, another namespace");
}

const WITH_DATA: &str = "version: '2'
services:
  db: {image: 'example/db:1', scale: 2, labels: {io.rancher.sidekicks: data}, volumes_from: [data]}
  data:
    image: example/db:1
    command: [--exit, '0']
    volumes: [/var/lib/db]
    labels: {io.rancher.container.start_once: 'true'}
";

#[test]
fn each_replica_has_the_volume_of_its_own_data_container_also_after_an_update() {
    let Some(fleet) = Shared::with_docker(1).unwrap() else { return };
    ["example/db:1", "example/db:2"].iter().for_each(|image| fleet.lab.load_image(image, 8080).unwrap());
    let files = || -> Vec<String> {
        let running =
            fleet.containers().unwrap().into_iter().filter(|c| c["service"] == "db" && c["state"] == "running");
        running.map(|container| format!("/proc/{}/root/var/lib/db/rows", container["pid"])).collect()
    };
    fleet.deploy("app", WITH_DATA).unwrap();
    let first = files();
    first.iter().zip(["a", "b"]).for_each(|(file, rows)| std::fs::write(file, rows).unwrap());
    fleet.deploy("app", &WITH_DATA.replacen("db:1", "db:2", 1)).unwrap();
    let later = files().into_iter().filter(|file| !first.contains(file));
    let mut rows: Vec<String> = later.map(|file| std::fs::read_to_string(file).unwrap()).collect();
    rows.sort();
    assert_eq!(rows, ["a", "b"]);
    let volumes = fleet.list(&["volume", "ls"]).unwrap();
    assert_eq!(
        volumes.iter().map(|volume| &volume["name"]).collect::<Vec<_>>(),
        ["app_data-var-lib-db_db_1", "app_data-var-lib-db_db_2"]
    );
}
