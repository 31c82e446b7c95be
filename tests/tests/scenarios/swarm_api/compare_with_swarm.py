"""Makes the same calls of Docker's Python SDK against a Swarm and against Remuda, and compares the answers.

Usage: compare_with_swarm.py SWARM_URL REMUDA_URL GUIDE

IDs and times are replaced, and null counts as absent. Any other difference must be in the guide's table.
"""

import concurrent.futures
import re
import sys
import time

import docker
from docker import types

IMAGE = "localhost/box:latest"
SECOND = 1_000_000_000
# The guide documents that these kinds have fewer fields than in Docker.
PARTIAL = ("Container", "ContainerSummary", "Node")
IDS = ("ID", "Id", "NodeID", "ContainerID", "PID", "Pid", "Index", "com.docker.swarm.node.id")
TIMES = ("CreatedAt", "UpdatedAt", "Created", "StartedAt", "Timestamp", "time", "timeNano")


class Session:
    def __init__(self, url):
        self.client = docker.DockerClient(base_url=url, version="1.41")
        self.api = self.client.api
        self.answers = {}
        self.names = {}

    def record(self, kind, step, answer):
        self.answers[kind, step] = self.plain(answer)

    def status(self, step, call):
        try:
            call()
            self.record("Status", step, "ok")
        except docker.errors.APIError as error:
            self.record("Status", step, error.status_code)

    def plain(self, value, key=None):
        if key in IDS or key in TIMES:
            return "set" if value else "empty"
        if key == "Status" and isinstance(value, str):
            return re.sub("^Up .*", "Up", value)
        if isinstance(value, dict):
            return {name: self.plain(item, name) for name, item in value.items() if item is not None}
        if isinstance(value, (list, tuple)):
            return [self.plain(item) for item in value]
        if isinstance(value, str):
            for identifier, name in self.names.items():
                value = value.replace(identifier, f"<{name}>")
        return value

    def named(self, created, name):
        self.names[created.id] = name
        created.reload()
        return created

    def service(self, step, service):
        service.reload()
        self.record("Service", step, service.attrs)


def wait_for(look):
    deadline = time.monotonic() + 60
    while not (found := look()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.1)
    return found


def retried(service, change):
    """Swarm changes a service's version itself, when it allocates addresses or starts an update."""
    def attempt():
        service.reload()
        try:
            return change() is not None
        except docker.errors.APIError as error:
            if "out of sequence" not in str(error):
                raise
            return False
    wait_for(attempt)


def shared_objects(session):
    client = session.client
    options = {"com.docker.network.driver.mtu": "1400"}
    network = client.networks.create("front", "overlay", options=options, attachable=True, labels={"Name": "a"})
    secret = client.secrets.create(name="word", data=b"horse", labels={"mode": "b"})
    config = client.configs.create(name="page", data=b"hello")
    for kind, created, name in [("Network", network, "front"), ("Secret", secret, "word"), ("Config", config, "page")]:
        session.record(kind, "created", session.named(created, name).attrs)
    session.record("SecretList", "by label", session.api.secrets(filters={"label": "mode=b"}))
    session.record("ConfigList", "by name", session.api.configs(filters={"name": "page"}))
    session.status("same secret", lambda: client.secrets.create(name="word", data=b"other"))
    for name in ["services", "networks", "secrets", "configs", "containers", "volumes"]:
        session.status(f"missing {name}", lambda: getattr(client, name).get("nope"))
    return network, secret, config


def specs(session, secret, config):
    """These services have no tasks, because a VIP needs IPVS."""
    create = session.client.services.create
    full = create(
        IMAGE, ["sh", "-c"], args=["sleep 600"], name="full", mode=types.ServiceMode("replicated", 0),
        env=["B=2", "A=1"], labels={"Image": "x"}, container_labels={"name": "y"}, user="app", groups=["audio"],
        workdir="/tmp", hostname="full", hosts={"db": "192.0.2.7"}, init=False, read_only=True, tty=True,
        stop_signal="KILL", stop_grace_period=SECOND, cap_add=["NET_ADMIN"],
        dns_config=types.DNSConfig(["192.0.2.53"], ["b.test", "a.test"], ["ndots:2"]),
        networks=[types.NetworkAttachmentConfig("front", aliases=["www", "full"])],
        mounts=[types.Mount("/data", "data", labels={"a": "b"}), types.Mount("/run", None, "tmpfs", tmpfs_size=4096)],
        secrets=[types.SecretReference(secret.id, "word", "/run/secrets/word")],
        configs=[types.ConfigReference(config.id, "page", "/index.html")],
        healthcheck=types.Healthcheck(test=["CMD", "/bin/sh", "-c", "true"], interval=SECOND),
        resources=types.Resources(cpu_limit=500_000_000, mem_limit=64 << 20),
        restart_policy=types.RestartPolicy("on-failure", max_attempts=3),
        constraints=["node.role==manager"], preferences=[("spread", "node.labels.zone")],
        update_config=types.UpdateConfig(parallelism=2, max_failure_ratio=0.1),
        endpoint_spec=types.EndpointSpec(ports={8080: 80, 5353: (53, "udp", "host")}),
        log_driver="json-file", log_driver_options={"max-size": "1m"},
    )
    session.service("all settings", session.named(full, "full"))
    retried(full, lambda: full.update(env=["C=3"], fetch_current_spec=True))
    session.service("new variables", full)
    everywhere = create(IMAGE, name="all", mode=types.ServiceMode("global"), constraints=["node.labels.zone == none"])
    session.service("global", session.named(everywhere, "all"))
    session.status("same service", lambda: create(IMAGE, name="all"))
    session.record("Names", "global", [one.name for one in session.client.services.list(filters={"mode": "global"})])
    return [full, everywhere]


def containers(session, service):
    api = session.api
    task = wait_for(lambda: [one for one in service.tasks() if one["Status"]["State"] == "running"])[0]
    container = session.client.containers.get(task["Status"]["ContainerStatus"]["ContainerID"])
    session.names.update({task["ID"]: "task", container.id: "container"})
    session.record("Task", "running", task)
    session.record("Container", "running", container.attrs)
    label = {"label": f"com.docker.swarm.service.id={service.id}"}
    session.record("ContainerSummary", "by label", api.containers(filters=label))
    session.record("Logs", "container", wait_for(container.logs))
    session.record("Logs", "service", b"".join(service.logs(stdout=True)))
    command = ["sh", "-c", "echo $A $PWD; echo err >&2; exit 3"]
    session.record("Output", "two streams", container.exec_run(command, demux=True, environment={"A": "b"}, workdir="/tmp"))
    session.record("Output", "terminal", container.exec_run(["sh", "-c", "test -t 1 && echo yes"], tty=True))
    instance = api.exec_create(container.id, ["echo", "a"])
    api.exec_start(instance)
    session.record("Exec", "finished", api.exec_inspect(instance))
    session.record("Stats", "has memory", container.stats(stream=False)["memory_stats"]["usage"] > 0)
    session.record("Volume", "mounted", api.inspect_volume(session.volume))


def life(session):
    """Both systems share one engine, so each needs its own volume."""
    session.volume = f"files{id(session)}"
    session.names[session.volume] = "volume"
    service = session.client.services.create(
        IMAGE, ["sh", "-c", "echo ready; sleep 600"], name="web", stop_signal="KILL", mounts=[f"{session.volume}:/data"])
    session.service("minimal", session.named(service, "web"))
    containers(session, service)
    retried(service, lambda: session.api.update_service(service.id, service.version, fetch_current_spec=True))
    session.service("unchanged", service)
    for replicas in [0, 1]:
        retried(service, lambda: service.scale(replicas))
        session.service(f"scale {replicas}", service)
    return service


def answers(url):
    session, start = Session(url), int(time.time()) - 1
    session.record("Node", "list", session.api.nodes())
    network, secret, config = shared_objects(session)
    for created in specs(session, secret, config) + [life(session), secret, config]:
        created.remove()
    events = session.client.events(since=start, until=int(time.time()) + 1, filters={"type": "secret"}, decode=True)
    session.record("Event", "secret", list(events))
    return session.answers


def differences(path, swarm, ours):
    if isinstance(swarm, dict) and isinstance(ours, dict):
        for key in ours if path[0] in PARTIAL else {**swarm, **ours}:
            yield from differences(path + [key], swarm.get(key), ours.get(key))
    elif isinstance(swarm, list) and isinstance(ours, list) and len(swarm) == len(ours):
        for pair in zip(swarm, ours):
            yield from differences(path, *pair)
    elif swarm != ours:
        yield ".".join(path), swarm, ours


def documented(guide):
    with open(guide, encoding="utf-8") as file:
        table = file.read().split("### Differences in responses")[1].split("\n#")[0]
    rows = [line.split("|") for line in table.splitlines() if line.startswith("| `")]
    return [f"{row[1].strip(' `')}.{field}" for row in rows for field in re.findall("`(.+?)`", row[2])]


def main(swarm_url, remuda_url, guide):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        swarm, ours = pool.map(answers, [swarm_url, remuda_url])
    allowed, failed = documented(guide), False
    for (kind, step), answer in swarm.items():
        for path, theirs, own in differences([kind], answer, ours[kind, step]):
            if not any(f"{path}.".startswith(f"{prefix}.") for prefix in allowed):
                print(f"{path} ({step}): Swarm has {theirs!r}, and Remuda {own!r}")
                failed = True
    print(f"compared {len(swarm)} answers")
    return failed


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
