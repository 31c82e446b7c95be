# The commands of docs/guides/migrate/from-swarm.md, in the order of a first day. provisioning.rs runs this on h1.
cd /root
cat >docker-compose.yml <<'YAML'
version: "3.8"
services:
  hello:
    command: [sh, -c, "echo hello; exec sleep infinity"]
    deploy: {replicas: 3}
    ports: ["80:80"]
  worker:
    command: [sleep, infinity]
YAML
remuda stack config -c docker-compose.yml
remuda up --plan -f docker-compose.yml -s app && exit 1 || test $? = 2
remuda stack deploy -c docker-compose.yml app
remuda up --plan -f docker-compose.yml -s app
remuda stack deploy --detach=true -c docker-compose.yml app
remuda stack ls
remuda stack services app
remuda stack ps app
remuda service ls
remuda service ps app_hello
remuda service inspect app_hello
remuda service logs app_hello | grep hello
remuda service scale app_hello=6
test "$(remuda service ps app_hello -o json | grep -c '"state": "running"')" = 6
remuda logs app-hello-1
remuda exec app/hello -- cat /etc/hostname
remuda inspect app/hello
remuda events
remuda node ls
remuda node inspect h2
remuda node update --label-add zone=a h2
remuda node update --availability drain h2
remuda host drain h2
test "$(remuda node ps h2 -o json)" = "[]"
remuda node update --availability active h2
remuda service rm app_worker
remuda stack deploy --prune -c docker-compose.yml app
remuda swarm join-token worker
remuda swarm join-token -q worker
remuda token create --uses 10 --ttl 1h
remuda volume ls
remuda service update --env-add GREETING=hello app_hello
remuda stack rm app
test "$(remuda stack ps app -o json 2>/dev/null || echo gone)" = gone
