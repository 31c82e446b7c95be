//! Names with dots, and odd values that Docker accepts.

use std::collections::BTreeMap;

use remuda_compose::{Dialect, SourceFile, Sources, load_as, load_for_display, name_in};

use crate::common::{notices, spec, web, web_file};

#[test]
fn services_networks_and_aliases_may_have_dots() {
    let text = "services:
  laravel.test: {image: x, networks: {meet.jitsi: {aliases: [xmpp.meet.jitsi]}}}
  web: {image: x, networks: [meet.jitsi], links: ['laravel.test:app.local']}
networks: {meet.jitsi: {name: shared.net}}";
    let spec = spec(text);
    assert_eq!(spec.services["laravel.test"].networks["meet.jitsi"].aliases, ["xmpp.meet.jitsi"]);
    assert_eq!((spec.services["web"].links[0].name.as_str(), notices(text)), ("app.local", vec![]));
}

#[test]
fn container_name_is_an_alias_on_every_network() {
    assert_eq!(web("container_name: my.web"), web("networks: {default: {aliases: [my.web]}}"));
    assert_eq!(web("container_name: web"), web(""));
    let text = web_file("container_name: front\nnetworks: {a: , b: {aliases: [front]}}")
        + "  side: {image: x, network_mode: 'container:front'}\nnetworks: {a: , b: }";
    let service = &spec(&text).services["web"];
    assert!(service.networks.values().all(|network| network.aliases == ["front"]), "{service:?}");
    assert_eq!(service.sidekicks, ["side"]);
}

#[test]
fn odd_values_load_with_one_warning() {
    for (keys, same, warning) in [
        ("environment: ['=x']", "", "has no name"),
        ("environment: ['A = b']", "environment: {'A ': ' b'}", "contains white space"),
        ("environment: {A: 3.10}", "environment: [A=3.10]", "keeps its spelling"),
        ("environment: {A: 022}", "environment: [A=022]", "keeps its spelling"),
        ("expose: ['80:80']", "", "this entry is ignored"),
        ("networks: {default: {aliases: ['*.a']}}", "networks: [default]", "will not resolve"),
        ("hostname: a..b", "hostname: 'a..b'", "will not resolve"),
        ("network_mode: host\ncontainer_name: a", "network_mode: host", "only a DNS name"),
        ("volumes: ['/a:/a:wr']", "volumes: ['/a:/a']", "unknown mode `wr`"),
        ("volumes: ['../a:/a']", "volumes: ['/srv/a:/a']", "is not copied"),
        ("volumes: [{type: volume, source: '', target: /a, bind: {}}]", "volumes: [/a]", "requires `type: bind`"),
        ("tmpfs: ['/a:size=50%']", "tmpfs: /a", "`size=50%` is ignored"),
        ("security_opt: ['systempaths=unconfined']", "", "`systempaths` is ignored"),
        ("healthcheck: {test: a, interval: 24h}", "healthcheck: {test: a, interval: 1h}", "reduced to the limit"),
        ("deploy: {mode: global, replicas: 2}", "deploy: {mode: global}", "`replicas` is ignored"),
        ("deploy: {mode: global-job, restart_policy: {condition: any}}", "deploy: {mode: global-job}", "`on-failure`"),
        (
            "deploy: {resources: {limits: {memory: 1M}, reservations: {memory: 2M}}}",
            "deploy: {resources: {limits: {memory: 1M}, reservations: {memory: 1M}}}",
            "reserves more memory",
        ),
    ] {
        let found = notices(&web_file(keys));
        assert!(found.len() == 1 && found[0].contains(warning), "{keys}: {found:?}");
        assert_eq!(web(keys), web(same), "{keys}");
    }
    assert!(notices(&(web_file("") + "version: '9'"))[0].contains("not a known Compose version"));
}

#[test]
fn other_spellings_load_without_a_warning() {
    for (keys, same) in [
        ("environment: {A: True, B: 'True', C: 1.5, D: 12}", "environment: [A=true, B=True, C=1.5, D=12]"),
        ("restart: none", "restart: no"),
        ("security_opt: ['no-new-privileges=True', '']", "security_opt: [no-new-privileges]"),
        ("cap_add: ['']\ndevices: ['']\ntmpfs: ''\nprofiles: ['']", ""),
        ("deploy: {restart_policy: {condition: unless-stopped}}", ""),
        ("deploy: {resources: {limits: {pids: -1}}}", ""),
        ("extra_hosts: ['a b:10.0.0.1', '']", "extra_hosts: {a: 10.0.0.1, b: 10.0.0.1}"),
        ("group_add: ['']\npull_policy: ''", ""),
        ("network_mode: host\nnetworks: []", "network_mode: host"),
    ] {
        assert_eq!((web(keys), notices(&web_file(keys))), (web(same), vec![]), "{keys}");
    }
}

#[test]
fn the_documents_of_a_file_are_merged() {
    let text = web_file("user: a\ntty: true") + "---\nservices: {web: {user: b}}\n---\n";
    assert_eq!(spec(&text).services["web"], web("user: b\ntty: true"));
}

#[test]
fn a_project_name_loses_the_characters_that_docker_removes() {
    for (written, name) in [("My App.v2", "myappv2"), ("Shop", "Shop")] {
        let file = SourceFile { path: "a".into(), text: format!("name: {written}") };
        assert_eq!(name_in(&[file], &BTreeMap::new()).as_deref(), Some(name));
    }
}

#[test]
fn host_firewall_link_local_and_include_unhealthy_are_read() {
    let service = web("ports: [80]\nx-remuda: {host_firewall: true, link_local: true, dns: {include_unhealthy: true}}");
    assert!(service.traffic.host_firewall && service.traffic.link_local && service.dns.include_unhealthy);
    assert!(notices(&web_file("x-remuda: {host_firewall: true}"))[0].contains("publishes no port"));
}

#[test]
fn what_docker_rejects_only_when_it_deploys_can_be_displayed() {
    for (text, dialect) in [
        ("services: {web: {image: 'x:${TAG:-}'}}".to_owned(), Dialect::Compose),
        ("services: {web: {image: '${REGISTRY:-}/x'}}".to_owned(), Dialect::Compose),
        (web_file("ports: ['80:80', '80:81']"), Dialect::Compose),
        (web_file("ports: ['80:80']\nnetwork_mode: none"), Dialect::Compose),
        (web_file("sysctls: [vm.max_map_count=262144]"), Dialect::Compose),
        (web_file("deploy: {placement: {constraints: ['node.hostname == ${HOST:-}']}}"), Dialect::Compose),
        (web_file("deploy: {placement: {constraints: [node.label.a == b]}}"), Dialect::Compose),
        (web_file("volumes: [node_modules]"), Dialect::Compose),
        (web_file("working_dir: app"), Dialect::Compose),
        (web_file("restart: 'false'"), Dialect::Compose),
        (web_file("extra_hosts: ['db:${ADDRESS:-}']"), Dialect::Compose),
        (web_file("volumes: ['gone:/a']"), Dialect::Swarm),
        (web_file("networks: [gone]"), Dialect::Swarm),
        (web_file("secrets: [gone]"), Dialect::Swarm),
    ] {
        let (files, env) = ([SourceFile { path: "a".into(), text: text.clone() }], BTreeMap::new());
        let sources = Sources::new(&files, &env, "shop");
        let problems = load_as(&sources, dialect).expect_err("it cannot be deployed");
        let notices = load_for_display(&sources, dialect).expect("it can be displayed").notices;
        let expected = format!("deploying this file will fail: {}", problems[0].message);
        assert_eq!(notices.iter().map(|notice| &notice.message).collect::<Vec<_>>(), [&expected], "{text}");
    }
}

#[test]
fn a_tmpfs_keeps_its_owner_and_exec_options() {
    let keys = "tmpfs: ['/run:size=16M,mode=1750,exec,uid=1000', '/tmp:exec,noexec']\nvolumes: [/a]";
    let mounts = web(keys).engine.mounts;
    let options: Vec<_> =
        mounts.iter().map(|mount| format!("{} {}", mount.target, mount.tmpfs_options.join(","))).collect();
    assert_eq!(options, ["/tmp ", "/a ", "/run exec,uid=1000"]);
    assert_eq!(notices(&web_file(keys)), [""; 0]);
}
