//! Kinds of input that published Compose and Swarm files contain, and that Docker's tools accept.

use std::collections::BTreeMap;

use remuda_api::spec::NetworkMode;
use remuda_compose::{Dialect, Loaded, Problem, SourceFile, Sources, load_as, load_for_display, print};

use crate::common::{notices, problems, spec, try_load_as, web, web_file};

fn display(text: &str, dialect: Dialect, profiles: &str) -> Result<Loaded, Vec<Problem>> {
    let files = [SourceFile { path: "a".into(), text: text.into() }];
    let env = BTreeMap::from([("COMPOSE_PROFILES".to_owned(), profiles.to_owned())]);
    load_for_display(&Sources::new(&files, &env, "shop"), dialect)
}

#[test]
fn the_empty_profile_is_active_until_another_is_enabled() {
    let text = "services:
  app: {image: x}
  postgres: {image: x, profiles: ['', pg]}
  mysql: {image: x, profiles: [my]}";
    for (profiles, expected) in [("", "app postgres"), ("pg", "app postgres"), ("my", "app mysql")] {
        let services = display(text, Dialect::Compose, profiles).expect("it loads").spec.services;
        assert_eq!(services.into_keys().collect::<Vec<_>>().join(" "), expected, "{profiles}");
    }
}

#[test]
fn an_inactive_service_needs_no_dns_name() {
    let text = "services: {_base: {image: x, profiles: [never]}, web: {image: x}}";
    assert_eq!(spec(text).services.into_keys().collect::<Vec<_>>(), ["web"]);
    assert!(display(text, Dialect::Compose, "never").is_err());
}

#[test]
fn equivalent_spellings_give_the_same_service() {
    for (keys, same) in [
        ("ports:\n- \"80:80\"#hé: [\n- '81:81'#\nuser: a", "ports: ['80:80', '81:81']\nuser: a"),
        ("command: [a]#b\nuser: a", "command: [a]\nuser: a"),
        ("command: [wget, -O, -, _, -]", "command: [wget, '-O', '-', '_', '-']"),
        ("user: \"a\nb\"#c\ncommand: [-]", "user: a b\ncommand: ['-']"),
        ("mem_limit: 0g\nmemswap_limit: 0m\nshm_size: 0mb\ncpu_period: 0", ""),
        ("deploy: {resources: {limits: {memory: -1, cpus: ''}, reservations: {memory: 0M}}}", ""),
        ("deploy: {restart_policy: {condition: ''}, update_config: {failure_action: ''}}", ""),
        ("deploy: {endpoint_mode: DNSRR}", "deploy: {endpoint_mode: dnsrr}"),
        ("ports: [{target: 80, published: 80, mode: Host}]", "ports: [{target: 80, published: 80, mode: host}]"),
        ("volumes: [{type: volume, target: /a, volume: {subpath: ''}}]", "volumes: [/a]"),
        ("security_opt: ['no-new-privileges:1']", "security_opt: [no-new-privileges]"),
        ("extra_hosts: ['a=10.0.0.1,10.0.0.2']", "extra_hosts: {a: [10.0.0.1, 10.0.0.2]}"),
        ("external_links: ['']\ndevice_cgroup_rules: ['']", ""),
    ] {
        assert_eq!((web(keys), notices(&web_file(keys))), (web(same), vec![]), "{keys}");
    }
    let with_secret = |keys| spec(&(web_file(keys) + "secrets: {key: {external: true}}"));
    assert_eq!(with_secret("secrets: [{source: key, target: '', uid: '', gid: ''}]"), with_secret("secrets: [key]"));
}

#[test]
fn an_error_after_repaired_yaml_has_its_position() {
    let found = problems(&web_file("user: 'a'#é\ncommand: [-]\ntty: maybe"));
    assert!(matches!(&found[..], [only] if only.starts_with("6:10: services.web.tty")), "{found:?}");
}

#[test]
fn a_rollback_that_should_roll_back_pauses() {
    let keys = "deploy: {rollback_config: {failure_action: rollback}}";
    assert_eq!(web(keys), web("deploy: {rollback_config: {failure_action: pause}}"));
    assert!(notices(&web_file(keys))[0].contains("treated as `pause`"));
}

#[test]
fn a_shared_network_belongs_to_the_end_of_the_chain() {
    for (mode, expected) in [("bridge", NetworkMode::Shared), ("host", NetworkMode::Host)] {
        let services = spec(&format!(
            "services:
  a: {{image: x, network_mode: 'service:b'}}
  b: {{image: x, network_mode: 'service:vpn'}}
  vpn: {{image: x, network_mode: {mode}}}"
        ))
        .services;
        assert_eq!(services["vpn"].sidekicks, ["a", "b"]);
        assert_eq!([services["a"].network_mode, services["b"].network_mode], [expected; 2]);
    }
    let cycle = "services: {a: {image: x, network_mode: 'service:b'}, b: {image: x, network_mode: 'service:a'}}";
    assert!(problems(cycle)[0].contains("has sidekicks of its own"));
}

#[test]
fn placeholders_and_unset_variables_can_be_displayed_but_not_deployed() {
    let with = |section: &str| web_file("") + section;
    let compose = [
        "services: {web: {image: 'app:<version>'}}".to_owned(),
        "services: {web: {image: x, profiles: [tools]}}".to_owned(),
        "networks: {proxy: {}}".to_owned(),
        with("networks: {back: {name: '${APP:-}_back'}}"),
        with("volumes: {data: {name: '${APP:-}-data'}}"),
        with("configs: {site: {content: a, name: 'site-${REVISION:-}'}}"),
        with("secrets: {key: {file: '${KEY:-}'}}"),
        web_file("domainname: 'mail.${DOMAIN:-}.org'"),
        web_file("hostname: '{{ inventory_name }}'"),
        web_file("extra_hosts: {db: '${ADDRESS:-}'}"),
        web_file("volumes: [{type: bind, source: '${DATA:-}', target: /a}]"),
        web_file("volumes: [/a]\ntmpfs: /a"),
        web_file("security_opt: ['seccomp:generated.json']"),
        web_file("mem_limit: 2g\nmemswap_limit: 1g"),
    ];
    let swarm = [
        "services: {web: {user: a}}".to_owned(),
        web_file("volumes: ['data/db:/a']"),
        web_file("environment: {LOGIN: '${NAME?}:${PASSWORD:-a}'}"),
        web_file("environment: {LOGIN: '${NAME:?must-be-set}'}"),
    ];
    let cases =
        compose.map(|text| (text, Dialect::Compose)).into_iter().chain(swarm.map(|text| (text, Dialect::Swarm)));
    for (text, dialect) in cases {
        let (files, env) = ([SourceFile { path: "a".into(), text: text.clone() }], BTreeMap::new());
        let problems = load_as(&Sources::new(&files, &env, "shop"), dialect).expect_err(&text);
        let loaded = display(&text, dialect, "").expect(&text);
        let expected = format!("deploying this file will fail: {}", problems[0].message);
        assert!(loaded.notices.iter().any(|notice| notice.message == expected), "{text}: {:?}", loaded.notices);
        assert!(serde_json::to_string(&print(&loaded.spec)).expect("JSON").contains("services"), "{text}");
    }
}

#[test]
fn what_docker_rejects_is_not_displayed() {
    assert!(display("", Dialect::Compose, "").is_err());
    assert!(display("services: {web: {user: a}}", Dialect::Compose, "").is_err());
    assert!(display(&web_file("user: '${NAME?}:${GROUP:-a}'"), Dialect::Compose, "").is_err());
    assert!(display(&web_file("user: '${GROUP:-a}:${NAME?}'"), Dialect::Swarm, "").is_err());
    assert!(try_load_as(&web_file("user: '${TAG?}:${GROUP:-a}'"), Dialect::Swarm).is_ok());
}
