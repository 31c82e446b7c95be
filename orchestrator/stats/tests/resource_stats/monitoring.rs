//! Service discovery, and the example files in `deploy/monitoring`.

mod resource_stats {
    use std::io::Write;
    use std::path::{Path, PathBuf};
    use std::process::{Command, Stdio};

    use remuda_api::resource::Service;
    use remuda_stats::discovery::{Role, targets};
    use remuda_stats::{Statistics, metrics};
    use serde_json::{Value, json};

    use crate::fixture::{START_MS, deploy, edit, fleet, sample, view};

    fn path(name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(name)
    }

    fn read(name: &str) -> String {
        std::fs::read_to_string(path(name)).unwrap()
    }

    fn promtool(arguments: &[&str], input: &str) {
        let mut command = Command::new("promtool");
        command.args(arguments).current_dir(path("deploy/monitoring"));
        let started = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let Ok(mut child) = started else { return remuda_lab::skip("promtool is not installed") };
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        assert!(output.status.success(), "promtool {arguments:?}: {}", String::from_utf8_lossy(&text));
    }

    #[test]
    fn the_reference_lists_the_metrics_of_an_environment() {
        let page = path("docs/reference/metrics.md");
        let all = [&metrics::ALL, remuda_stats::backend_metrics::ALL].concat();
        assert_eq!(remuda_sys::metrics::reference::check_page(&page, "environment", &all), Ok(()));
    }

    /// Other tests keep the reference equal to what the server and the agent expose.
    #[test]
    fn the_dashboard_and_the_alerts_use_only_metrics_that_exist() {
        let reference = read("docs/reference/metrics.md");
        for file in ["grafana-dashboard.json", "alerts.yml"] {
            let text = read(&format!("deploy/monitoring/{file}"));
            let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            let names: Vec<&str> = words.filter(|word| word.starts_with("remuda_")).collect();
            let unknown: Vec<_> = names.iter().filter(|name| !reference.contains(&format!("| `{name}` |"))).collect();
            assert!(names.len() > 10 && unknown.is_empty(), "{file} uses {unknown:?}");
        }
    }

    #[test]
    fn promtool_accepts_the_examples_and_the_alerts_fire_as_intended() {
        promtool(&["check", "config", "--syntax-only", "prometheus.yml"], "");
        promtool(&["check", "rules", "alerts.yml"], "");
        promtool(&["test", "rules", "alerts-test.yml"], "");
        let dashboard: Value = serde_json::from_str(&read("deploy/monitoring/grafana-dashboard.json")).unwrap();
        let queries =
            dashboard["panels"].as_array().unwrap().iter().filter_map(|panel| panel["targets"].as_array()).flatten();
        let rule = |(n, query): (usize, &Value)| json!({"record": format!("panel{n}"), "expr": query["expr"].as_str().unwrap().replace("$__rate_interval", "1m")});
        let rules: Vec<Value> = queries.enumerate().map(rule).collect();
        assert!(rules.len() > 10);
        promtool(
            &["check", "rules", "/dev/stdin"],
            &json!({"groups": [{"name": "panels", "rules": rules}]}).to_string(),
        );
    }

    #[test]
    fn an_environment_exposes_replicas_usage_and_hosts() {
        let (mut state, statistics) = (fleet(1), Statistics::default());
        deploy(&mut state, "shop/web", &[1]);
        statistics.report(&state, 1, Some(&sample(&[("shop-web-1", 250, 2)])), START_MS);
        let web = view(&state, &state.services[&1]);
        let job = Service { name: "migrate".into(), completed: Some(1), ..web.clone() };
        let text = metrics::encode(&state, &statistics, &[web, job], START_MS);
        for (name, value) in
            [("replicas_desired", "3"), ("replicas_healthy", "1"), ("cpu_cores", "0.25"), ("oom_kills_total", "2")]
        {
            assert!(
                text.contains(&format!("\nremuda_service_{name}{{stack=\"shop\",service=\"web\"}} {value}\n")),
                "{text}"
            );
        }
        assert!(text.contains("\nremuda_host_ready{host=\"h1\"} 1\n") && !text.contains("migrate"), "{text}");
        promtool(&["check", "metrics"], &text);
    }

    #[test]
    fn completed_containers_are_not_desired() {
        let mut state = fleet(1);
        deploy(&mut state, "shop/migrate", &[1, 1, 1]);
        state.containers.values_mut().for_each(|container| std::sync::Arc::make_mut(container).is_done = true);
        let text = metrics::encode(&state, &Statistics::default(), &[view(&state, &state.services[&1])], START_MS);
        assert!(text.contains("\nremuda_service_replicas_desired{stack=\"shop\",service=\"migrate\"} 0\n"), "{text}");
    }

    #[test]
    fn each_role_lists_its_targets() {
        let mut state = fleet(1);
        let [web, db] = ["shop/web", "shop/db"].map(|path| deploy(&mut state, path, &[1]));
        edit(&mut state, web).spec.labels.insert("prometheus.io/port".into(), "9100".into());
        edit(&mut state, db).spec.labels.insert("prometheus.io/port".into(), "many".into());
        let urls = |role| -> Vec<String> {
            let groups = targets(&state, role, "fleet.example:8443", 9000).into_iter();
            groups
                .map(|group| group.targets[0].clone() + group.labels.get("__metrics_path__").map_or("", String::as_str))
                .collect()
        };
        let paths = ["/metrics", "/v1/metrics", "/v1/hosts/h1/metrics"];
        assert_eq!(urls(Role::Fleet), paths.map(|path| format!("fleet.example:8443{path}")));
        assert_eq!(urls(Role::Server), urls(Role::Fleet)[..2]);
        assert_eq!(urls(Role::Agents), ["192.0.2.1:9000"]);
        assert_eq!(urls(Role::Containers), ["10.42.0.0:9100/metrics"]);
    }
}
