//! The guide's BIRD configurations, with the lab's client as the router.

use std::process::{Child, Stdio};

use super::*;

const GUIDE: &str = include_str!("../../../../docs/guides/ingress/floating-addresses.md");
/// The lab has a static route to the guide's address.
const ADDRESS: &str = "203.0.113.20";

struct Bird(Child);

impl Bird {
    /// Runs the guide's configuration for `role` on a machine of the lab.
    fn start(site: &Site, machine: &str, role: &str, own_ip: &str) -> Bird {
        let block = GUIDE.split_once(&format!("<!-- bird: {role} -->\n```\n")).unwrap().1.split_once("```").unwrap().0;
        let config = block
            .replace("192.0.2.254", &site.fleet.lab.state.client.ip)
            .replace("192.0.2.0", &site.address(0).to_string())
            .replace("192.0.2.1", own_ip)
            .replace("203.0.113.10", ADDRESS);
        let path = site.fleet.file(&format!("bird-{machine}.conf"), &config).unwrap();
        let mut bird = netns::command(&site.fleet.lab.netns(machine).unwrap(), "bird").unwrap();
        bird.arg("-f").arg("-c").arg(&path).arg("-s").arg(path.with_extension("ctl")).stdin(Stdio::null());
        Bird(bird.spawn().expect("bird, from the package bird2"))
    }
}

impl Drop for Bird {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn wait_for_next_hops(site: &Site, count: usize) {
    let look = || {
        let route = site.fleet.lab.output("client", &["ip", "route", "show", ADDRESS])?;
        anyhow::ensure!(route.matches("via").count() == count, "the route is {route:?}");
        Ok(Some(()))
    };
    wait_for(&format!("the router has {count} next hops"), LIMIT, look).unwrap();
}

#[test]
#[ignore = "needs --full"]
fn the_guides_recipe_spreads_connections_and_withdraws_a_host_that_fails_or_leaves() {
    let site = Site::on(Fleet::up("f-bird", 3).unwrap());
    let (lab, ip) = (&site.fleet.lab, ADDRESS.parse::<IpAddr>().unwrap());
    site.fleet.remuda(&["env", "set", "dsr=true"]).unwrap();
    site.fleet.remuda(&["address", "add", ADDRESS]).unwrap();
    let mut birds = vec![Bird::start(&site, "client", "router", "")];
    birds.extend(lab.state.hosts.iter().map(|host| Bird::start(&site, &host.name, "host", &host.underlay_ip)));
    wait_for_next_hops(&site, 3);
    site.wait_for_service(ip);
    // BFD only detects the failure of a session that has come up.
    let socket = lab.dir().join("bird-client.ctl").display().to_string();
    let sessions = || lab.output("client", &["birdc", "-s", &socket, "show", "bfd", "sessions"]);
    wait_for("BFD is up", LIMIT, || Ok((sessions()?.matches(" Up ").count() == 3).then_some(()))).unwrap();
    pass(Duration::from_secs(1));
    let talkers = Talkers::start(&site.client);
    talkers.open(&[(ip, 8080).into()], CONNECTIONS).unwrap();

    let cut = lab.cut_off(&["h2"]).unwrap();
    let began = Instant::now();
    wait_for_next_hops(&site, 2);
    figure::seconds("BIRD withdraws a host that is cut off", began.elapsed());
    assert_eq!(talkers.heard(), (CONNECTIONS, Vec::new()));
    cut.heal().unwrap();
    wait_for_next_hops(&site, 3);

    let h3 = lab.host("h3").unwrap();
    lab.output("h3", &[&h3.argv[0], "leave", "--data-dir", h3.data_dir.to_str().unwrap()]).unwrap();
    wait_for_next_hops(&site, 2);
    site.wait_for_service(ip);
    drop((talkers, birds));
    site.end();
}
