//! `--filter`, `--format` and `--quiet` on listings, and the service labels that they read.

use serde_json::Value;

use super::Fleet;

fn deploy(fleet: &Fleet, tier: &str) -> String {
    let text = format!(
        "services:
  api: {{command: [api], deploy: {{mode: global, labels: {{team: shop}}}}}}
  web: {{command: [web], deploy: {{replicas: 2, labels: {{team: shop, tier: {tier}}}}}}}
"
    );
    fleet.done(&["stack", "deploy", "-d", "-c", &fleet.folder.file("compose.yaml", text), "shop"]).out
}

#[test]
fn listings_take_dockers_filters_and_templates() {
    let fleet = Fleet::new();
    deploy(&fleet, "front");
    fleet.done(&["volume", "create", "cache"]);
    fleet.told(&["secret", "create", "-l", "team=shop", "key", "-"], "value");
    for (command, expected) in [
        ("service ls -q", "shop/api\nshop/web\n"),
        ("service ls -q -f name=shop_w -f name=shop_a", "shop/api\nshop/web\n"),
        ("service ls -q -f label=team=shop -f label=tier", "shop/web\n"),
        ("service ls -q -f name=shop_web -f mode=global", ""),
        ("service ls -q -f label=com.docker.stack.namespace=shop -f mode=global", "shop/api\n"),
        ("stack services shop -f name=shop_web --format {{.Name}}={{.Replicas}}", "shop_web=0/2\n"),
        ("stack ls --format json", "{\"Name\":\"shop\",\"Services\":\"2\"}\n"),
        (r"stack ls --format table{{.Name}}\t{{.Services}}", "NAME   SERVICES\nshop   2\n"),
        ("service ps shop_web -f desired-state=running --format {{.Name}}", "shop_web.1\nshop_web.2\n"),
        ("stack ps shop -q -f name=shop_web.2", "shop-web-2\n"),
        ("ps -q shop/web", "shop-web-1\nshop-web-2\n"),
        ("services ls -q", "shop/api\nshop/web\n"),
        ("stacks ls -q", "shop\n"),
        ("hosts list -q", ""),
        ("routes ls -q", ""),
        ("key ls -q", "admin\n"),
        ("rollout history -q shop/web", "1\n"),
        ("node ls -q -f role=manager", ""),
        ("volume ls -q -f dangling=true", "cache\n"),
        ("secret ls -f label=team --format {{.Name}}:{{.Labels}}", "key:team=shop\n"),
    ] {
        assert_eq!(fleet.done(&command.split(' ').collect::<Vec<_>>()).out, expected, "{command}");
    }
    assert_eq!(fleet.list(&["service", "ls", "--filter", "mode=global"]).len(), 1);
    for (flag, value, error) in [
        ("--filter", "colour=red", "use one of: id, label, mode, name"),
        ("--filter", "mode=daemon", "invalid value `daemon`"),
        ("--format", "{{.Nmae}}", "the fields are .ID, .Name"),
    ] {
        let said = fleet.remuda(&["service", "ls", flag, value]);
        assert!(said.code == 2 && said.out.is_empty() && said.err.contains(error), "{value}: {}", said.err);
    }
}

#[test]
fn a_stack_that_ls_selects_wins_over_the_verb() {
    let fleet = Fleet::new();
    deploy(&fleet, "front");
    fleet.done(&["up", "-d", "-f", &fleet.shop(1), "-s", "lsp"]);
    assert_eq!(fleet.done(&["services", "ls", "-q"]).out, "lsp/web\n");
    assert_eq!(fleet.done(&["routes", "ls"]).out, fleet.done(&["routes"]).out);
}

#[test]
fn a_change_prints_only_its_result_as_json() {
    let fleet = Fleet::new();
    deploy(&fleet, "front");
    for (command, pointer, expected) in [
        ("volume add cache --output json", "/name", "cache"),
        ("network add public --output json", "/name", "public"),
        ("secret add token -o json", "/name", "token"),
        ("secret inspect token -o json", "/name", "token"),
        ("config add page -o json", "/name", "page"),
        ("user add ann --password-stdin -o json", "/name", "ann"),
        ("member create ann --role member -o json", "/role", "member"),
        ("address create 203.0.113.10 -o json", "/0/address", "203.0.113.10"),
        ("scale shop/web=3 -d -o json", "/changes/0", "web: scale 2 -> 3"),
        ("service update --replicas 1 -d -o json shop_web", "/changes/0", "web: scale 3 -> 1"),
        ("stop shop/web -d -o json", "/0/name", "shop/web"),
        ("run --name shop/tool -d -o json --process date", "/changes/0", "tool: created"),
        ("env set placement=binpack -o json", "/placement", "binpack"),
    ] {
        let said = fleet.told(&command.split(' ').collect::<Vec<_>>(), "a value that is long enough");
        let result: Value = serde_json::from_str(&said.out).unwrap_or_else(|_| panic!("{command}: {said:?}"));
        assert_eq!(result.pointer(pointer).and_then(Value::as_str), Some(expected), "{command}: {result}");
    }
}

#[test]
fn service_labels_are_shown_and_change_without_replacing_containers() {
    let fleet = Fleet::new();
    deploy(&fleet, "front");
    let containers = fleet.list(&["ps"]);
    assert_eq!(deploy(&fleet, "edge"), "web: changed in place\n");
    let update = fleet.done(&["service", "update", "-d", "--service-label-rm", "team", "shop_web"]);
    assert_eq!(update.out, "web: changed in place\n");
    assert_eq!(fleet.list(&["ps"]), containers);
    let web: Value = serde_json::from_str(&fleet.done(&["service", "inspect", "shop_web"]).out).expect("an object");
    assert_eq!(web["labels"], serde_json::json!({"tier": "edge"}));
    assert!(fleet.done(&["export", "shop"]).out.contains("tier: edge"));
    assert_eq!(fleet.done(&["service", "ls", "--format", r#"{{.Label "tier"}}"#]).out, "\nedge\n");
}
