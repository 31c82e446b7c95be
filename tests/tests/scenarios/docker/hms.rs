//! E2 to E5: a stack of Rancher's, unedited, and its upgrades.

use super::{LIMIT, corpus, ours_everywhere, pages, shared};
use remuda_lab::wait_for;
use remuda_tests::figure;
use remuda_tests::stack::{Fleet, text};
use std::time::Instant;

#[test]
fn e2_the_hms_stack_runs_as_it_is_written_and_answers_on_every_host() {
    let Some(fleet) = shared(&[("rawmind/hms", 8080)]) else { return };
    let begin = Instant::now();
    fleet.remuda_in(&corpus("hms"), &["up", "-d", "-s", "HMS"]).unwrap();
    figure::seconds("up -d of the HMS stack", begin.elapsed());
    wait_for("web and lb are healthy", LIMIT, || {
        let services = fleet.list(&["services"])?;
        let is_well = |name: &str| services.iter().any(|s| s["name"] == name && s["healthy"] == 1);
        if is_well("web") && is_well("lb") { Ok(Some(())) } else { anyhow::bail!("{services:?}") }
    })
    .unwrap();
    figure::seconds("up -d until web and lb are healthy", begin.elapsed());
    for page in pages(&fleet, 8080) {
        assert!(page.contains("name    ") && page.contains("GET / HTTP"), "not the stand-in's page: {page}");
        let client = &fleet.lab.state.client.ip;
        assert!(page.contains(&format!("client  {client}:")), "the client's own address was not seen: {page}");
    }
    figure::seconds("up -d until HTTP 200 on port 8080 of every host", begin.elapsed());
    assert_eq!(ours_everywhere(&fleet).len(), 1, "web, and nothing for the balancer");
    fleet.remuda(&["down", "HMS"]).unwrap();
    assert_eq!(ours_everywhere(&fleet), Vec::<String>::new());
}

/// Image, state and id of every container of `web`, as the engines say it.
fn webs(fleet: &Fleet) -> Vec<[String; 3]> {
    let all = fleet.lab.host_names().into_iter().flat_map(|host| fleet.lab.engine(host).unwrap().containers().unwrap());
    let all = all.map(|container| ["Image", "State", "Id"].map(|field| text(&container, field).to_owned()));
    let mut webs: Vec<_> = all.filter(|[image, ..]| image.contains("rawmind/hms")).collect();
    webs.sort();
    webs
}

#[test]
#[ignore = "needs --full"]
fn e3_e4_e5_an_upgrade_keeps_the_old_container_until_it_is_taken_back_or_confirmed() {
    let Some(fleet) = shared(&[("rawmind/hms:1", 8080), ("rawmind/hms:2", 8080)]) else { return };
    let given = |name: &str| std::fs::read_to_string(corpus("hms").join(name)).unwrap();
    fleet.file("rancher-compose.yml", &given("rancher-compose.yml")).unwrap();
    let up = |tag: u32, words: &[&str]| {
        let edited = given("docker-compose.yml").replace("rawmind/hms", &format!("rawmind/hms:{tag}"));
        fleet.file("docker-compose.yml", &edited).unwrap();
        fleet.remuda_in(&fleet.lab.dir(), &[&["up", "-d", "-s", "HMS"], words].concat())
    };
    let until = |state: &str, expected: &[&str]| {
        let waited = wait_for(&format!("web is {state} with {expected:?}"), LIMIT, || {
            let web = fleet.list(&["services"])?.into_iter().find(|service| service["name"] == "web").unwrap();
            let all = webs(&fleet);
            let said: Vec<String> =
                all.iter().map(|[image, state, _]| format!("{} {state}", &image[image.len() - 1..])).collect();
            let is_so = web["state"] == state && web["healthy"] == 1 && said == expected;
            if is_so { Ok(Some(all)) } else { anyhow::bail!("{web} {said:?}") }
        });
        waited.unwrap()
    };
    up(1, &[]).unwrap();
    let first = until("active", &["1 running"]);
    let who = || pages(&fleet, 8080)[0].lines().nth(1).unwrap().to_owned();
    let old = who();

    up(2, &["-u"]).unwrap();
    until("upgraded", &["1 exited", "2 running"]);
    assert_ne!(who(), old);
    let refused = up(3, &["-u"]).unwrap_err().to_string();
    assert!(refused.contains("up -c") && refused.contains("up -r"), "{refused}");

    let begin = Instant::now();
    up(2, &["-r"]).unwrap();
    wait_for("the old one serves", LIMIT, || Ok((who() == old).then_some(()))).unwrap();
    figure::seconds("up -r until the old version serves", begin.elapsed());
    assert_eq!(until("active", &["1 running"]), first, "the very container");

    up(1, &["--force-upgrade", "--pull", "--batch-size", "2"]).unwrap();
    until("upgraded", &["1 exited", "1 running"]);
    let begin = Instant::now();
    up(1, &["-c"]).unwrap();
    assert_ne!(until("active", &["1 running"]), first);
    figure::seconds("up -c until the old container is gone", begin.elapsed());
    assert!(up(1, &["-r"]).is_err());
}
