#!/usr/bin/env python3
"""Records everything that a released binary stores, byte for byte: redb, etcd, a backup, an agent's data and contexts.

Usage, as root, with dockerd, busybox-static, etcd, wireguard-go, openssl, restic, rsync and iproute2 installed:

    tests/compat/record_files.py RELEASED_BINARY NAME

It takes about twelve minutes.
The output goes to tests/compat/NAME. Record a new NAME for each release and never edit an existing one. Everything runs
in new network, PID and mount namespaces. The keys in the archive belong to a fleet that existed only there.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

sys.dont_write_bytecode = True
import record  # noqa: E402
from record import ADDRESS, run  # noqa: E402
from scenario import IMAGE  # noqa: E402

ETCD = "http://127.0.0.1:2379"
PASSWORD = "an example password"
# What the API returns for these does not depend on the time or on connected hosts.
PATHS = (
    "secrets configs configs/motd registries keys hooks quotas members users providers networks environments "
    "policy images audit/retention stacks/shop/spec stacks/planned/spec services/shop/web/revisions "
    "volumes/shop_data volume-targets notifiers stacks/shop/source stacks/store/spec"
)
SHOP = f"""
services:
  web:
    command: [sh, -c, 'exec busybox httpd -f -p 8000']
    environment: {{VERSION: '${{VERSION}}'}}
    ports: ['8090:8000']
    networks: [front, public]
    secrets: [password]
    stop_grace_period: 100ms
    deploy: {{replicas: 2, update_config: {{monitor: 10ms}}}}
    x-remuda:
      eject: true
      health_check: {{port: 8000, interval: 500, healthy_threshold: 1}}
      http: [shop.test]
      identity: {{role: read-only}}
      policy: {{ingress: [{{service: client, ports: [8000]}}]}}
  client:
    command: [sh, -c, 'while sleep 1; do busybox wget -q -O /dev/null http://web:8000/; done']
    networks: [front]
  db:
    image: {IMAGE}
    command: [sleep, '86400']
    volumes: ['data:/data']
    stop_grace_period: 100ms
    x-remuda: {{on_partition: stop_after 60s}}
  once:
    command: [sh, -c, 'echo goodbye; exit 3']
    restart: 'no'
networks: {{front: {{internal: true}}, public: {{external: true}}}}
volumes: {{data: {{}}}}
secrets: {{password: {{environment: PASSWORD}}}}
"""
PLANNED = f"""
x-pending: &pending
  image: {IMAGE}
  expose: [80]
  deploy: {{placement: {{constraints: [node.hostname == missing]}}}}
services:
  canary: {{<<: *pending, x-remuda: {{canary: [{{weight: 5, pause: 2m}}]}}}}
  scaled: {{<<: *pending, x-remuda: {{autoscale: {{min: 2, max: 10, cpu: 70%}}}}}}
  idle: {{<<: *pending, x-remuda: {{idle: 10m}}}}
  report: {{<<: *pending, x-remuda: {{schedule: {{cron: '30 3 29 2 *', time_zone: Europe/Berlin, overlap: skip}}}}}}
  labelled: {{<<: *pending, labels: ['traefik.enable=true', 'traefik.http.routers.a.rule=Host(`a.test`)']}}
"""
# A long DELAY keeps a backup in progress.
STORE = f"""
services:
  files:
    image: {IMAGE}
    command: [sleep, '86400']
    volumes: ['files:/files', /anonymous]
    stop_grace_period: 100ms
volumes:
  files:
    x-remuda:
      backup: {{target: nas, schedule: '0 3 29 2 *', keep: {{daily: 7}}}}
      snapshot: {{max_pause: 30s, after: [sleep, '${{DELAY}}']}}
"""
# The environment staging has no hosts, so nothing asks a registry for the image of its catalog entry.
COMMANDS = """
cert add shop --cert chain.pem --key key.pem
user create ann --group dev --password-file password.txt
member add ann --role member
provider set github github --client-id example --secret-file password.txt
key create ci --stack shop
hook create push shop/web
quota set --stack shop --containers 20
audit retention --max-age 365d
policy set --default deny --allow within=stack
env create staging
catalog install redis --set PASSWORD=example-password --detach --environment staging
config create motd password.txt --environment staging
config create motd password.txt
env set encryption=wireguard
ca rotate
context add staging --environment staging --use
"""


class Receiver(BaseHTTPRequestHandler):
    """Accepts notifications."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        self.end_headers()


class Fleet(record.Fleet):
    def __init__(self, binary: Path, name: str, work: Path) -> None:
        super().__init__(binary, None, name, work)
        self.out, self.stage = record.ROOT / name, work / "stage"
        self.server_out = self.out

    def remuda(self, line: str, stdin: str = "", **variables: str) -> bytes:
        connection = ["--api", ADDRESS, "--ca", self.server_dir / "ca.pem", "--key-file", self.server_dir / "admin.key"]
        home = {"XDG_CONFIG_HOME": str(self.stage / "config"), "DOCKER_HOST": f"unix://{self.socket}"}
        environment = {**os.environ, **home, **variables}
        return run(self.binary, *line.split(), *connection, input=stdin.encode(), cwd=self.work, env=environment)

    def start_agent(self) -> None:
        directories = [f"--cni-{kind}-dir={self.work / 'cni'}" for kind in ("bin", "conf")]
        options = ["--docker", self.socket, "--ring-arena", "1M", "--conntrack-max", "4096", "--advertise", ADDRESS]
        self.agent = self.join("real", self.agent_dir, 1, [*options, "--cni", *directories])

    def populate(self) -> None:
        (self.work / "password.txt").write_text(PASSWORD)
        subject = "-subj /CN=shop.test -addext subjectAltName=DNS:shop.test -keyout key.pem -out chain.pem"
        request = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 {subject}"
        run(*request.split(), cwd=self.work)
        self.remuda("network create public")
        self.remuda("registry login localhost:5000 -u ann --password-stdin", PASSWORD)
        self.remuda("ingress enable")
        for version in "12":
            self.remuda("up -d --resolve-image never -s shop -f -", SHOP, VERSION=version, PASSWORD=PASSWORD)
            self.remuda("rollout status shop/web")
            self.wait_for_services("shop/web", "shop/db", "shop/client")
        self.remuda("up -d --resolve-image never -s planned -f -", PLANNED)
        self.push_image()
        self.attach_namespace()
        self.notify()
        self.start_volume_operations()
        for line in COMMANDS.strip().splitlines():
            self.remuda(line)

    def notify(self) -> None:
        """Waits until the server has sent a problem of the pending services, and has stored its start after ten minutes."""
        threading.Thread(target=HTTPServer(("127.0.0.1", 9000), Receiver).serve_forever, daemon=True).start()
        self.remuda("notify add ops http://127.0.0.1:9000/hook --format slack")
        self.wait("a notification", lambda: self.api("GET", "/v1/notifiers")[0]["last_sent"], 180)
        self.wait("the start of a problem", lambda: b"problem/" in (self.server_dir / "state.redb").read_bytes(), 720)

    def start_volume_operations(self) -> None:
        """Finishes a backup and a restore, and leaves another backup and an import in progress."""
        run("mount", "-t", "tmpfs", "backups", "/mnt")
        self.remuda("volume target add nas /mnt/backups --password-file password.txt")
        deploy = "up -d --resolve-image never -s store -f -"
        self.remuda(deploy, STORE, DELAY="0")
        self.wait_for_services("store/files")
        self.remuda("volume backup store_files")
        self.remuda("volume restore store_files --yes")
        self.remuda(deploy, STORE, DELAY="600")
        backup = self.api("POST", "/v1/volumes/store_files/backup", {})["id"]
        self.wait("the snapshot", lambda: self.api("GET", f"/v1/volume-operations/{backup}")["step"] == "after-command")
        self.api("POST", "/v1/volumes/imported/import", {"host": "real"})

    def push_image(self) -> None:
        (self.work / "image").mkdir()
        run("tar", "-cf", "image.tar", "image", cwd=self.work)
        run("docker", f"--host=unix://{self.socket}", "import", self.work / "image.tar", "localhost/pushed:1")
        self.remuda("image push localhost/pushed:1")

    def attach_namespace(self) -> None:
        listed = self.work / "cni/95-remuda.conflist"
        self.wait("the CNI plugin", listed.exists)
        network = json.loads(listed.read_text())
        config = {**network["plugins"][0], "name": network["name"], "cniVersion": "1.1.0"}
        path = Path(f"/proc/{self.spawn('namespace', 'unshare', '--net', 'sleep', '600').pid}/ns/net")
        self.wait("the namespace", lambda: path.readlink() != Path("/proc/self/ns/net").readlink())
        variables = {"CNI_COMMAND": "ADD", "CNI_IFNAME": "eth0", "CNI_CONTAINERID": "attached", "CNI_NETNS": str(path)}
        run(self.work / "cni/remuda", input=json.dumps(config).encode(), env=variables)

    def copy(self, source: Path, name: str) -> None:
        def skipped(directory: str, names: list[str]) -> list[str]:
            return [one for one in names if one == "snapshots" or Path(directory, one).is_socket()]

        shutil.copytree(source, self.stage / name, ignore=skipped)

    def record_stores(self) -> None:
        responses = {path: self.api("GET", f"/v1/{path}") for path in PATHS.split()}
        # The server does not store these values, nor the file that it prints beside the source.
        del responses["volumes/shop_data"]["size_bytes"], responses["notifiers"][0]["last_sent"]
        responses["stacks/shop/source"] = {"source": responses["stacks/shop/source"]["source"]}
        record.write_json(self.out / "responses.json", responses)
        self.remuda(f"backup {self.stage / 'fleet.backup'}")

    def record_etcd(self) -> None:
        self.spawn("etcd", "etcd", "--data-dir", self.work / "etcd")
        etcdctl = ["curl", "-fsS", "--noproxy", "*", f"{ETCD}/v3/kv/range", "-d", '{"key": "Lw==", "range_end": "MA=="}']
        self.wait("etcd", lambda: run(*etcdctl))
        options = ["--no-agent", "--data-dir", self.server_dir, "--advertise", ADDRESS, "--etcd", ETCD]
        server = self.spawn("server", self.binary, "server", *options)
        self.wait("a commit in etcd", lambda: self.remuda("config create in-etcd password.txt") is not None)
        server.kill()
        server.wait()
        pairs = {pair["key"]: pair.get("value", "") for pair in json.loads(run(*etcdctl))["kvs"]}
        record.write_json(self.stage / "etcd.json", pairs)
        shutil.rmtree(self.server_dir / "cluster/before-migration")
        self.copy(self.server_dir / "cluster", "member/cluster")

    def record_metrics(self) -> None:
        """Lists the metrics of the server, the agent and the proxy, from the release's generated reference."""
        page = run("git", "show", f"{self.out.name}:docs/reference/metrics.md", cwd=record.ROOT, text=True)
        names = sorted(set(re.findall(r"^\| `(remuda_\w+)", page, re.M)))
        (self.out / "metrics.txt").write_text("\n".join(names) + "\n")


def record_all(fleet: Fleet) -> None:
    record.prepare_namespace(fleet.work)
    fleet.stage.mkdir()
    fleet.out.mkdir(exist_ok=True)
    fleet.start_engine()
    server = fleet.start_server()
    fleet.start_agent()
    try:
        fleet.populate()
        fleet.record_interface()
        fleet.record_metrics()
        fleet.record_stores()
        fleet.wait("the connection record", (fleet.agent_dir / "connections.json").exists)
        server.kill()
        server.wait()
        fleet.copy(fleet.agent_dir, "agent")
        fleet.copy(fleet.work / "docker/volumes/remuda-copies/copies", "copies")
    finally:
        subprocess.run([fleet.binary, "leave", "--force", "--data-dir", fleet.agent_dir], check=False)
    fleet.copy(fleet.server_dir, "server")
    fleet.record_etcd()
    with tarfile.open(fleet.out / "files.tar.gz", "w:gz") as archive:
        archive.add(fleet.stage, ".")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    record.isolated(lambda work: record_all(Fleet(Path(sys.argv[1]).resolve(), sys.argv[2], work)))
