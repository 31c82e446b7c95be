//! A catalog entry on a real fleet: it is installed and upgraded with the CLI, and its containers read the metadata API.

use std::process::Command;

use remuda_lab::netns;
use remuda_tests::stack::{Fleet, text};

const COMPOSE: &str = "services:
  web:
    command: [sleep, '86400']
    labels: {release: '{{ .Release.Version }}'}
";

fn publish(fleet: &Fleet, directory: u32) {
    let folder = format!("repository/templates/shop/{directory}");
    std::fs::create_dir_all(fleet.lab.dir().join(&folder)).unwrap();
    fleet.file(&format!("{folder}/docker-compose.yml.tpl"), COMPOSE).unwrap();
    let rancher = format!(
        "catalog:\n  version: v{directory}\n  questions: [{{variable: COLOR, required: true}}]\n\
         services:\n  web: {{scale: 2, metadata: {{color: '${{COLOR}}'}}}}\n"
    );
    fleet.file(&format!("{folder}/rancher-compose.yml"), &rancher).unwrap();
    let script = "git init -q && git add . && git -c user.name=Ann -c user.email=ann@example.org commit -qm change";
    let status = Command::new("sh").args(["-c", script]).current_dir(fleet.lab.dir().join("repository")).status();
    assert!(status.unwrap().success());
}

#[test]
fn an_installed_entry_reads_its_metadata_and_is_upgraded() {
    let fleet = Fleet::up("catalog", 2).unwrap();
    publish(&fleet, 0);
    fleet.remuda(&["catalog", "add", "team", &fleet.lab.dir().join("repository").display().to_string()]).unwrap();
    assert!(fleet.remuda(&["catalog", "ls"]).unwrap().contains("team/shop"));
    assert!(fleet.remuda(&["catalog", "install", "shop"]).unwrap_err().to_string().contains("COLOR"));
    fleet.remuda(&["catalog", "install", "shop", "--set", "COLOR=bay"]).unwrap();

    // Requests are sent only from a container, and only once it is certain that its lab host has the address itself.
    for container in fleet.containers().unwrap() {
        let host = fleet.lab.host(text(&container, "host")).unwrap();
        let route = netns::output(&host.netns, &["ip", "route", "get", "169.254.169.250"]).unwrap();
        assert!(route.starts_with("local "), "{route}");
    }
    let get = |container: &str, path: &str| {
        let url = format!("http://rancher-metadata/latest/{path}");
        fleet.remuda(&["exec", container, "--", "curl", "-sSf", "--noproxy", "*", "--max-time", "20", &url])
    };
    for name in ["shop-web-1", "shop-web-2"] {
        assert_eq!(get(name, "self/container/name").unwrap().trim(), name);
    }
    assert_eq!(get("shop-web-1", "self/service/metadata/color").unwrap().trim(), "bay");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| get("shop-web-1", "self/service/scale?wait=true&value=2"));
        fleet.remuda(&["scale", "shop/web=3"]).unwrap();
        assert_eq!(waiting.join().unwrap().unwrap().trim(), "3");
    });

    publish(&fleet, 1);
    assert_eq!(fleet.list(&["catalog", "ls", "--installed"]).unwrap()[0]["upgrades"][0], "v1");
    fleet.remuda(&["catalog", "upgrade", "shop"]).unwrap();
    assert_eq!(get("shop/web", "self/container/labels/release").unwrap().trim(), "v1");

    fleet.remuda(&["env", "set", "metadata=false"]).unwrap();
    let is_closed = || !netns::output(&fleet.lab.host("h1").unwrap().netns, &["ss", "-ltn"]).unwrap().contains(":8449");
    fleet.wait("the listener to close", |_| is_closed().then_some(())).unwrap();
}
