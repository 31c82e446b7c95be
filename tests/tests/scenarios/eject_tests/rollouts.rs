//! Releases that pass their health check and fail their clients, and canary steps.

use remuda_lab::wait_until;
use remuda_tests::figure;
use remuda_tests::stack::text;

use super::load::{Load, answers, failures};
use super::{App, LIMIT};

fn stack(mode: &str, more: &str) -> String {
    let script = serde_json::to_string(include_str!("server.py")).unwrap();
    format!(
        "services:
  web:
    command: [/usr/bin/python3, -c, {script}, {mode}]
    ports: ['8080:8000']
    deploy: {{replicas: 3, update_config: {{failure_action: rollback}}, rollback_config: {{monitor: 100ms}}}}
    x-remuda:
      health_check: {{port: 8001, interval: 500, healthy_threshold: 1}}
      http: [{{host: app.test, port: 8000, tls: false}}]
      {more}
  client:
    command: [sleep, '86400']
"
    )
}

fn with_ingress(name: &str, more: &str) -> App {
    let app = App::up(name, &stack("old", more));
    app.0.remuda(&["ingress", "enable"]).unwrap();
    let load = app.outside(80, 20);
    wait_until("the route is served", LIMIT, || answers(&load.next(5), "old") == 5).unwrap();
    app
}

fn pids(app: &App) -> Vec<u64> {
    let all = app.0.containers().unwrap();
    all.iter()
        .filter(|container| container["service"] == "web" && container["state"] == "running")
        .filter_map(|container| container["pid"].as_u64())
        .collect()
}

#[test]
#[ignore = "needs --full"]
fn a_release_that_resets_connections_or_returns_5xx_is_rolled_back_after_its_first_batch() {
    let app = with_ingress("judge", "");
    for (mode, port, reason) in [("reset", 0, "failed"), ("reset", 8080, "failed"), ("error", 80, "returned 5xx")] {
        let load = if port == 0 { app.inside(100) } else { app.outside(port, 100) };
        load.next(100);
        let before = pids(&app);
        let error = app.0.deploy("app", &stack(mode, "")).expect_err("the release is rejected").to_string();
        println!("{error}");
        assert!(
            error.contains("rolled back") && error.contains(&format!("the new containers {reason}")),
            "port {port}"
        );
        assert_eq!(pids(&app).iter().filter(|pid| before.contains(pid)).count(), 2, "port {port}");
        let results = load.stop();
        let bad = failures(&results) + answers(&results, "error");
        figure::count(&format!("requests lost to a release that does `{mode}`, port {port}, 100 per second"), bad);
    }
    let load = app.inside(100);
    load.next(100);
    figure::seconds("a good release under traffic", app.0.deploy("app", &stack("new", "")).unwrap());
    assert_eq!(failures(&load.stop()), 0);
}

#[test]
#[ignore = "needs --full"]
fn a_canary_gets_its_share_on_every_path_and_then_replaces_the_rest() {
    const STEPS: &str = "canary: [{weight: 10, pause: 20s}, {weight: 50, pause: 1s}]";
    let app = with_ingress("canary", STEPS);
    let file = app.0.file("next.yml", &stack("new", STEPS)).unwrap();
    app.0.remuda(&["up", "--detach", "-f", &file.display().to_string(), "-s", "app"]).unwrap();
    wait_until("the first step begins", LIMIT, || !app.events("service-canary").is_empty()).unwrap();
    app.wait_for_addresses(1);
    let loads = [app.inside(100), app.outside(8080, 100), app.outside(80, 100)];
    loads[0].next(600);
    app.prints(&["why", "app/web"], &["serving (10%)", "serving (45%)"]);
    let service: serde_json::Value = serde_json::from_str(&app.0.remuda(&["inspect", "app/web"]).unwrap()).unwrap();
    assert!(text(&service["change"], "waiting_for").starts_with("canary step 1 of 2"), "{service}");
    for (path, results) in ["VIP", "published port", "ingress"].into_iter().zip(loads.map(Load::stop)) {
        let percent = answers(&results, "new") * 100 / results.len();
        figure::count(&format!("percent of a 10% canary through the {path}"), percent);
        assert!(
            (4..=17).contains(&percent) && failures(&results) == 0,
            "{path}: {percent}%, {} failed",
            failures(&results)
        );
    }
    app.0.remuda(&["wait", "app/web"]).unwrap();
    app.wait_for_addresses(3);
    assert_eq!((app.events("service-canary").len(), answers(&app.inside(100).next(50), "new")), (3, 50));
}
