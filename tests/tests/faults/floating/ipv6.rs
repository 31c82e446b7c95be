//! Floating IPv6 addresses, whose holder or standby loses its link.

use super::*;

/// Three hosts in an IPv6 subnet without a router.
fn site(name: &str) -> Site {
    let site = Site::on(Fleet::with_ipv6(name, 3, "fd52:454d:5544::/96").unwrap());
    let lab = &site.fleet.lab;
    for (index, machine) in lab.host_names().into_iter().chain(["client"]).enumerate() {
        let address = format!("2001:db8::{}/64", index + 1);
        lab.output(machine, &["ip", "address", "add", &address, "dev", "eth0", "nodad"]).unwrap();
    }
    site
}

fn addresses() -> impl Iterator<Item = IpAddr> {
    (200..240).map(|last| format!("2001:db8::{last}").parse().unwrap())
}

#[test]
#[ignore = "needs --full"]
fn neighbour_discovery_follows_the_holder() {
    let site = site("f-float-six");
    let lab = &site.fleet.lab;
    let (ip, holder) = site.announce(addresses());
    site.wait_for_service(ip);
    let talkers = Talkers::start(&site.client);
    talkers.open(&[(ip, 8080).into()], 20).unwrap();
    let mut download = site.download(ip);

    let cached_mac = || {
        let entry = lab.output("client", &["ip", "neighbour", "show", &ip.to_string()]).unwrap();
        entry.split_whitespace().skip_while(|word| *word != "lladdr").nth(1).map(str::to_owned)
    };
    let old_mac = cached_mac().unwrap();
    let cut = lab.cut_off(&[&holder]).unwrap();
    let began = Instant::now();
    // A connection proves nothing yet: the bridge floods frames for the old MAC address, and veths do not filter them.
    wait_for("the client learns the new holder", LIMIT, || Ok(cached_mac().filter(|mac| *mac != old_mac))).unwrap();
    site.wait_for_service(ip);
    figure::seconds("new connections to a floating IPv6 address after its holder is cut off", began.elapsed());
    download();
    assert_eq!(talkers.heard(), (20, Vec::new()));
    cut.heal().unwrap();
    assert_ne!(site.wait_for_holders(ip, 1), [holder]);

    lab.output("client", &["ip", "address", "add", "2001:db8::99/64", "dev", "eth0", "nodad"]).unwrap();
    let error = site.fleet.remuda(&["address", "add", "2001:db8::99", "--announce"]).unwrap_err().to_string();
    assert!(error.contains("in use by"), "{error}");
    drop(talkers);
    site.end();
}

#[test]
#[ignore = "needs --full"]
fn a_lone_standby_takes_an_address_only_when_it_receives_a_packet() {
    const ROUTER: &str = "2001:db8::fe";
    let site = site("f-float-six-deaf");
    let lab = &site.fleet.lab;
    lab.output("client", &["ip", "address", "add", &format!("{ROUTER}/64"), "dev", "eth0", "nodad"]).unwrap();
    for host in lab.host_names() {
        lab.output(host, &["ip", "route", "add", "default", "via", ROUTER]).unwrap();
    }
    let mut free = addresses();
    let (first, holder) = site.announce(&mut free);
    site.wait_for_renewal(&holder, first);
    let standby = if holder == "h2" { "h3" } else { "h2" };
    let takeovers = site.metric(standby, "remuda_floating_takeovers_total");
    let fault = lab.one_way(standby, Direction::ToHost).unwrap();
    pass(Duration::from_secs(4));
    assert_eq!(site.holders(first), [holder.as_str()]);
    assert_eq!(site.metric(standby, "remuda_floating_takeovers_total"), takeovers);
    fault.heal().unwrap();

    // The router fails with both other hosts, so h1 receives only the client's request for the second address.
    let (second, _) = site.announce(&mut free);
    lab.output("client", &["ip", "address", "del", &format!("{ROUTER}/64"), "dev", "eth0"]).unwrap();
    let faults = ["h2", "h3"].map(|host| lab.one_way(host, Direction::Both).unwrap());
    site.wait_for_service(second);
    assert!(site.holders(second).contains(&"h1".to_owned()));
    drop(faults);
    site.end();
}

#[test]
#[ignore = "needs --full"]
fn without_a_router_a_standby_that_receives_nothing_causes_a_warning() {
    let site = site("f-float-six-warn");
    let (ip, holder) = site.announce(addresses());
    let fault = site.fleet.lab.one_way(if holder == "h2" { "h3" } else { "h2" }, Direction::ToHost).unwrap();
    let wait_until = |is_expected: bool| {
        let has_changed = || {
            let status = String::from_utf8(site.fleet.lab.remuda(&["status"])?.stdout)?;
            anyhow::ensure!(status.contains("receives no packets") == is_expected, "{status}");
            Ok(Some(()))
        };
        wait_for(&format!("`remuda status` warns: {is_expected}"), LIMIT, has_changed).unwrap();
    };
    wait_until(true);
    fault.heal().unwrap();
    site.wait_for_holders(ip, 1);
    wait_until(false);
    site.end();
}
