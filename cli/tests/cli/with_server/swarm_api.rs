//! The real `docker` CLI against `remuda docker-api` and a server without hosts.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, ChildStderr, Command, Stdio};

use serde_json::{Value, json};

use super::Fleet;

const STACK: &str = r#"version: "3.8"
services:
  web:
    image: localhost/web
    command: [serve, "$$HOME"]
    environment: {B: "2", A: "1"}
    ports: ["8080:80"]
    networks: [default, back]
    volumes: ["data:/z", "/srv:/a:ro"]
    secrets: [word]
    configs: [{source: page, target: /index.html}]
    healthcheck: {test: "true", interval: 2s}
    deploy:
      replicas: 2
      labels: {team: shop}
      resources: {limits: {cpus: "0.5", memory: 64M}}
      update_config: {order: start-first}
  db: {image: "localhost/db:1", command: [db], networks: [back], deploy: {mode: global}}
networks: {back: {internal: true}}
volumes: {data: {}}
secrets: {word: {file: word.txt}}
configs: {page: {file: word.txt}}
"#;

/// A relay, and the `docker` program that uses it.
struct Docker {
    relay: Child,
    /// The relay prints warnings here.
    _stderr: BufReader<ChildStderr>,
    socket: PathBuf,
    program: PathBuf,
}

impl Docker {
    fn start(fleet: &Fleet, program: PathBuf, key_file: Option<&str>) -> Docker {
        let ready = &fleet.server.as_ref().expect("it runs").ready;
        let socket = fleet.folder.path().join("docker.sock");
        let mut command = Command::new(env!("CARGO_BIN_EXE_remuda"));
        command.args(["docker-api", "--listen", &format!("unix://{}", socket.display())]).env_clear();
        command.env("REMUDA_API", format!("https://{}", ready.listen)).env("REMUDA_CA", &ready.ca_path);
        command.env("REMUDA_KEY_FILE", key_file.map_or_else(|| ready.key_path.clone(), PathBuf::from));
        let mut relay = command.stderr(Stdio::piped()).spawn().expect("remuda starts");
        let (mut stderr, mut line) = (BufReader::new(relay.stderr.take().expect("piped")), String::new());
        stderr.read_line(&mut line).expect("a line");
        assert!(line.contains("DOCKER_HOST=unix://"), "{line}");
        Docker { relay, _stderr: stderr, socket, program }
    }

    /// Whether the command succeeded, and all its output.
    fn run(&self, line: &str) -> (bool, String) {
        let folder = self.socket.parent().expect("a folder");
        let mut command = Command::new(&self.program);
        command.args(line.split(' ')).current_dir(folder).env_clear().env("DOCKER_CONFIG", folder);
        let output = command.env("DOCKER_HOST", format!("unix://{}", self.socket.display())).output().expect("docker");
        (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned())
    }

    fn done(&self, line: &str) -> String {
        let (is_done, output) = self.run(line);
        assert!(is_done, "{} {line}: {output}", self.program.display());
        output
    }

    fn fails(&self, line: &str, expected: &str) {
        let (is_done, output) = self.run(line);
        assert!(!is_done && output.contains(expected), "{} {line}: {output}", self.program.display());
    }

    fn inspect(&self, kind: &str, name: &str) -> Value {
        serde_json::from_str::<Value>(&self.done(&format!("{kind} inspect {name}"))).expect("JSON")[0].take()
    }

    fn raw(&self, request: &str, body: &Value) -> String {
        let (mut stream, body) = (UnixStream::connect(&self.socket).expect("a connection"), body.to_string());
        let head = format!("{request} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\nContent-Length: {}", body.len());
        write!(stream, "{head}\r\n\r\n{body}").expect("it is sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        response
    }
}

impl Drop for Docker {
    fn drop(&mut self) {
        drop(self.relay.kill().and_then(|()| self.relay.wait()));
    }
}

/// Runs `test` with each `docker` on `PATH`, which often has the distribution's beside a newer one.
fn with_each_docker(test: fn(&Fleet, Docker)) {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).filter_map(|folder| folder.join("docker").canonicalize().ok());
    let programs: std::collections::BTreeSet<PathBuf> = found.collect();
    if programs.is_empty() {
        remuda_lab::skip("the docker CLI is not installed");
    }
    for program in programs {
        let fleet = Fleet::new();
        fleet.folder.file("word.txt", "first");
        test(&fleet, Docker::start(&fleet, program, None));
    }
}

fn replacements(fleet: &Fleet) -> usize {
    fleet.done(&["events"]).out.matches("containers replaced").count()
}

#[test]
fn a_stack_is_deployed_twice_and_removed() {
    with_each_docker(|fleet, docker| {
        fleet.folder.file("shop.yml", STACK);
        docker.done("stack deploy -c shop.yml shop");
        let first = docker.inspect("service", "shop_web");
        docker.done("stack deploy -c shop.yml shop");
        let second = docker.inspect("service", "shop_web");
        assert_eq!((&second["Spec"], replacements(fleet)), (&first["Spec"], 0));
        assert!(second["PreviousSpec"].is_object() && first["PreviousSpec"].is_null());
        assert_eq!(first["Spec"]["TaskTemplate"]["ContainerSpec"]["Args"], json!(["serve", "$HOME"]));
        assert_eq!(docker.done("stack ls --format {{.Name}}:{{.Services}}"), "shop:2");
        let services = docker.done("stack services shop --format {{.Name}}:{{.Mode}}:{{.Replicas}}:{{.Ports}}");
        assert_eq!(services, "shop_db:global:0/0:\nshop_web:replicated:0/2:*:8080->80/tcp");
        assert_eq!(docker.done("stack ps shop --format {{.Name}}"), "shop_web.1\nshop_web.2");
        assert_eq!(docker.inspect("network", "shop_back")["Internal"], true);
        assert!(docker.done("service inspect --pretty shop_web").contains("shop_word"));
        docker.fails("secret rm shop_word", "is used by shop/web");
        docker.fails("network rm shop_back", "is in use");
        fleet.folder.file("word.txt", "second");
        docker.fails("stack deploy -c shop.yml shop", "only updates to labels are allowed");
        fleet.done(&["up", "-d", "-f", &fleet.folder.file("shop.yml", STACK), "-s", "shop"]);
        assert_eq!(replacements(fleet), 1, "only for the new secret");
        docker.done("stack rm shop");
        for listing in ["service ls -q", "secret ls -q", "config ls -q", "network ls -q --filter driver=overlay"] {
            assert_eq!(docker.done(listing), "", "{listing}");
        }
    });
}

#[test]
fn a_stack_from_remuda_up_is_scaled_and_deployed_again_without_a_restart() {
    with_each_docker(|fleet, docker| {
        fleet.done(&["up", "-d", "-f", &fleet.folder.file("shop.yml", STACK), "-s", "shop"]);
        let before = fleet.done(&["export", "shop"]).out;
        docker.done("service scale -d shop_web=3");
        assert_eq!(fleet.list(&["ps", "shop/web"]).len(), 3);
        docker.done("stack deploy -c shop.yml shop");
        assert_eq!(fleet.done(&["export", "shop"]).out, before);
        assert_eq!(replacements(fleet), 0);
        docker.done("stack rm shop");
        assert_eq!(fleet.list(&["stacks"]).len(), 0);
    });
}

#[test]
fn a_service_is_created_updated_and_rolled_back() {
    with_each_docker(|fleet, docker| {
        docker.done("network create -d overlay --label a=b public");
        docker.done("secret create word word.txt");
        docker.done("config create --label a=b page word.txt");
        assert_eq!(docker.inspect("config", "page")["Spec"]["Data"], "Zmlyc3Q=");
        assert_eq!(docker.inspect("secret", "word")["Spec"].get("Data"), None);
        let create = "service create -d --name web --network public --secret word --config page -p 80 -e A=1 \
                      --mount type=volume,src=data,dst=/data --constraint node.labels.zone==a localhost/web:1 serve";
        let id = docker.done(create);
        docker.fails(create, "already exists");
        let first = docker.inspect("service", "web");
        assert!(id.starts_with(first["ID"].as_str().expect("an ID")), "{id}");
        assert_eq!(first["Endpoint"]["Ports"][0]["PublishedPort"], 30_000);
        docker.done("service update -d --label-add team=shop web");
        assert_eq!(replacements(fleet), 0);
        let labelled = docker.inspect("service", "web");
        docker.done("service update -d --image localhost/web:2 --env-rm A --secret-rm word web");
        assert_eq!(docker.done("service ls --format {{.Name}}:{{.Image}}"), "web:localhost/web:2");
        docker.done("service rollback -d web");
        assert_eq!(docker.inspect("service", "web")["Spec"], labelled["Spec"]);
        let stale = format!("POST /v1.41/services/web/update?version={}", first["Version"]["Index"]);
        assert!(docker.raw(&stale, &first["Spec"]).contains("update out of sequence"));
        let before = replacements(fleet);
        docker.done("service update -d --force web");
        assert_eq!(replacements(fleet), before + 1);
        // `ann:horse` in base64.
        fleet.folder.file("config.json", r#"{"auths": {"localhost": {"auth": "YW5uOmhvcnNl"}}}"#);
        docker.done("service update -d --with-registry-auth web");
        assert_eq!(fleet.list(&["registry", "ls"]), [json!({"address": "localhost", "username": "ann"})]);
        docker.done("service rm web");
        for removal in ["network rm public", "secret rm word", "config rm page"] {
            docker.done(removal);
        }
        docker.fails("service inspect web", "no such service");
    });
}

#[test]
fn keys_are_read_in_any_case_and_what_was_sent_is_returned() {
    with_each_docker(|fleet, docker| {
        let post = |path: &str, body: Value| {
            let response = docker.raw(&format!("POST /v1.41/{path}"), &body);
            assert!(response.starts_with("HTTP/1.1 20"), "{path}: {response}");
        };
        post("networks/create", json!({"name": "front", "attachable": true, "options": {"name": "a"}, "IPAM": null}));
        let network = docker.inspect("network", "front");
        assert_eq!([&network["Attachable"], &network["Options"]], [&json!(true), &json!({"name": "a"})]);
        post("secrets/create", json!({"name": "word", "data": "YQ==", "labels": {"data": "b"}}));
        assert_eq!(docker.inspect("secret", "word")["Spec"]["Labels"], json!({"data": "b"}));

        let container = json!({"image": "localhost/web", "args": ["serve"], "env": null});
        let task = json!({"containerspec": container, "placement": {"constraints": ["node.role==manager"]}});
        post("services/create", json!({"name": "all", "tasktemplate": task, "mode": {"global": {}}}));
        post("services/create", json!({"name": "web", "tasktemplate": task, "networks": [{"target": "front"}]}));
        let mut web = docker.inspect("service", "web");
        web["Spec"]["Mode"]["replicated"] = json!({"replicas": 0});
        post(&format!("services/web/update?version={}", web["Version"]["Index"]), web["Spec"].take());
        assert_eq!(docker.done("service ls --format {{.Mode}}:{{.Replicas}}"), "global:0/0\nreplicated:0/0");
        assert_eq!(docker.inspect("service", "web")["PreviousSpec"]["Mode"]["Replicated"]["Replicas"], 1);

        fleet.done(&["scale", "-d", "standalone/web=3"]);
        docker.done("service update -d --label-add a=b web");
        let spec = docker.inspect("service", "web")["Spec"].take();
        assert_eq!(spec["Mode"]["Replicated"]["Replicas"], 3);
        assert_eq!(spec["TaskTemplate"]["Placement"]["Constraints"], json!(["node.role==manager"]));
        assert_eq!((&spec["TaskTemplate"]["Networks"][0]["Target"], replacements(fleet)), (&network["Id"], 0));
    });
}

#[test]
fn the_relay_outlives_a_client_that_leaves_before_the_response() {
    with_each_docker(|_, docker| {
        let mut stream = UnixStream::connect(&docker.socket).expect("a connection");
        stream.shutdown(Shutdown::Read).expect("it is connected");
        // Writing fails once the relay has closed the connection, because it could not send a response.
        while stream.write_all(b"GET /_ping HTTP/1.1\r\nHost: docker\r\n\r\n").is_ok() {}
        assert!(docker.raw("GET /_ping", &Value::Null).starts_with("HTTP/1.1 200"));
    });
}

#[test]
fn the_socket_is_private_and_serves_only_the_swarm_api() {
    with_each_docker(|fleet, docker| {
        assert_eq!(docker.socket.metadata().expect("a socket").permissions().mode() & 0o777, 0o600);
        docker.fails("images", "is not supported");
        docker.fails("network create bridged", "only overlay networks");
        docker.fails("service create -d --network nope localhost/web serve", "nope");
        assert!(docker.raw("GET /../keys", &Value::Null).contains("is not supported"));
        let file = fleet.folder.file("notes.txt", "keep");
        for (path, expected) in [(docker.socket.display().to_string(), "another process"), (file, "not a socket")] {
            let said = fleet.remuda(&["docker-api", "--listen", &format!("unix://{path}")]);
            assert!(said.code == 1 && said.err.contains(expected), "{said:?}");
        }
        docker.done("service create -d --name web localhost/web serve");
        let key = fleet.done(&["key", "create", "viewer", "--role", "read-only"]).out;
        let (program, key_file) = (docker.program.clone(), fleet.folder.file("viewer.key", key.trim()));
        // The killed relay leaves its socket behind.
        drop(docker);
        let viewer = Docker::start(fleet, program, Some(&key_file));
        assert_eq!(viewer.done("service ls --format {{.Name}}"), "web");
        for change in ["service scale -d web=2", "service rm web", "secret create word word.txt"] {
            viewer.fails(change, "requires role");
        }
        fleet.done(&["key", "rm", "viewer"]);
        viewer.fails("service ls", "invalid or was revoked");
    });
}
