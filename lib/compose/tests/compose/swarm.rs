//! Swarm's features: service labels, roles, templates, the `host` network, and keys that `docker stack` does not check.

use remuda_api::spec::NetworkMode;
use remuda_compose::{Dialect, Loaded};

use crate::common::{assert_prints_what_it_means, notices, problems, spec, try_load_as, web, web_file};

fn as_swarm(text: &str) -> Loaded {
    try_load_as(text, Dialect::Swarm).unwrap_or_else(|problems| panic!("{text}: {problems:#?}"))
}

#[test]
fn deploy_labels_belong_to_the_service_and_not_to_its_containers() {
    let service = web("deploy: {labels: [traefik.enable=true, 'rule=Host(`a`)']}");
    let labels: Vec<_> = service.service_labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    assert_eq!((labels.join(" ").as_str(), service.labels.len()), ("rule=Host(`a`) traefik.enable=true", 0));
}

#[test]
fn only_swarm_requires_a_bind_source_and_both_dialects_relabel() {
    let text = web_file(
        "volumes: ['/a:/a:ro,z', {type: bind, source: /b, target: /b, bind: {selinux: Z}}, \
         {type: bind, source: /c, target: /c, bind: {create_host_path: true}}, 'data:/d:nocopy,Z']",
    ) + "\nvolumes: {data: {}}\n";
    for (loaded, is_required) in [(spec(&text), false), (as_swarm(&text).spec, true)] {
        let mounts = &loaded.services["web"].engine.mounts;
        let found: Vec<_> = mounts.iter().map(|mount| (mount.must_exist, mount.relabel.as_str())).collect();
        assert_eq!(found, [(is_required, "z"), (is_required, "Z"), (false, ""), (false, "Z")]);
        assert_prints_what_it_means(&loaded);
    }
}

#[test]
fn a_role_constraint_reaches_the_spec() {
    let service = web("deploy: {placement: {constraints: [node.role != manager, node.Role==Worker]}}");
    let constraints: Vec<_> = service.constraints.iter().map(ToString::to_string).collect();
    assert_eq!(constraints, ["node.role!=manager", "node.role==worker"]);
}

#[test]
fn templates_are_found_in_the_environment_the_host_name_and_mounts() {
    for text in [
        web_file("environment: {A: '{{ .Task.Slot }}'}"),
        web_file(r#"environment: {A: '{{ index .Service.Labels "com.docker.stack.namespace" }}_db'}"#),
        web_file("hostname: '{{.Node.Hostname}}'"),
        web_file("volumes: ['/data/{{.Task.Slot}}:/data']"),
        web_file("volumes: ['data:/data']") + "volumes: {data: {name: 'data-{{.Task.Slot}}'}}",
    ] {
        assert_eq!((spec(&text).services["web"].templates, notices(&text)), (true, vec![]), "{text}");
    }
}

#[test]
fn templates_of_other_programs_stay_text() {
    for keys in
        ["environment: {A: '{{ user }} {{.Name}}'}", "environment: {A: '{{.Node.ID}}'}\nx-remuda: {templates: false}"]
    {
        assert_eq!((web(keys).templates, notices(&web_file(keys))), (false, vec![]), "{keys}");
    }
    let found = notices(&web_file("environment: {A: '{{.Node.Name}}'}"));
    assert!(found.len() == 1 && found[0].contains("is not a valid Swarm template"), "{found:?}");
}

#[test]
fn under_stack_every_template_counts() {
    let text = web_file(r#"environment: {A: '{{"{{"}}.Name}}'}"#);
    let swarm = as_swarm(&text).spec;
    assert_eq!((swarm.services["web"].templates, spec(&text).services["web"].templates), (true, false));
    assert_prints_what_it_means(&swarm);
    assert_eq!(as_swarm(&web_file("environment: {A: '{{ user }}'}")).notices.len(), 1);
}

#[test]
fn the_external_network_host_is_the_hosts_network() {
    for network in ["{external: true, name: host}", "{external: {name: host}}"] {
        let spec = spec(&(web_file("networks: [outside]") + &format!("networks: {{outside: {network}}}")));
        assert_eq!((spec.services["web"].network_mode, spec.networks.len()), (NetworkMode::Host, 0));
    }
}

#[test]
fn under_stack_keys_that_swarm_does_not_check_are_ignored_with_a_warning() {
    for keys in [
        "depends_on: [gone]",
        "depends_on: [web]",
        "links: [gone]",
        "restart: 'false'",
        "network_mode: overlay",
        "network_mode: host\nnetworks: [default]",
        "healthcheck: {test: [curl, localhost]}",
    ] {
        let text = web_file(keys);
        let loaded = as_swarm(&text);
        let mut service = loaded.spec.services["web"].clone();
        service.networks.clear();
        assert_eq!((service, loaded.notices.len(), problems(&text).len()), (web(""), 1, 1), "{keys}");
    }
    let loaded = as_swarm(&(web_file("") + "---\nservices: {db: {image: x}}"));
    assert_eq!((loaded.spec.services.len(), loaded.notices.len()), (1, 1));
}
