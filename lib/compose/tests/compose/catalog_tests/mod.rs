//! Catalog entries: Go templates, and the settings that only Rancher accepted.

use std::collections::BTreeMap;

use remuda_api::spec::{PublishMode, StackSpec};
use remuda_compose::catalog::{describe_version, render};
use remuda_compose::{SourceFile, Sources, load};

use crate::common::try_both;

const QUESTIONS: &str = "catalog:
  version: 1.2
  description: Costs 0 $ and shows {{ braces }}
  questions:
  - {variable: DISKS, type: enum, options: [1, 4], default: 2}
  - {variable: OPEN, type: boolean, required: true}
  - {variable: EMPTY}
  - {variable: VOLUME, default: logs}
";

fn file(path: &str, text: &str) -> SourceFile {
    SourceFile { path: path.into(), text: text.into() }
}

fn rendered(template: &str) -> Result<String, String> {
    let (mut files, answers) = ([file("d.tpl", template)], BTreeMap::from([("OPEN".to_owned(), "true".to_owned())]));
    render(&mut files, Some(&mut file("r", QUESTIONS)), &answers, "shop", "1.1").map_err(|all| all[0].to_string())?;
    Ok(files[0].text.clone())
}

/// The stack of an entry with default answers, and its warnings as one text.
fn entry(compose: &str, services: &str) -> (StackSpec, String) {
    let (mut files, env) = ([file("docker-compose.yml", compose)], BTreeMap::new());
    let mut rancher = file("rancher-compose.yml", &format!("{QUESTIONS}{services}"));
    render(&mut files, Some(&mut rancher), &env, "shop", "").unwrap();
    let loaded = load(&Sources { rancher: Some(&rancher), ..Sources::new(&files, &env, "shop") }).unwrap();
    (loaded.spec, loaded.notices.iter().map(|notice| format!("{notice}\n")).collect())
}

#[test]
fn templates_have_rancher_s_data_and_functions() {
    let cases = [
        ("{{.Stack.Name}} {{.Release.Version}} {{.Release.PreviousVersion}}", "shop 1.2 1.1"),
        ("a\n  {{- if eq .Values.OPEN \"true\" -}} b {{- else -}} c {{- end}}", "ab"),
        ("{{range $i, $e := atoi .Values.DISKS | until}}d{{$i}} {{end}}", "d0 d1 "),
        ("{{$image:=\"web:1\"}}{{$image}}", "web:1"),
        ("{{eq .Values.MISSING \"\"}} {{ne .Values.EMPTY \"\"}} {{eq .Values.DISKS 2}}", "true false true"),
        ("{{if (ne .Values.OPEN \"no\") and .Values.EMPTY}}yes{{end}}", "yes"),
        ("{{printf \"%.1s\" .Values.VOLUME}} {{contains \"og\" .Values.VOLUME}}", "l true"),
        ("{{.Values.EMPTY | default \"x\" | upper | quote}} {{.Values.DISKS | default 9 | add 3}}", "\"X\" 5"),
        ("{{splitList \",\" \"a,b\" | join \"+\"}} {{(split \":\" \"k:v\")._1}}", "a+b v"),
        ("{{range splitPreserveQuotes \"a 'b c'\"}}[{{.}}]{{end}}", "[a]['b c']"),
        ("{{\"a\\nb\" | indent 2}} {{\"hi\" | b64enc | b64dec}} {{trunc -2 \"abc\"}}", "  a\n  b hi bc"),
        ("{{/* it's \" a comment: */}}ok", "ok"),
        ("# notemplating\n{{ nope }}", "# notemplating\n{{ nope }}"),
    ];
    let wrong: Vec<_> = cases.iter().map(|(text, want)| (text, rendered(text), want)).collect();
    let wrong: Vec<_> = wrong.into_iter().filter(|(_, got, want)| got.as_deref() != Ok(**want)).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_template_that_is_wrong_or_exceeds_a_limit_is_an_error_with_its_line() {
    let (operands, variables) = (format!("{{{{print {}}}}}", ". ".repeat(200)), "{{$a := .}}".repeat(200));
    let cases = [
        ("a: 1\nb: {{ env \"HOME\" }}", "d.tpl:2:"),
        ("{{if .Values.OPEN}}", "cannot render"),
        ("{{define \"r\"}}{{template \"r\" .}}{{end}}{{template \"r\" .}}", "depth"),
        ("{{range 1000}}{{range 1000}}{{range 1000}}{{end}}{{end}}{{end}}", "the render"),
        ("{{range 1000}}{{repeat 30000 \"x\"}}{{end}}", "bytes allowed"),
        ("{{repeat 9000000000000 \"x\"}}", "larger than"),
        ("{{$s := \"x\"}}{{range 60}}{{$s = print $s $s}}{{end}}", "larger than"),
        ("{{until 9000000000000}}", "items"),
        ("{{div 1 0}}", "division by zero"),
        (&operands, "operands"),
        (&variables, "variables"),
    ];
    let outcomes = cases.into_iter().map(|(text, part)| (text, part, rendered(text)));
    let wrong: Vec<_> = outcomes.filter(|(_, part, got)| !got.as_ref().is_err_and(|why| why.contains(part))).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn questions_are_read_from_a_file_that_is_itself_a_template() {
    let services = "services:\n{{- if .Values.VOLUME }}\n  web: {scale: {{ .Values.DISKS }}}\n{{- end }}\n";
    let description = describe_version(&file("r", &format!("{QUESTIONS}{services}"))).unwrap();
    let defaults: Vec<_> = description.questions.iter().map(|question| question.default.as_str()).collect();
    assert_eq!((description.get("version"), defaults), ("1.2", vec!["2", "false", "", "logs"]));
    let (spec, _) = entry("web: {image: web, hostname: 'web-{{.Task.Slot}}'}", services);
    assert_eq!(serde_json::to_value(spec.services["web"].mode).unwrap()["replicas"], 2);
    assert!(spec.services["web"].templates, "a Swarm template is left for the server");
}

#[test]
fn unanswered_questions_and_left_out_services_leave_nothing_behind() {
    let compose = "services:
  web:
    image: web
    mem_limit: ${EMPTY}
    ports: ['${EMPTY}:${EMPTY}/tcp', '${EMPTY}']
    volumes: ['${EMPTY}:/tmp/a', '${VOLUME}:/logs', 'undeclared:/b', 'shared:/c']
    links: ['${EMPTY}:db', gone, 'other/db:db']
    volumes_from: [gone]
    depends_on: [gone]
    labels: {io.rancher.sidekicks: gone}
volumes:
  ${VOLUME}: {driver: '${EMPTY}'}
  shared: {external: true, driver: nfs}
";
    let (spec, warnings) = entry(compose, "services:\n  gone: {scale: 2}\n  web: {scale: '${EMPTY}'}\n");
    let web = &spec.services["web"];
    assert!(web.ports.is_empty() && web.sidekicks.is_empty() && web.depends_on.is_empty());
    assert_eq!((&*web.links[0].stack, &*web.links[0].name, web.engine.mounts.len()), ("other", "db", 4));
    let names: Vec<_> = spec.volumes.iter().map(|(key, volume)| volume.full_name("shop", key)).collect();
    assert_eq!(names, ["shop_logs", "shared", "undeclared"]);
    assert!(warnings.contains("data is lost") && warnings.contains("no Compose file has a service"), "{warnings}");
}

#[test]
fn mistakes_that_rancher_ignored_are_warnings_only_in_an_entry() {
    let compose = "web:
  image: old
  image: web
  link: db
  tmpfs: [/run]
  external_links: [{other/db: db}]
  labels: {'io.rancher.scheduler.affinity:not_host_label': a=b}
";
    let check = "web:\n  health_check: {port: 80, interval: 0, request_line: 'GET /a HTTP/1.1\\r\\nHost:\\ b'}\n";
    let (spec, warnings) = entry(compose, check);
    let web = &spec.services["web"];
    assert_eq!((web.image.as_deref(), web.links.len(), web.engine.mounts.len()), (Some("web"), 1, 1));
    assert_eq!(web.health_check.as_ref().unwrap().request_line.as_deref(), Some("GET /a HTTP/1.0"));
    for part in ["defined twice", "unknown key `link`", "not an affinity rule", "out of range"] {
        assert!(warnings.contains(part), "{part}: {warnings}");
    }
    assert!(try_both(compose, check).is_err());
    assert!(try_both("services: {web: {image: web, x-remuda: {polcy: {}}}}", QUESTIONS).is_err());
}

#[test]
fn sidekicks_can_be_shared_or_nested_and_ports_can_repeat() {
    let compose = "
one: {image: a, ports: ['80:80'], labels: {io.rancher.sidekicks: 'tune,inner'}}
two: {image: a, ports: ['80:80'], labels: {io.rancher.sidekicks: 'tune,edit'}}
tune: {image: b}
edit: {image: c, labels: {io.rancher.sidekicks: data}}
data: {image: d}
inner: {image: e, net: 'container:one', ports: ['81:81']}
";
    let (spec, _) = entry(compose, "inner: {health_check: {port: 81}}\n");
    let (one, two) = (&spec.services["one"], &spec.services["two"]);
    assert_eq!(one.sidekicks, ["tune", "inner"]);
    assert_eq!(two.sidekicks, ["two-tune", "edit", "data"]);
    let ports: Vec<_> = one.ports.iter().map(|port| (port.target, port.mode)).collect();
    assert_eq!(ports, [(80, PublishMode::Host), (81, PublishMode::Ingress)]);
    assert_eq!(one.health_check.as_ref().map(|check| check.port), Some(81));
}

#[test]
fn old_and_incomplete_load_balancers_get_the_rules_that_apply() {
    let compose = "
a: {image: a}
b: {image: b}
inside: {image: rancher/load-balancer-service, expose: ['3306:3307/tcp'], links: ['a:a']}
split:
  image: rancher/load-balancer-service
  ports: ['80:80', '443:443']
  links: [a, b]
  labels: {io.rancher.loadbalancer.target.a: 80=8080, io.rancher.loadbalancer.target.b: 443=8443}
new: {image: rancher/lb-service-haproxy, ports: ['81:3000']}
idle: {image: rancher/lb-service-haproxy, ports: ['82:82']}
";
    let services = "inside: {load_balancer_config: {lb_cookie_stickiness_policy: {cookie: c}}}
new:
  lb_config:
    config: maxconn 9
    port_rules: [{source_port: 81, target_port: 3000, service: a}, {source_port: 83, target_port: 1, service: gone}]
";
    let (spec, warnings) = entry(compose, services);
    let rules = |name: &str| -> Vec<String> {
        let rules = spec.services[name].balancer.iter().flat_map(|balancer| &balancer.rules);
        rules.map(|rule| format!("{}>{}:{}", rule.source_port, rule.service, rule.target_port)).collect()
    };
    assert_eq!(
        [rules("inside"), rules("split"), rules("new")].concat(),
        ["3306>a:3307", "80>a:8080", "443>b:8443", "81>a:3000"]
    );
    assert_eq!(spec.services["new"].ports[0].published, Some(81));
    assert!(!spec.services.contains_key("idle") && warnings.contains("is not deployed"), "{warnings}");
}

#[test]
fn an_empty_address_mount_target_or_certificate_is_left_out() {
    let compose = "
web: {image: web, extra_hosts: ['a:${EMPTY}', 'b:192.0.2.7'], volumes: ['/srv:${EMPTY}']}
lb: {image: rancher/lb-service-haproxy, ports: ['80:80']}
";
    let services = "lb:
  lb_config: {certs: ['${EMPTY}'], port_rules: [{source_port: 80, target_port: 80, service: web}]}
";
    let (spec, warnings) = entry(compose, services);
    let engine = &spec.services["web"].engine;
    assert_eq!((engine.extra_hosts.len(), engine.mounts.len()), (1, 0));
    assert!(warnings.contains("`a:` is incomplete") && warnings.contains("`/srv:` is incomplete"), "{warnings}");
}

#[test]
fn a_label_whose_space_a_template_trimmed_is_still_read() {
    let compose = "web:
  image: web
  labels:
    io.rancher.sidekicks: {{- if .Values.VOLUME -}} tune {{- end }}
tune: {image: tune}
";
    let (spec, warnings) = entry(compose, "");
    assert_eq!(spec.services["web"].sidekicks, ["tune"]);
    assert!(warnings.contains("no space after its colon"), "{warnings}");
}

#[test]
fn link_aliases_resolve_within_the_stack_and_from_a_shared_network() {
    let compose = "
db: {image: db}
web: {image: web, external_links: ['db:store'], labels: {io.rancher.sidekicks: inner}}
inner: {image: inner, net: 'container:web', links: ['db:main'], external_links: ['other/cache:cache']}
";
    let (spec, warnings) = entry(compose, "");
    let mut aliases: Vec<&str> = spec.services["web"].links.iter().map(|link| link.name.as_str()).collect();
    aliases.sort_unstable();
    assert_eq!(aliases, ["cache", "main", "store"]);
    assert!(!warnings.contains("will not resolve"), "{warnings}");
}

#[test]
fn an_old_load_balancer_forwards_to_another_stack() {
    let compose = "lb: {image: rancher/load-balancer-service, ports: ['8080:80'], external_links: ['other/web:web']}";
    let (spec, _) = entry(compose, "");
    let balancer = &spec.services["lb"];
    let rule = &balancer.balancer.as_ref().unwrap().rules[0];
    assert_eq!((rule.stack.as_deref(), rule.service.as_str(), rule.target_port), (Some("other"), "web", 80));
    assert_eq!(balancer.ports[0].published, Some(8080));
}

#[test]
fn the_loader_asks_the_same_questions_as_the_catalog() {
    let questions = "  - {variable: NAME, required: true}
  - {variable: NAME, default: last}
  - {variable: DEBUG, type: boolean, default: '', required: true}
  - {label: A heading}
";
    let (spec, warnings) = entry("web: {image: web, environment: {ALL: $NAME/$DEBUG}}", questions);
    assert_eq!(spec.services["web"].environment["ALL"], "last/false");
    assert!(warnings.contains("a later one also sets") && warnings.contains("with a `variable`"), "{warnings}");
}
