//! The containers of all hosts through the real `docker` CLI.

use std::io::{BufRead, BufReader, Lines, Write};
use std::os::unix::net::UnixStream;
use std::process::{Child, ChildStdout, Stdio};

use remuda_lab::wait_until;
use remuda_tests::stack::{Fleet, text};
use serde_json::{Value, json};

use super::{Docker, LIMIT, load_busybox};

const SHOP: &str = "services:
  web:
    image: localhost/box
    command: [sh, -c, 'trap \"exit 9\" TERM; echo oops >&2; echo ready; while :; do usleep 2000; done']
    volumes: ['data:/data']
    stop_grace_period: 1m
    deploy: {placement: {constraints: [node.hostname==h2]}, resources: {limits: {memory: 64M}}}
volumes: {data: {}}
";
const BLOG: &str = "services:
  once:
    image: localhost/box
    command: [sh, -c, 'echo first; until [ -e /tmp/end ]; do usleep 50000; done; echo last; exit 7']
    restart: 'no'
    deploy: {placement: {constraints: [node.hostname==h1]}}
";

/// A `docker` command that runs in the background.
struct Stream(Child, Lines<BufReader<ChildStdout>>);

impl Stream {
    fn start(docker: &Docker, args: &[&str]) -> Stream {
        let mut child = docker.command(&["docker"]).args(args).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Stream(child, lines)
    }

    /// The lines up to the first one that starts with `last`.
    fn until(&mut self, last: &str) -> Vec<String> {
        let mut lines: Vec<String> = Vec::new();
        while lines.last().is_none_or(|line| !line.starts_with(last)) {
            lines.push(self.1.next().unwrap_or_else(|| panic!("no {last:?} after {lines:?}")).unwrap());
        }
        lines
    }

    /// The exit code and the remaining lines.
    fn finish(mut self) -> (Option<i32>, Vec<String>) {
        let lines = self.1.by_ref().map(Result::unwrap).collect();
        (self.0.wait().unwrap().code(), lines)
    }
}

/// The status and the body of a response.
fn request(docker: &Docker, path: &str, body: Option<Value>) -> (u16, String) {
    let mut curl = docker.command(&["curl", "--silent", "--write-out", "%{http_code}", "--unix-socket"]);
    curl.arg(&docker.socket).arg(format!("http://localhost/{path}"));
    let output = curl.args(body.iter().flat_map(|body| ["--data".to_owned(), body.to_string()])).output().unwrap();
    let (body, status) = output.stdout.split_at(output.stdout.len() - 3);
    (String::from_utf8_lossy(status).parse().unwrap(), String::from_utf8_lossy(body).into_owned())
}

fn fails(docker: &Docker, line: &str, expected: &str) {
    let (is_done, out, err) = docker.run(&line.split(' ').collect::<Vec<_>>());
    assert!(!is_done && format!("{out}{err}").contains(expected), "docker {line}: {out}\n{err}");
}

/// Returns the ID of the container of `shop/web`.
fn check_lists(docker: &Docker) -> String {
    let names = docker.done("ps --format {{.Names}}:{{.State}}");
    assert!(names.lines().count() == 2 && names.lines().all(|line| line.ends_with(":running")), "{names}");
    let web =
        docker.done("ps -q --no-trunc -f name=^shop_web -f label=com.docker.stack.namespace=shop -f volume=shop_data");
    let task = docker.done("service ps -q shop_web");
    let of_task = docker.done(&format!("inspect -f {{{{.Status.ContainerStatus.ContainerID}}}} {task}"));
    assert_eq!(of_task, "shop-web-1", "`remuda exec` accepts it too");
    let shown = docker.done("inspect -f {{.Id}},{{.Name}},{{.State.Running}},{{.HostConfig.Memory}} shop-web-1");
    assert!(shown.starts_with(&format!("{web},/shop_web.1.{task}")) && shown.ends_with(",true,67108864"), "{shown}");
    wait_until("the log has a line", LIMIT, || docker.done(&format!("logs {}", &web[..12])) == "ready").unwrap();
    for command in [&["logs", &web][..], &["service", "logs", "--raw", "shop_web"]] {
        wait_until("the streams are apart", LIMIT, || docker.run(command) == (true, "ready".into(), "oops".into()))
            .unwrap();
    }
    assert_eq!(docker.done(&format!("logs --until 2001-01-01 {web}")), "");
    assert_eq!(docker.done("volume ls --format {{.Name}}:{{.Driver}}"), "shop_data:local");
    assert_eq!(docker.done("volume inspect -f {{.Status.Host}} shop_data"), "h2");
    fails(docker, "volume inspect nope", "no such volume");
    fails(docker, "rm nope", "No such container");
    fails(docker, &format!("stop {web}"), "is not supported");
    web
}

fn check_exec(docker: &Docker, web: &str) {
    let shell = |line: &str| {
        let output = docker.command(&["sh", "-c", line]).env("WEB", web).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code().unwrap(), text(&output.stdout), text(&output.stderr))
    };
    assert_eq!(shell("docker exec $WEB sh -c 'echo out; echo err >&2; exit 3'"), (3, "out\n".into(), "err\n".into()));
    assert_eq!(shell("docker exec -u app -w /tmp -e A=b $WEB sh -c 'echo $(id -u) $PWD $A'").1, "1234 /tmp b\n");
    let echoed = shell("head -c 20000000 /dev/zero | docker exec -i $WEB cat | wc -c");
    assert_eq!(echoed, (0, "20000000\n".into(), String::new()));
    let (code, out, err) = shell("docker exec $WEB /missing");
    assert!(code == 126 && format!("{out}{err}").contains("/missing"), "{code} {out} {err}");
    // `script` provides the client's terminal.
    let inside = r#"test -t 0 && until [ \"\$(stty size)\" = \"31 97\" ]; do usleep 50000; done; exit 4"#;
    let (code, out, _) = shell(&format!(
        r#"mkfifo $DOCKER_CONFIG/keys; script -qec 'stty rows 31 cols 97; docker exec -it $WEB sh -c "{inside}"' /dev/null <>$DOCKER_CONFIG/keys"#
    ));
    assert_eq!(code, 4, "{out}");
    fails(docker, &format!("exec --privileged {web} true"), "Privileged is not supported");
}

fn check_roles(fleet: &Fleet, admin: &Docker, web: &str) {
    let viewer = Docker::limited(fleet, "viewer", &["--role", "read-only"]);
    assert_eq!(viewer.done(&format!("logs {web}")), "ready");
    fails(&viewer, &format!("exec {web} true"), "requires role");

    let blog = Docker::limited(fleet, "blog", &["--stack", "blog"]);
    assert_eq!(blog.done_with("ps --format", &[r#"{{.Label "com.docker.swarm.service.name"}}"#]), "blog_once");
    for (path, body) in [("json", None), ("logs?stdout=1", None), ("stats", None), ("wait", Some(json!({})))] {
        assert_eq!(request(&blog, &format!("containers/{web}/{path}"), body).0, 404, "{path}");
    }
    fails(&blog, "exec shop-web-1 true", "No such container");
    assert_eq!(blog.done("volume ls -q"), "");
    let events = blog.done("events --since 1h --until -1s --format {{.Actor.Attributes.name}}");
    assert!(events.contains("blog_once.1.") && !events.contains("shop"), "{events}");

    let config = json!({"cmd": ["echo", "hunter2"], "attachstdout": true, "tty": true});
    let created: Value = serde_json::from_str(&request(&blog, "containers/blog-once-1/exec", Some(config)).1).unwrap();
    let (start, inspect) =
        (format!("exec/{}/start", text(&created, "Id")), format!("exec/{}/json", text(&created, "Id")));
    assert_eq!((request(admin, &start, Some(json!({}))).0, request(admin, &inspect, None).0), (404, 404));
    assert_eq!(request(&blog, &start, Some(json!({}))), (200, "hunter2\r\n".into()));
    assert_eq!(request(&blog, &start, Some(json!({}))).0, 409);
    assert!(request(&blog, &inspect, None).1.contains(r#""Running":false,"ExitCode":0"#));

    let audited = |actor: &str| -> Vec<String> {
        let entries = fleet.list(&["audit", "--actor", actor]).unwrap();
        entries.iter().map(|entry| ["action", "object", "result"].map(|key| text(entry, key)).join(" ")).collect()
    };
    assert_eq!(audited("blog"), ["container.exec blog-once-1 ok"]);
    assert_eq!(audited("viewer")[0], "container.exec shop-web-1 denied");
    assert!(!fleet.remuda(&["audit", "-o", "json"]).unwrap().contains("hunter2"));

    let mut session = Stream::start(&blog, &["exec", "blog-once-1", "sh", "-c", "echo in; sleep 600"]);
    session.until("in");
    fleet.remuda(&["key", "rm", "blog"]).unwrap();
    // `timeout` exits with 124.
    assert!(!matches!(session.finish().0, Some(0 | 124)), "the session ends with the key");
}

/// Replaces the container of `shop/web`, and then removes the service. Returns the ID of the second container.
fn check_stops(docker: &Docker, first: &str) -> String {
    let exit = Stream::start(docker, &["wait", first]);
    docker.done("service update -d --env-add A=b shop_web");
    assert_eq!((exit.finish().1, docker.done(&format!("wait {first}"))), (vec!["9".to_owned()], "9".to_owned()));
    let running = || docker.done("ps -q --no-trunc");
    wait_until("the next container runs", LIMIT, || ![first, ""].contains(&running().as_str())).unwrap();
    let second = running();
    wait_until("it handles signals", LIMIT, || docker.run(&["logs", &second]).1 == "ready").unwrap();
    // The headers show that the server is watching, which `docker wait` does not.
    let mut socket = UnixStream::connect(&docker.socket).unwrap();
    write!(socket, "POST /containers/{second}/wait HTTP/1.1\r\nHost: docker\r\n\r\n").unwrap();
    socket.set_read_timeout(Some(LIMIT * 4)).unwrap();
    let mut lines = BufReader::new(socket).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "HTTP/1.1 200 OK");
    docker.done("service rm shop_web");
    assert_eq!(lines.find(|line| line.contains("StatusCode")).unwrap(), r#"{"StatusCode":9}"#);
    second
}

#[test]
fn the_docker_cli_reaches_the_containers_of_all_hosts() {
    let Some(fleet) = Fleet::with_docker("docker-containers", 2).unwrap() else { return };
    load_busybox(&fleet);
    let docker = Docker::start(&fleet);
    let format = "{{.Type}} {{.Action}} {{.Actor.Attributes.name}} {{.Actor.ID}} {{.Actor.Attributes.exitCode}}";
    let mut events = Stream::start(&docker, &["events", "--since", "1h", "--format", format]);
    fleet.deploy("shop", SHOP).unwrap();
    fleet.deploy("blog", BLOG).unwrap();
    let web = check_lists(&docker);
    check_exec(&docker, &web);
    check_roles(&fleet, &docker, &web);

    let usage = docker.done("stats --no-stream --format {{.MemUsage}},{{.CPUPerc}} shop-web-1");
    assert!(usage.contains("iB / 64MiB,") && !usage.ends_with(",0.00%"), "{usage}");

    let mut log = Stream::start(&docker, &["logs", "--follow", "blog-once-1"]);
    log.until("first");
    let exit = Stream::start(&docker, &["wait", "blog-once-1"]);
    docker.done("exec -d blog-once-1 touch /tmp/end");
    assert_eq!((exit.finish(), log.finish()), ((Some(0), vec!["7".into()]), (Some(0), vec!["last".into()])));
    assert_eq!(docker.done("ps -a -f exited=7 --format {{.Status}}"), "Exited (7)");
    assert_eq!(docker.done("ps -q --no-trunc"), web);
    fails(&docker, "exec blog-once-1 true", "is not running");

    let service = docker.done("service inspect -f {{.ID}} shop_web");
    let last = check_stops(&docker, &web);
    let mut seen = events.until("service remove shop_web");
    seen.extend(events.until("container destroy shop_web.1."));
    let position = |start: &str, part: &str| {
        let found = seen.iter().position(|line| line.starts_with(start) && line.contains(part));
        found.unwrap_or_else(|| panic!("no {start:?} with {part:?} in {seen:#?}"))
    };
    let order = [
        position("node create h2", ""),
        position("service create shop_web", ""),
        position("container start shop_web.1.", &web),
        position("container die blog_once.1.", " 7"),
        position("service remove shop_web", &service),
        position("container die shop_web.1.", &format!("{last} 9")),
        position("container destroy shop_web.1.", &last),
    ];
    assert!(order.is_sorted(), "{seen:#?}");
    let filtered = "events --since 1h --until -1s -f type=service -f service=blog_once --format {{.Action}}";
    assert_eq!(docker.done(filtered), "create");
    drop(docker);
    events.finish();
}
