//! Ports without a host port, ports on one address, and ports that several services share.

use remuda_api::spec::{PortSpec, StackSpec};
use remuda_compose::print;
use serde_json::json;

use crate::common::{assert_prints_what_it_means, notices, problems, spec, web, web_file};

fn port(target: u16) -> PortSpec {
    PortSpec { target, ..PortSpec::default() }
}

fn stack_with(ports: Vec<PortSpec>) -> StackSpec {
    let mut stack = spec(&web_file(""));
    stack.services.get_mut("web").expect("web").ports = ports;
    stack
}

#[test]
fn the_server_chooses_a_host_port_that_the_file_leaves_out() {
    for text in ["80", "'0:80'", "':80'", "'0.0.0.0::80'", "{target: 80}", "{target: 80, published: '0'}"] {
        let keys = format!("ports: [{text}]");
        assert_eq!(web(&keys).ports, [PortSpec { auto_publish: true, ..port(80) }], "{text}");
        assert_eq!(notices(&web_file(&keys)), [""; 0], "{text}");
    }
    for keys in ["expose: [80]", "network_mode: host\nports: [80]", "ports: [{target: 80, x-remuda: {publish: false}}]"]
    {
        assert_eq!(web(keys).ports, [port(80)], "{keys}");
    }
}

#[test]
fn a_port_can_be_published_on_one_address() {
    let on = |address: &str| PortSpec { published: Some(8080), host_ip: Some(address.into()), ..port(80) };
    assert_eq!(web("ports: ['127.0.0.1:8080:80', '[::1]:8080:80']").ports, [on("127.0.0.1"), on("::1")]);
    assert_eq!(web("ports: [{target: 80, published: 8080, host_ip: 10.0.0.1}]").ports, [on("10.0.0.1")]);
    assert_eq!(
        web("ports: ['127.0.0.1::80']").ports,
        [PortSpec { published: None, auto_publish: true, ..on("127.0.0.1") }]
    );
    let found = problems(&web_file("ports: ['127.0.0.1:8080:80', '8080:80']"));
    assert!(found.len() == 1 && found[0].contains("already published"), "{found:?}");
}

#[test]
fn one_port_of_a_published_range_is_chosen() {
    let file = "services: {a: {image: x, ports: ['8000-8010:80']}, b: {image: x, ports: ['8000-8010:80']}}";
    let published: Vec<_> = spec(file).services.values().map(|service| service.ports[0].published).collect();
    assert_eq!(published, [Some(8000), Some(8001)]);
    assert!(notices(file)[0].contains("only port 8000 of this range is published"));
}

#[test]
fn two_services_may_share_a_port_in_host_mode() {
    let file = |mode: &str| {
        let ports = |mode| format!("{{image: x, ports: [{{target: 80, published: 8120, mode: {mode}}}]}}");
        format!("services: {{one: {}, two: {}}}", ports("host"), ports(mode))
    };
    assert_eq!((problems(&file("host")).len(), problems(&file("ingress")).len()), (0, 1));
}

#[test]
fn a_private_port_is_never_printed_as_a_published_one() {
    let named = PortSpec { name: Some("http".into()), ..port(81) };
    assert_prints_what_it_means(&stack_with(vec![
        port(80),
        named,
        PortSpec { published: Some(90), ..port(82) },
        port(83),
    ]));
}

#[test]
fn a_host_port_that_the_server_chose_is_not_printed() {
    let printed = print(&stack_with(vec![PortSpec { published: Some(30_000), auto_publish: true, ..port(80) }]));
    assert_eq!(printed["services"]["web"]["ports"], json!([{"target": 80, "protocol": "tcp", "mode": "ingress"}]));
}

#[test]
fn a_stack_can_publish_a_large_range_up_to_the_limit() {
    assert_eq!(web("ports: ['10000-20000:10000-20000/udp']").ports.len(), 10_001);
    let mixed = "ports: ['80:80', '[::1]:3000-4999:5000-6999', '127.0.0.1::7000-8999/udp', '9000-9999']";
    assert_eq!(web(mixed).ports.len(), 5_001);
    let found = problems(&web_file("ports: ['10000-30000:10000-30000/udp']"));
    assert!(found.len() == 1 && found[0].contains("at most 16384 ports"), "{found:?}");
}
