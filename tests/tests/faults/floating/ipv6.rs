//! A floating IPv6 address, whose holder loses its cable.

use super::*;

#[test]
#[ignore = "needs --full"]
fn neighbour_discovery_follows_the_holder() {
    let site = Site::on(Fleet::with_ipv6("f-float-six", 3, "fd52:454d:5544::/96").unwrap());
    let lab = &site.fleet.lab;
    for (index, machine) in lab.host_names().into_iter().chain(["client"]).enumerate() {
        let address = format!("2001:db8::{}/64", index + 1);
        lab.output(machine, &["ip", "address", "add", &address, "dev", "eth0", "nodad"]).unwrap();
    }
    let (ip, holder) = site.announce((200..220).map(|last| format!("2001:db8::{last}").parse().unwrap()));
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
