//! Plans for stacks that share the network of a proxy.

use remuda_api::swarm::FORWARDER_IMAGE;

use super::*;

fn join<'a>(cluster: &'a mut (Snapshot, Fleet), name: &str, container: Value) -> &'a mut Value {
    let spec = add(cluster, name, &["n1"], container);
    spec["TaskTemplate"]["Networks"] = json!([{"Target": "id-public", "Aliases": [name.split('_').nth(1)]}]);
    spec
}

/// Traefik on port 443, with the sites of shop and blog. `variable` is in the environment of shop.
fn behind_traefik(variable: &str) -> (Snapshot, Fleet) {
    let mut cluster = cluster();
    let traefik = join(&mut cluster, "edge_traefik", json!({"Args": ["--providers.swarm"]}));
    traefik["EndpointSpec"] = json!({"Ports": [{"Protocol": "tcp", "TargetPort": 443, "PublishedPort": 443}]});
    for (name, stack, variable) in [("shop_web", "shop", variable), ("blog_app", "blog", "A=b")] {
        let rule = format!("Host(`{stack}.test`) || HostRegexp(`.+`)");
        join(&mut cluster, name, json!({"Env": [variable]}))["Labels"]["traefik.http.routers.r.rule"] = rule.into();
    }
    add(&mut cluster, "shop_db", &["n2"], volumes());
    cluster
}

fn forwarded(plan: &Plan) -> Vec<&str> {
    plan.members().filter(|member| member.record.forwarder.is_some()).map(|member| member.name.as_str()).collect()
}

#[test]
fn each_site_moves_alone_with_a_forwarder_and_the_proxy_moves_last() {
    let mut cluster = behind_traefik("A=b");
    cluster.1.nodes.remove("n3");
    let plan = plan(&cluster);
    assert_eq!(
        (plan.groups(), forwarded(&plan)),
        (["blog", "shop", "edge"].map(String::from).into(), vec!["blog_app", "shop_web"])
    );
    assert_eq!(plan.with_servers(&["shop".into()]), ["shop"]);
    assert_eq!(plan.with_servers(&["edge".into()]), ["edge", "blog", "shop"]);
    let blog = &plan.stacks[0];
    assert_eq!(blog.services[0].record.forwarder.as_ref().unwrap().excluded_nodes, ["n3"]);
    assert_eq!(blog.needs.hosts["h2"].images, [FORWARDER_IMAGE]);
}

#[test]
fn a_service_that_names_another_does_not_move_before_it() {
    let names_blog = ["URL=http://app/x", "API=user:secret@app", "PEER=app:80", "BLOG_HOST=app", "PEERS=tasks.app"];
    let does_not = ["DB_NAME=app", "URL=https://app.example.com", "PEER=my.app:80", "PEER=web:80", "NAME=blog_app2"];
    for variable in names_blog.into_iter().chain(does_not) {
        let plan = plan(&behind_traefik(variable));
        assert_eq!(plan.stacks[2].moves_after.contains("blog"), names_blog.contains(&variable), "{variable}");
    }
    let plan = plan(&behind_traefik("PROXY=http://traefik:8080"));
    assert_eq!((plan.groups(), forwarded(&plan)), (vec!["blog".to_owned(), "edge".to_owned()], vec!["blog_app"]));
}

#[test]
fn a_stack_moves_with_the_proxy_if_it_has_no_route_or_one_for_udp() {
    let mut cluster = behind_traefik("A=b");
    join(&mut cluster, "tunnel_client", json!({}));
    join(&mut cluster, "game_server", json!({}))["Labels"]["traefik.udp.routers.r.entrypoints"] = "game".into();
    let plan = plan(&cluster);
    assert_eq!(plan.stacks[1].moves_with, ["game".to_owned(), "tunnel".to_owned()].into());
    assert_eq!(forwarded(&plan), ["blog_app", "shop_web"]);
    let named = |names: &[String]| Plan::new(Context { swarm: &cluster.0, fleet: Some(&cluster.1) }, names);
    assert_eq!(forwarded(&named(&["tunnel".into()])), ["blog_app", "shop_web", "tunnel_client"]);
    assert_eq!(forwarded(&named(&["tunnel".into(), "edge".into()])), ["blog_app", "shop_web"]);
}

#[test]
fn replicas_with_sticky_sessions_move_with_the_proxy() {
    let mut cluster = behind_traefik("A=b");
    for service in &mut cluster.0.services[1..3] {
        service.spec["Labels"]["traefik.http.services.s.loadBalancer.sticky.cookie"] = "true".into();
    }
    cluster.0.services[1].spec["Mode"]["Replicated"]["Replicas"] = 2.into();
    let first = plan(&cluster);
    assert_eq!(forwarded(&first), ["blog_app"]);
    let single = first.members().find(|member| member.stack == "blog").unwrap();
    let service = cluster.0.services.iter_mut().find(|service| service.id == single.swarm.id).unwrap();
    single.record.write(&mut service.spec);
    record::park(&mut service.spec);
    assert_eq!(plan(&cluster).with_servers(&["blog".into()]), ["blog"]);
}

#[test]
fn an_imported_proxy_returns_first_and_with_the_stacks_that_left_no_forwarder() {
    let mut cluster = behind_traefik("A=b");
    for member in plan(&cluster).members() {
        let service = cluster.0.services.iter_mut().find(|service| service.id == member.swarm.id).unwrap();
        let forwarder = member.record.forwarder.clone().filter(|_| member.stack != "blog");
        Record { phase: Phase::Imported, forwarder, ..member.record.clone() }.write(&mut service.spec);
        record::park(&mut service.spec);
    }
    let plan = plan(&cluster);
    assert_eq!(plan.with_clients(&["shop".into()]), ["shop", "blog", "edge"]);
    assert_eq!(plan.with_clients(&["edge".into()]), ["edge"]);
    assert_eq!(plan.groups(), ["shop", "blog"]);
}

#[test]
fn a_site_is_checked_with_its_own_stack_and_with_the_proxy() {
    let mut cluster = behind_traefik("A=b");
    cluster.1.nodes.get_mut("n1").unwrap().0.underlay_ip = "192.0.2.1".into();
    let plan = plan(&cluster);
    let targets = |stack: usize| plan.stacks[stack].targets.iter().map(ToString::to_string).collect::<Vec<_>>();
    assert_eq!(targets(2), ["http://shop.test/ at 192.0.2.1:443", "https://shop.test/ at 192.0.2.1:443"]);
    assert_eq!(targets(1), [vec!["port 192.0.2.1:443".to_owned()], targets(0), targets(2)].concat());
}

#[test]
fn a_service_that_watches_swarm_needs_the_read_only_socket() {
    let mut cluster = cluster();
    let socket = json!([{"Type": "bind", "Source": "/var/run/docker.sock", "Target": "/var/run/docker.sock"}]);
    add(&mut cluster, "shop_runner", &["n2"], json!({"Mounts": socket}));
    add(&mut cluster, "shop_traefik", &["n1"], json!({"Mounts": socket, "Args": ["--providers.swarm"]}));
    let visualizer = add(&mut cluster, "shop_visualizer", &["n1"], json!({"Mounts": socket}));
    visualizer["TaskTemplate"]["Placement"]["Constraints"] = json!(["node.role != worker"]);
    let blockers = plan(&cluster).blockers();
    let blocked: Vec<&str> = blockers.iter().filter_map(|line| line.split(':').next()).collect();
    assert_eq!(blocked, ["shop_traefik", "shop_visualizer"], "{blockers:?}");
    cluster.1.has_read_only_socket = true;
    assert_eq!(plan(&cluster).blockers(), [""; 0]);
}

#[test]
fn the_plan_lists_the_networks_and_configs_that_stay_behind() {
    let mut cluster = cluster();
    add(&mut cluster, "shop_web", &["n1"], json!({}));
    cluster.0.networks.push(json!({"Id": "id-ingress", "Name": "ingress", "Driver": "overlay", "Ingress": true}));
    cluster.0.configs.push(json!({"Spec": {"Name": "old.conf"}}));
    let stay = |what| format!("no service uses these {what}");
    let expected = [
        stay("networks, so they stay in Swarm: blog_default, public"),
        stay("configs, so they stay in Swarm: old.conf"),
    ];
    assert_eq!(plan(&cluster).notes, expected);
}
