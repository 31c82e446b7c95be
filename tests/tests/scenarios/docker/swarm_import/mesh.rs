//! A service behind Swarm's routing mesh and VIP. `cargo xtask test --full` also runs this in a guest.

use std::path::Path;

use anyhow::{Result, ensure};
use remuda_lab::wait_for;
use serde_json::json;

use super::cluster::{Cluster, HOSTS, LIMIT};
use super::traffic::{self, Server};

#[test]
#[ignore = "needs --full"]
fn a_port_of_the_routing_mesh_switches_to_the_fleet_and_back_without_a_failed_request() -> Result<()> {
    if !Path::new("/proc/net/ip_vs").exists() {
        ensure!(!remuda_lab::is_in_guest(), "the guest has not loaded IPVS");
        remuda_lab::skip("this kernel has no IPVS");
        return Ok(());
    }
    let Some(cluster) = Cluster::of("import-mesh", &HOSTS[..1])? else { return Ok(()) };
    println!("the Swarm and the fleet are up");
    let mut front = traffic::front();
    front["ports"][0]["mode"] = "ingress".into();
    // An emulated CPU would spend its time on the health checks.
    front["healthcheck"]["interval"] = "10s".into();
    front["deploy"] = json!({});
    cluster.deploy("web", json!({"front": front}))?;
    cluster.wait_for_tasks(1)?;
    // The address that wget names must not be one of the container.
    let through_vip = r"vip=$(timeout 60 wget -O /page front/motd 2>&1 | sed -n 's/^Connecting to front (\(.*\):80)/\1/p');
        [ $vip ] && ! ip address | grep -qF $vip/ && cat /page";
    let task = cluster.tasks(0, "web_front")?.remove(0);
    wait_for("Swarm's VIP answers", LIMIT, || {
        cluster.engines[0].docker(&["exec", &task, "sh", "-c", through_vip]).map(Some)
    })?;

    println!("Swarm serves the stack");
    traffic::switch(&cluster, &["--drain", "5s"], [Server::Swarm, Server::Fleet])?;
    let (page, service) = (cluster.shell("web/front", through_vip), cluster.fleet.list(&["services"])?.remove(0));
    traffic::switch(&cluster, &["--undo", "--drain", "5s"], [Server::Fleet, Server::Swarm])?;
    assert_eq!(page?, "costs $5");
    ensure!(service["state"] == "active" && service["reason"].is_null(), "{service}");
    Ok(())
}
