//! Every row is read, printed and located through the crate's public functions.

use std::collections::BTreeMap;

use remuda_api::spec::ServiceSpec;
use serde_json::{Value, json};

use super::rows;
use crate::{SourceFile, Sources, fields, load, locate, print, to_yaml};

/// A value for each key, in its printed form. None is the default.
const EXAMPLES: &str = r#"{
    "entrypoint": [], "command": ["run"],
    "environment": {"A": "b"}, "user": "1000", "working_dir": "/srv", "hostname": "box",
    "stop_grace_period": "1500ms", "stop_signal": "SIGQUIT",
    "read_only": true, "tty": true, "stdin_open": true, "init": true, "privileged": true, "oom_kill_disable": true,
    "cap_add": ["NET_ADMIN"], "cap_drop": ["CHOWN"], "device_cgroup_rules": ["c 1:3 mr"],
    "sysctls": ["net.core.somaxconn=1024"], "extra_hosts": ["db:192.0.2.1"],
    "dns": ["192.0.2.53"], "dns_search": ["example.com"], "dns_opt": ["ndots:2"],
    "group_add": ["audio"], "storage_opt": ["size=1G"],
    "pid": "host", "ipc": "shareable", "userns_mode": "host", "uts": "host",
    "pull_policy": "always", "platform": "linux/arm64", "cpuset": "0-1", "domainname": "example.com",
    "cgroup_parent": "apps", "runtime": "runsc", "security_opt": ["no-new-privileges:true"],
    "devices": [{"source": "/dev/fuse", "target": "/dev/f", "permissions": "rw"}],
    "ulimits": {"nofile": {"soft": 1, "hard": 2}},
    "shm_size": "128M", "cpu_shares": 512, "oom_score_adj": -500,
    "x-remuda.drain_timeout_ms": 0, "x-remuda.start_on_create": false, "x-remuda.retain_ip": true,
    "x-remuda.weight": 7, "x-remuda.balance": "source", "x-remuda.affinity_timeout": "90s",
    "x-remuda.warmup": "45s", "x-remuda.prefer": "node.labels.zone", "x-remuda.dsr": false,
    "x-remuda.source_ranges": ["192.0.2.0/24"], "x-remuda.client_rate": 50,
    "x-remuda.host_firewall": true, "x-remuda.link_local": true,
    "x-remuda.eject": true, "x-remuda.canary": [{"weight": 10, "pause": "5s"}], "x-remuda.rollout_analysis": false,
    "x-remuda.dns.order": "nearest", "x-remuda.dns.limit": 2, "x-remuda.dns.ttl": 0,
    "x-remuda.dns.when_empty": "last_resort", "x-remuda.dns.include_unhealthy": true, "x-remuda.dns.rescue": true
}"#;

fn pointer(path: &str) -> String {
    format!("/services/web/{}", path.replace('.', "/"))
}

#[test]
fn every_row_is_read_printed_and_located() {
    let (examples, env) = (EXAMPLES.parse::<Value>().unwrap(), BTreeMap::new());
    assert!(examples.as_object().unwrap().keys().eq(rows().map(|row| row.path)), "each row needs one example");
    let without = json!({"services": {"web": ServiceSpec::default()}});
    for row in rows() {
        let (path, example) = (row.path, &examples[row.path]);
        let mut tree = json!({"services": {"web": {"image": "nginx"}}});
        *path.split('.').fold(&mut tree["services"]["web"], |parent, key| &mut parent[key]) = example.clone();
        if row.key == "affinity_timeout" {
            tree["services"]["web"]["x-remuda"]["balance"] = "source".into();
        }
        let files = [SourceFile { path: "compose.yaml".into(), text: to_yaml(&tree).unwrap() }];
        let sources = Sources::new(&files, &env, "shop");

        let spec = load(&sources).unwrap_or_else(|problems| panic!("{path}: {problems:?}")).spec;
        assert_ne!(json!(spec).pointer(&pointer(row.field)), without.pointer(&pointer(row.field)), "{path}");

        assert_eq!(print(&spec).pointer(&pointer(path)), Some(example), "{path}");

        let found =
            locate(&sources, &fields::of_stack_field(&format!("services.web.{}", row.field))).remove(0).unwrap();
        assert_eq!(found.field, format!("services.web.{path}"));
        let line = files[0].text.lines().nth(found.at.line as usize - 1).unwrap();
        assert!(line.trim_start().starts_with(&format!("{}:", row.key)), "{path}: {line}");
    }
}
