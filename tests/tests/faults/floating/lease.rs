//! The lifetime of a floating address, by which the kernel removes it without an agent.

use serde_json::Value;

use super::*;

const FOREVER_S: u64 = u32::MAX as u64;

impl Site {
    fn lifetime_s(&self, host: &str, ip: IpAddr) -> u64 {
        let links = self.fleet.lab.output(host, &["ip", "-json", "address", "show", "dev", "eth0"]).unwrap();
        let (links, ip): (Value, _) = (serde_json::from_str(&links).unwrap(), ip.to_string());
        let found = links[0]["addr_info"].as_array().unwrap().iter().find(|one| one["local"] == *ip);
        found.unwrap_or_else(|| panic!("{host} does not hold {ip}"))["valid_life_time"].as_u64().unwrap()
    }

    fn wait_until_permanent(&self, holder: &str, ip: IpAddr, is_permanent: bool) {
        let has_changed = || Ok(((self.lifetime_s(holder, ip) == FOREVER_S) == is_permanent).then_some(()));
        wait_for(&format!("the address is permanent: {is_permanent}"), LIMIT, has_changed).unwrap();
    }

    /// Returns when the holder has extended a finite lifetime.
    pub(super) fn wait_for_renewal(&self, holder: &str, ip: IpAddr) {
        let mut last_s = FOREVER_S;
        let is_renewed = || {
            let now_s = self.lifetime_s(holder, ip);
            Ok((std::mem::replace(&mut last_s, now_s) < now_s && now_s != FOREVER_S).then_some(()))
        };
        wait_for("the holder renews the address", LIMIT, is_renewed).unwrap();
    }
}

#[test]
#[ignore = "needs --full"]
fn the_address_leaves_a_holder_whose_agent_hangs_and_no_connection_breaks() {
    let site = Site::on(Fleet::up("f-float-hang", 2).unwrap());
    let (ip, holder) = site.announce((200..220).map(|last| site.address(last)));
    site.wait_for_service(ip);
    let talkers = Talkers::start(&site.client);
    talkers.open(&[(ip, 8080).into()], CONNECTIONS).unwrap();
    site.wait_for_renewal(&holder, ip);
    let frozen = site.fleet.lab.freeze(&holder).unwrap();
    site.wait_for_move(ip, &holder);
    site.wait_for_service(ip);
    frozen.thaw().unwrap();
    assert_eq!(talkers.heard(), (CONNECTIONS, Vec::new()));
    assert_eq!(site.holders(ip), ["h1"]);
    drop(talkers);
    site.end();
}

#[test]
fn an_address_without_a_standby_does_not_expire() {
    let mut site = Site::on(Fleet::up("f-float-lease", 2).unwrap());
    let (ip, holder) = site.announce((200..220).map(|last| site.address(last)));
    let wait_until = |site: &Site, is_permanent| site.wait_until_permanent(&holder, ip, is_permanent);
    wait_until(&site, false);
    let standby = site.fleet.lab.freeze("h1").unwrap();
    wait_until(&site, true);
    standby.thaw().unwrap();
    wait_until(&site, false);

    // The holder's agent is the first to stop, so it leaves a finite lifetime.
    site.fleet.lab.kill(&holder).unwrap();
    let standby = site.fleet.lab.freeze("h1").unwrap();
    wait_until(&site, true);
    site.wait_for_service(ip);
    standby.thaw().unwrap();
    wait_until(&site, false);
    site.end();
}

#[test]
fn the_address_of_an_agent_in_a_container_outlives_all_agents() {
    let mut site = Site::on(Fleet::up("f-float-boxed", 2).unwrap());
    let (ip, holder) = site.announce((200..220).map(|last| site.address(last)));
    site.wait_until_permanent(&holder, ip, false);

    site.fleet.lab.stop(&holder).unwrap();
    site.fleet.lab.spawn_again(&holder, &[("REMUDA_IN_CONTAINER", "1".to_owned())]).unwrap();
    site.wait_until_permanent(&holder, ip, true);
    // By then the agent has received the standby's heartbeats.
    pass(Duration::from_secs(3));

    // The keeper ends with the container.
    remuda_lab::process::kill_tree(site.fleet.lab.pid(&holder).unwrap());
    let standby = site.fleet.lab.freeze("h1").unwrap();
    assert_eq!(site.lifetime_s(&holder, ip), FOREVER_S);
    site.fleet.lab.output("client", &["ip", "neighbour", "flush", "all"]).unwrap();
    site.wait_for_service(ip);
    standby.thaw().unwrap();
    site.end();
}
