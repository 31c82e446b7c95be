//! The real `docker` CLI against a fleet: progress, tasks, logs and nodes.

mod containers;
mod tools;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use remuda_lab::{wait_for, wait_until};
use remuda_tests::stack::Fleet;

const LIMIT: Duration = Duration::from_secs(30);

/// Gives every host the image `localhost/box`, which has a shell.
fn load_busybox(fleet: &Fleet) {
    let archive = fleet.lab.dir().join("busybox.tar");
    std::fs::write(&archive, remuda_tests::image::busybox().unwrap()).unwrap();
    for host in fleet.lab.host_names() {
        fleet.lab.engine(host).unwrap().docker(&["import", archive.to_str().unwrap(), "localhost/box"]).unwrap();
    }
}

pub struct Docker {
    relay: Child,
    socket: PathBuf,
}

impl Docker {
    pub fn start(fleet: &Fleet) -> Docker {
        Docker::with_key(fleet, "api", fleet.lab.state.key_file.clone().unwrap())
    }

    /// With a new key, which `options` of `remuda key create` limit.
    fn limited(fleet: &Fleet, name: &str, options: &[&str]) -> Docker {
        let key = fleet.remuda(&[&["key", "create", name], options].concat()).unwrap();
        Docker::with_key(fleet, name, fleet.file(&format!("{name}.key"), key.trim()).unwrap())
    }

    fn with_key(fleet: &Fleet, name: &str, key_file: PathBuf) -> Docker {
        let socket = fleet.file("config.json", "{}").unwrap().with_file_name(format!("{name}.sock"));
        let listen = format!("unix://{}", socket.display());
        let mut command = fleet.lab.command(&["docker-api", "--listen", &listen]).unwrap();
        let relay = command.env("REMUDA_KEY_FILE", key_file).spawn().unwrap();
        wait_until("the socket exists", LIMIT, || socket.exists()).unwrap();
        Docker { relay, socket }
    }

    fn url(&self) -> String {
        format!("unix://{}", self.socket.display())
    }

    /// A program whose Docker client uses this socket.
    fn command(&self, argv: &[&str]) -> Command {
        let mut command = Command::new("timeout");
        command.arg("120").args(argv).env("DOCKER_CONFIG", self.socket.parent().unwrap());
        command.env("DOCKER_HOST", self.url());
        command
    }

    /// Whether the command succeeded, its standard output and its standard error.
    pub fn run(&self, args: &[&str]) -> (bool, String, String) {
        let output = self.command(&["docker"]).args(args).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        (output.status.success(), text(&output.stdout), text(&output.stderr))
    }

    /// The arguments are separated by spaces, and `last` may contain some.
    fn done_with(&self, line: &str, last: &[&str]) -> String {
        let (is_done, out, err) = self.run(&[&line.split(' ').collect::<Vec<_>>(), last].concat());
        assert!(is_done, "docker {line}: {out}\n{err}");
        out
    }

    fn done(&self, line: &str) -> String {
        self.done_with(line, &[])
    }

    fn running(&self, service: &str) -> BTreeSet<String> {
        self.done(&format!("service ps -q -f desired-state=running {service}")).lines().map(str::to_owned).collect()
    }
}

impl Drop for Docker {
    fn drop(&mut self) {
        drop(self.relay.kill().and_then(|()| self.relay.wait()));
    }
}

#[test]
fn the_docker_cli_follows_a_service_through_its_life() {
    let fleet = Fleet::up("swarm-api", 2).unwrap();
    let docker = Docker::start(&fleet);
    assert_eq!(docker.done("node ls --format {{.Hostname}}:{{.Status}}"), "h1:Ready\nh2:Ready");
    docker.done("node update --label-add zone=a h2");
    assert!(docker.done("node inspect --pretty h2").contains("zone=a"));
    docker.done_with(
        "service create --name web -e WORD=one --constraint node.labels.zone==a --update-monitor 100ms \
         --rollback-monitor 100ms --update-parallelism 0 --rollback-parallelism 0 localhost/web sh -c",
        &["echo word $WORD; exec sleep 86400"],
    );
    let first = docker.running("web");
    docker.done("service scale web=2");
    let scaled = docker.running("web");
    assert!(first.len() == 1 && scaled.len() == 2 && first.is_subset(&scaled), "{first:?} {scaled:?}");
    assert_eq!(docker.done("service ls --format {{.Replicas}}"), "2/2");
    assert_eq!(docker.done("service ps web --format {{.Name}}@{{.Node}}"), "web.1@h2\nweb.2@h2");
    docker.done("service update --env-add WORD=two web");
    assert!(docker.running("web").is_disjoint(&scaled));
    let logs = wait_for("the logs of old and new tasks", LIMIT, || {
        Ok(Some(docker.done("service logs web")).filter(|logs| logs.matches("word ").count() == 4))
    });
    let (logs, task) = (logs.unwrap(), first.first().unwrap());
    let line = logs.lines().find(|line| line.starts_with(&format!("web.1.{}@h2", &task[..12])));
    assert!(line.is_some_and(|line| line.ends_with("| word one")), "{task}: {logs}");
    assert_eq!(docker.done(&format!("service logs --raw {task}")), "word one");
    assert_eq!(docker.done("service logs --tail 0 web"), "");
    docker.done("service rollback web");
    assert_eq!(docker.done("service inspect web --format {{.Spec.TaskTemplate.ContainerSpec.Env}}"), "[WORD=one]");
    let tasks = docker.running("web");
    let check = |command| docker.run(&["service", "update", "--health-interval=1s", "--health-cmd", command, "web"]);
    let (is_done, _, error) = check("ture");
    assert!(!is_done && error.contains("the new health check command failed"), "{error}");
    let (is_done, _, error) = check("true");
    assert!(is_done, "{error}");
    assert_eq!(docker.running("web"), tasks);
    docker.done("node update --availability drain --label-rm zone h2");
    assert_eq!(docker.done("node ls -f name=h2 --format {{.Availability}}"), "Drain");
    docker.done("service rm web");
    fleet.wait("its containers are gone", |all| all.is_empty().then_some(())).unwrap();
}

#[test]
#[ignore = "needs --full"]
fn the_docker_cli_waits_for_global_services_jobs_and_automatic_rollbacks() {
    let fleet = Fleet::up("swarm-api-modes", 2).unwrap();
    let docker = Docker::start(&fleet);
    docker.done("service create --name job --mode replicated-job --replicas 2 localhost/job true");
    docker.done(
        "service create --name agent --mode global --update-monitor 2s --rollback-monitor 100ms \
         --update-failure-action rollback localhost/agent sleep 86400",
    );
    assert_eq!(docker.done("service ls --format {{.Name}}:{{.Replicas}}"), "agent:2/2\njob:0/0 (2/2 completed)");
    let (_, out, err) = docker.run(&["service", "update", "--args", "false", "agent"]);
    assert!(format!("{out}{err}").contains("roll"), "{out}\n{err}");
    let state = || docker.done("service inspect agent --format {{.UpdateStatus.State}}");
    wait_until("the rollback is complete", LIMIT, || state() == "rollback_completed").unwrap();
    assert!(docker.done("service ps agent --format {{.CurrentState}}").contains("Failed"));
}

#[test]
#[ignore = "needs --full"]
fn docker_stack_deploy_runs_images_and_reports_a_failed_update() {
    let Some(fleet) = Fleet::with_docker("swarm-api-stack", 2).unwrap() else { return };
    fleet.lab.load_image("localhost/web", 80).unwrap();
    let docker = Docker::start(&fleet);
    fleet.file("word.txt", "horse").unwrap();
    let file = "version: '3.8'
services:
  web:
    image: localhost/web
    ports: ['8080:80']
    secrets: [word]
    volumes: ['data:/data']
    deploy: {replicas: 2, update_config: {monitor: 1s}}
volumes: {data: {}}
secrets: {word: {file: word.txt}}
";
    let deploy = format!("stack deploy -c {} shop", fleet.file("shop.yml", file).unwrap().display());
    docker.done(&deploy);
    fleet.remuda(&["wait", "shop/web"]).unwrap();
    let (tasks, containers) = (docker.running("shop_web"), fleet.containers().unwrap());
    let secret = std::fs::read_to_string(format!("/proc/{}/root/run/secrets/word", containers[0]["pid"])).unwrap();
    assert_eq!(secret, "horse");
    let url = format!("http://{}:8080/", fleet.lab.state.hosts[0].underlay_ip);
    let curl = ["curl", "--silent", "--show-error", "--fail", "--max-time", "5", &url];
    wait_for("the port answers", LIMIT, || fleet.lab.output("client", &curl).map(Some)).unwrap();
    docker.done(&deploy);
    docker.done("service update --label-add team=shop shop_web");
    assert_eq!((docker.running("shop_web"), fleet.containers().unwrap()), (tasks, containers));
    let (is_done, out, err) = docker.run(&["service", "update", "--entrypoint", "/missing", "shop_web"]);
    assert!(!is_done && format!("{out}{err}").contains("paused"), "{out}\n{err}");
    docker.done("stack rm shop");
    assert_eq!(docker.done("secret ls -q") + &docker.done("network ls -q -f driver=overlay"), "");
    assert_eq!(fleet.containers().unwrap().len(), 0);
}
