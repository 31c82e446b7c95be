//! Services that are made, changed and written down without their file.

use serde_json::Value;

use super::Fleet;

#[test]
fn what_runs_is_written_as_a_file_that_changes_nothing() {
    let fleet = Fleet::new();
    let text = "services:
  web:
    command: [sh, -c, 'echo $$HOME']
    ports: ['8080:80']
    deploy: {replicas: 2, update_config: {delay: 3s}}
    x-remuda: {sidekicks: [log]}
  log: {command: [log], network_mode: 'service:web'}
  work: {command: [work], deploy: {mode: replicated-job}, secrets: [key]}
secrets: {key: {file: ./key.txt}}
";
    fleet.folder.file("key.txt", "hush");
    fleet.done(&["up", "-f", &fleet.folder.file("a.yaml", text), "-s", "shop", "-d"]);
    fleet.done(&["scale", "shop/web=3", "-d"]);
    let exported = fleet.done(&["export", "shop"]).out;
    let again = fleet.done(&["up", "-f", &fleet.folder.file("b.yaml", &exported), "-s", "shop", "-d"]);
    assert_eq!(again.out, "no changes\n", "{exported}");
    assert!(!exported.contains("hush"), "{exported}");
    let folder = fleet.folder.path().join("two").display().to_string();
    assert_eq!(fleet.done(&["export", "shop", "--rancher", &folder]).out.lines().count(), 2);
    let two = format!("{folder}/docker-compose.yml");
    assert_eq!(fleet.done(&["up", "-f", &two, "-d"]).out, "no changes\n", "rancher-compose.yml lies beside it");
    assert_eq!(fleet.remuda(&["export", "shop", "--rancher", &folder]).code, 1, "what is there stays");
    assert_eq!(fleet.done(&["service", "update", "--replicas", "3", "-d", "shop/web"]).out, "no changes\n");
    assert_eq!(fleet.remuda(&["export", "none"]).code, 1);
}

#[test]
fn a_service_is_made_changed_restarted_and_removed_without_a_file() {
    let fleet = Fleet::new();
    fleet.done(&["run", "--name", "shop/web", "-p", "8080:80", "-e", "A=$B", "-d", "--process", "sleep", "5"]);
    let again = fleet.remuda(&["run", "--name", "shop/web", "-d", "nginx"]);
    assert!(again.code == 1 && again.err.contains("service shop/web already exists"), "{}", again.err);
    assert_eq!(fleet.remuda(&["run", "--name", "web", "nginx"]).code, 2);
    assert_eq!(fleet.remuda(&["run", "--name", "shop/x", "-p", "99999", "nginx"]).code, 2);
    let spec = || -> Value { serde_json::from_str(&fleet.done(&["export", "shop", "-o", "spec"]).out).expect("JSON") };
    assert_eq!(spec()["services"]["web"]["environment"], serde_json::json!({"A": "$B"}));
    let change = ["service", "update", "--env-add", "C=1", "--env-rm", "A", "--replicas", "2", "-d", "shop_web"];
    assert!(fleet.done(&change).out.contains("scale 1 -> 2"));
    assert_eq!(spec()["services"]["web"]["environment"], serde_json::json!({"C": "1"}));
    let unknown = fleet.remuda(&["service", "update", "--env-rm", "A", "-d", "shop_web"]);
    assert!(unknown.code == 1 && unknown.err.contains("no variable `A`"), "{}", unknown.err);
    assert_eq!(fleet.done(&["service", "update", "--replicas", "2", "-d", "shop_web"]).out, "no changes\n");
    let forced = fleet.done(&["service", "update", "--force", "-d", "shop_web"]).out;
    assert_eq!(forced, fleet.done(&["restart", "shop", "-d"]).out.replace("shop/", ""));
    assert!(forced.contains("containers replaced"), "{forced}");
    fleet.done(&["rm", "shop/web"]);
    assert_eq!(fleet.list(&["services"]).len(), 0);
    assert_eq!(fleet.remuda(&["rm", "shop"]).code, 1);
}

#[test]
fn what_is_stopped_stays_so_and_what_does_not_exist_has_a_likeness() {
    let fleet = Fleet::new();
    let compose = fleet.shop(2);
    fleet.done(&["up", "-d", "-f", &compose, "-s", "shop"]);
    assert_eq!(fleet.done(&["stop", "shop"]).out, "shop/web: stopped\n");
    assert_eq!(fleet.list(&["services"])[0]["state"], "inactive");
    let again = fleet.done(&["up", "-f", &compose, "-s", "shop"]);
    assert!(again.err.contains("stopped manually: start it with `remuda start shop/web`"), "{}", again.err);
    assert_eq!(fleet.done(&["start", "-d", "shop/web"]).out, "shop/web: started\n");
    let unknown = fleet.remuda(&["stop", "shop/wed"]);
    assert!(unknown.code == 1 && unknown.err.contains("did you mean"), "{}", unknown.err);
    assert_eq!(fleet.remuda(&["volume", "rm", "none"]).code, 1);
}

#[test]
fn a_volume_is_created_once_and_belongs_to_no_stack() {
    let fleet = Fleet::new();
    assert!(fleet.list(&["volume", "ls"]).is_empty());
    assert_eq!(
        fleet.done(&["volume", "create", "--opt", "type=tmpfs", "--opt", "device=tmpfs", "cache"]).out,
        "cache\n"
    );
    let held = fleet.list(&["volume", "ls"]);
    assert_eq!((&held[0]["name"], &held[0]["stack"], &held[0]["host"]), (&"cache".into(), &Value::Null, &Value::Null));
    let again = fleet.remuda(&["volume", "create", "cache"]);
    assert!(again.code == 1 && again.err.contains("volume `cache` already exists"), "{}", again.err);
    let bad = fleet.remuda(&["volume", "create", "a b"]);
    assert!(bad.code == 1 && bad.err.contains("must start with a letter"), "{}", bad.err);
    let file = fleet.folder.file("ci.key", fleet.done(&["key", "create", "ci", "--no-host-access"]).out);
    let bind = ["volume", "create", "--opt", "type=none", "--opt", "o=bind", "--opt", "device=/etc", "etc"];
    assert_eq!(fleet.remuda(&[&bind[..], &["--key-file", &file]].concat()).code, 1, "it leads to the host");
    fleet.done(&["volume", "rm", "cache"]);
    assert!(fleet.list(&["volume", "ls"]).is_empty());
}

#[test]
fn names_are_known_by_their_beginnings_and_one_container_is_replaced_alone() {
    let fleet = Fleet::new();
    fleet.done(&["up", "-d", "-f", &fleet.shop(2), "-s", "shop"]);
    assert!(fleet.done(&["scale", "-d", "shop/w=3"]).err.contains("shop/web: scaling to 3"));
    assert_eq!(fleet.done(&["stop", "-d", "sh"]).out, "shop/web: stopped\n");
    assert_eq!(fleet.done(&["start", "-d", "shop_w"]).out, "shop/web: started\n");
    assert_eq!(fleet.done(&["restart", "-d", "shop-web-2"]).out, "shop-web-2: replaced\n");
    let alone = fleet.remuda(&["stop", "shop_web.2"]);
    assert!(alone.code == 1 && alone.err.contains("remuda scale shop/web=N"), "{}", alone.err);
    let several = fleet.remuda(&["restart", "shop-web"]);
    assert!(several.code == 1 && several.err.contains("could be `shop-web-1`, `shop-web-2`"), "{}", several.err);
    let services = fleet.done(&["service", "ls"]).out;
    assert!(
        services.starts_with("ID        NAME      MODE") && services.contains("shop_web  replicated"),
        "{services}"
    );
    let tasks = fleet.done(&["stack", "ps", "shop"]).out;
    assert!(tasks.contains("DESIRED STATE") && tasks.contains("shop_web.1"), "{tasks}");
}

#[test]
fn a_forced_update_replaces_containers_also_with_a_change_in_place() {
    let fleet = Fleet::new();
    fleet.done(&["up", "-f", &fleet.folder.file("a.yaml", "services: {web: {command: [web]}}"), "-s", "shop", "-d"]);
    let update = fleet.done(&["service", "update", "-d", "--force", "--service-label-add", "a=b", "shop/web"]);
    assert_eq!(update.out, "web: changed in place\nweb: containers replaced\n");
}

#[test]
fn label_flags_change_container_labels_and_name_the_flags_with_dockers_meaning() {
    let fleet = Fleet::new();
    fleet.done(&["up", "-f", &fleet.folder.file("a.yaml", "services: {web: {command: [web]}}"), "-s", "shop", "-d"]);
    let update = |flag: &str, value: &str| {
        let said = fleet.done(&["service", "update", "-d", flag, value, "shop/web"]);
        let spec: Value = serde_json::from_str(&fleet.done(&["export", "shop", "-o", "spec"]).out).expect("JSON");
        (said.err, ["labels", "service_labels"].map(|field| spec["services"]["web"][field]["a"].clone()))
    };
    let (notes, labels) = update("--service-label-add", "a=service");
    assert!(!notes.contains("container labels"), "{notes}");
    assert_eq!(labels, [Value::Null, Value::from("service")]);
    let (notes, labels) = update("--label-add", "a=container");
    assert!(notes.contains("container labels; for Docker's meaning, use --service-label-add\n"), "{notes}");
    assert_eq!(labels, [Value::from("container"), Value::from("service")]);
    let (notes, labels) = update("--label-rm", "a");
    assert!(notes.contains("container labels; for Docker's meaning, use --service-label-rm\n"), "{notes}");
    assert_eq!(labels, [Value::Null, Value::from("service")]);
}

#[test]
fn an_update_rejects_replicas_for_a_service_that_scales_automatically() {
    let fleet = Fleet::new();
    let text = "services: {web: {command: [web], x-remuda: {autoscale: {min: 2, max: 6, cpu: 70}}}}";
    fleet.done(&["up", "-f", &fleet.folder.file("a.yaml", text), "-s", "shop", "-d"]);
    let said = fleet.remuda(&["service", "update", "-d", "--replicas", "5", "shop/web"]);
    assert!(said.code == 2 && said.err.contains("scales automatically"), "{said:?}");
}
