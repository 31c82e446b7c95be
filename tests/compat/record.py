#!/usr/bin/env python3
"""Records the compatibility fixtures of the server and the agent from a released binary.

Usage, as root, with dockerd, busybox-static and iproute2 installed:

    cargo build -p remuda-orchestrator --example dump_state
    tests/compat/record.py RELEASED_BINARY target/debug/examples/dump_state NAME

The output goes to tests/compat/NAME. Record a new NAME for each release and never edit an existing one. Everything runs
in new network, PID and mount namespaces. The output contains no private keys: the tests generate them.
"""

import io
import json
import os
import re
import shutil
import socket
import ssl
import string
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path

sys.dont_write_bytecode = True
import scenario  # noqa: E402

ROOT = Path(__file__).resolve().parent
ADDRESS = "192.0.2.1"
CGROUP = "remuda-fixture"
ZERO_KEY = "0" * 64
LISTS = "stacks services containers hosts volumes secrets configs registries addresses keys events environment environments"
DETAILS = "stacks/shop/spec services/updates/undone/revisions services/shop/web/why configs/motd secrets/manual"


def run(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, **options).stdout


def write_json(path, table):
    """Writes an object with one entry per line, so that diffs stay readable."""
    lines = (f"{json.dumps(key)}: {json.dumps(value, separators=(',', ':'))}" for key, value in table.items())
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("{\n" + ",\n".join(lines) + "\n}\n")


def encode_file(name, content):
    """The inverse of `decode` in src/agent.rs."""
    if name.endswith(".key"):
        return None
    if name.startswith("assignment"):
        return {"hex": content.hex()}
    if name.startswith("rings/"):
        words = [content[at:at + 8].hex() for at in range(0, len(content), 8)]
        distinct, digits = sorted(set(words)), string.digits + string.ascii_lowercase
        return {"words": distinct, "order": "".join(digits[distinct.index(word)] for word in words)}
    return {"text": content.decode()}


class Fleet:
    def __init__(self, binary, dump, name, work):
        self.binary, self.dump_binary, self.work = binary, dump, work
        self.server_dir, self.agent_dir = work / "server", work / "agent"
        self.server_out, self.agent_out = ROOT / name / "server", ROOT / name / "agent"
        self.socket, self.processes = work / "docker.sock", []

    def spawn(self, log, *command):
        output = open(self.work / f"{log}.log", "a")
        self.processes.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output))
        return self.processes[-1]

    def wait(self, what: str, is_done: Callable[[], object], limit_s: float = 45) -> None:
        deadline, error = time.monotonic() + limit_s, None
        while time.monotonic() < deadline:
            try:
                if is_done():
                    return
            except (OSError, subprocess.CalledProcessError) as caught:
                error = caught
            time.sleep(0.2)
        raise TimeoutError(f"{what}: {error or self.api('GET', '/v1/services')}")

    def wait_for_services(self, *paths):
        for path in paths:
            self.wait(path, lambda: self.api("GET", f"/v1/services/{path}")["health"] == "healthy")

    def request(self, method, path, body=None, headers=None):
        key = (self.server_dir / "admin.key").read_text().strip()
        headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json", **(headers or {})}
        data = None if body is None else json.dumps(body).encode()
        context = ssl.create_default_context(cafile=self.server_dir / "ca.pem")
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
        try:
            return opener.open(urllib.request.Request(f"https://{ADDRESS}:8443{path}", data, headers, method=method)).read()
        except urllib.error.HTTPError as error:
            raise RuntimeError(f"{method} {path}: {error.read().decode()}") from None

    def api(self, *arguments):
        return json.loads(self.request(*arguments) or "null")

    def deploy(self, name, spec, **options):
        self.api("PUT", f"/v1/stacks/{name}", {"spec": {"name": name, **spec}, **options})

    def dump(self, *arguments):
        return json.loads(run(self.dump_binary, *arguments))

    def start_server(self):
        options = ["--no-agent", "--data-dir", self.server_dir, "--advertise", ADDRESS, "--ipv6-prefix", "auto"]
        server = self.spawn("server", self.binary, "server", *options)
        self.wait("the server", lambda: self.api("GET", "/v1/version"))
        return server

    def start_engine(self):
        (self.work / "daemon.json").write_text("{}")
        paths = {"config-file": "daemon.json", "data-root": "docker", "exec-root": "x", "pidfile": "docker.pid"}
        options = [f"--{flag}={self.work / name}" for flag, name in paths.items()] + [f"--host=unix://{self.socket}"]
        options += ["--bridge=none", "--iptables=false", "--ip-masq=false", "--exec-opt=native.cgroupdriver=cgroupfs"]
        self.spawn("dockerd", "dockerd", f"--cgroup-parent=/{CGROUP}", *options)
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w", dereference=True) as tar:
            tar.add(shutil.which("busybox"), "bin/sleep")
        command = ["docker", f"--host=unix://{self.socket}", "import", "-", scenario.IMAGE]
        self.wait("dockerd", lambda: run(*command, input=archive.getvalue(), stderr=subprocess.DEVNULL))

    def join(self, name, data_dir, hosts, options, headers=None):
        token = self.work / f"{name}.token"
        token.write_text(self.api("POST", "/v1/tokens", {"uses": hosts + 1}, headers)["token"])
        options = ["--name", name, "--data-dir", data_dir, "--server", f"{ADDRESS}:8443", "--token-file", token, *options]
        agent = self.spawn(name, self.binary, "agent", *options)
        ready = lambda: [host for host in self.api("GET", "/v1/hosts?state=ready", None, headers) if name in host["name"]]
        self.wait(name, lambda: len(ready()) == hosts)
        return agent

    def simulate(self, name, hosts, address, headers=None):
        return self.join(name, self.work / name, hosts, ["--hollow", str(hosts), "--advertise", address], headers)

    def start_agent(self):
        options = ["--docker", self.socket, "--ring-arena", "1M", "--conntrack-max", "4096", "--advertise", ADDRESS]
        self.agent = self.join("real", self.agent_dir, 1, options)

    def restart_agent(self):
        """Makes the agent store a complete assignment, which otherwise is almost empty and followed by many deltas."""
        self.agent.terminate()
        self.agent.wait()
        (self.agent_dir / "assignment").unlink()
        self.start_agent()
        self.wait("a new assignment", (self.agent_dir / "assignment").exists)

    def record_agent(self):
        """Stores every file of the agent, with the gossip key zeroed."""
        copy = self.work / "agent-copy"
        run("cp", "-a", self.agent_dir, copy)
        assignment = self.dump("assignment", copy / "assignment")
        gossip_key = re.search(r'"gossip_key": "(\w+)"', json.dumps(assignment))[1]
        assert gossip_key.encode() not in (copy / "assignment.deltas").read_bytes()
        files = {}
        for path in sorted(path for path in copy.rglob("*") if path.is_file()):
            name, content = str(path.relative_to(copy)), path.read_bytes().replace(gossip_key.encode(), ZERO_KEY.encode())
            files[name] = encode_file(name, content)
        write_json(self.agent_out / "files.json", files)
        write_json(self.agent_out / "assignment.json", json.loads(json.dumps(assignment).replace(gossip_key, ZERO_KEY)))

    def record_stores(self):
        for name, folder in ("default", self.server_dir), ("staging", self.server_dir / "environments/2"):
            store = self.dump("store", folder)
            store["records"]["fleet"]["gossip_key"] = ZERO_KEY
            write_json(self.server_out / f"store-{name}.json", {"numbers": store["numbers"], **store["records"]})
        shutil.copy(self.server_dir / "ca.pem", self.server_out)
        files = sorted(str(path.relative_to(self.server_dir)) for path in self.server_dir.rglob("*") if path.is_file())
        (self.server_out / "files.txt").write_text("\n".join(files) + "\n")

    def record_responses(self):
        paths = [("default", path) for path in (LISTS + " " + DETAILS).split()]
        paths += [("staging", path) for path in ("hosts", "configs/motd", "environment")]
        get = lambda environment, path: self.api("GET", f"/v1/{path}", None, {"Remuda-Environment": environment})
        write_json(self.server_out / "responses.json", {f"{env} /v1/{path}": get(env, path) for env, path in paths})

    def record_interface(self):
        """Lists what clients rely on. The server's compatibility test builds the same list from the current code."""
        document, lines = self.api("GET", "/openapi.json"), {"route GET /openapi.json"}
        for path, operations in document["paths"].items():
            for method, operation in operations.items():
                route = f"{method.upper()} {path}"
                lines.add(f"route {route}")
                lines.update(f"parameter {route} {one['in']} {one['name']}" for one in operation.get("parameters", []))
        for name, schema in document["components"]["schemas"].items():
            lines.update(schema_lines(name, schema))
        usage = run(self.binary, "events", "--help", text=True)
        lines.update(f"event {kind}" for kind in re.findall(r"^  ([a-z][a-z-]+)  +\S", usage, re.M) if kind != "remuda")
        metrics = self.request("GET", "/metrics").decode()
        lines.update(f"metric {metric}" for metric in re.findall(r"^# TYPE (.*)", metrics, re.M))
        lines.update(f"label {name} {label}" for name, label in re.findall(r"^(\w+)\{(\w+)=", metrics, re.M))
        (self.server_out / "interface.txt").write_text("\n".join(sorted(lines)) + "\n")


def schema_lines(path, schema):
    for value in schema.get("enum", []):
        yield f"value {path} {value}"
    for name, field in schema.get("properties", {}).items():
        yield f"field {path}.{name}"
        yield from schema_lines(f"{path}.{name}", field)
    for part in *schema.get("oneOf", []), *schema.get("allOf", []), *filter(None, [schema.get("items")]):
        yield from schema_lines(path, part)


def prepare_namespace(work):
    for line in "link set lo up", "link add eth0 type veth peer name peer0", f"addr add {ADDRESS}/24 dev eth0", \
            "link set eth0 up", "link set peer0 up", "route add default via 192.0.2.254":
        run("ip", *line.split())
    os.environ["REMUDA_BPF_ROOT"] = str(work / "bpf")
    (work / "bpf").mkdir()
    run("mount", "-t", "bpf", "bpf", work / "bpf")


def record(fleet):
    prepare_namespace(fleet.work)
    fleet.start_engine()
    server = fleet.start_server()
    fleet.start_agent()
    try:
        scenario.play(fleet)
        server.kill()
        server.wait()
    finally:
        subprocess.run([fleet.binary, "leave", "--data-dir", fleet.agent_dir], check=False)
        for process in fleet.processes[1:]:
            process.kill()
    fleet.record_stores()
    fleet.start_server()
    fleet.record_responses()
    fleet.record_interface()


def isolated(job):
    """Runs this script again in new namespaces, where it calls `job` with a directory for its files."""
    if os.getpid() == 1:
        socket.sethostname("fixture")
        return job(Path(os.environ["FIXTURE_WORK"]))
    work = tempfile.mkdtemp(prefix="fixture-")
    command = ["unshare", "--net", "--uts", "--pid", "--mount-proc", "--kill-child", sys.executable, *sys.argv]
    code = subprocess.run(command, env={**os.environ, "FIXTURE_WORK": work}, check=False).returncode
    for path in *Path("/sys/fs/cgroup").glob(f"*/{CGROUP}"), *Path("/sys/fs/cgroup").glob(CGROUP):
        subprocess.run(["find", path, "-depth", "-type", "d", "-delete"], check=False)
    if code != 0:
        sys.exit(f"recording failed; the logs are in {work}")
    shutil.rmtree(work)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    isolated(lambda work: record(Fleet(*(Path(path).resolve() for path in sys.argv[1:3]), sys.argv[3], work)))
