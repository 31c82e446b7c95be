# One agent on every node of a Docker swarm, for moving from Swarm to Remuda while Swarm still runs:
#
#   echo TOKEN | docker secret create remuda_token -          (remuda token create --uses NODES --ttl 1h)
#   REMUDA_SERVER=192.0.2.1:8443 docker stack deploy -c deploy/agent-global.yml remuda
#
# A swarm's own services may be neither privileged nor in the host's process ids, so each task starts the agent with
# the node's engine and stays as long as it runs: its end ends the agent, and Swarm starts both again. The image needs
# a docker client; `docker:cli` is the smallest that has one. The agent's image has to be on every node, or in a
# registry all nodes reach.
#
# Swarm's overlay and ours both want UDP 4789: begin the swarm with --data-path-port 7789, or give it no overlay network.
version: "3.8"

services:
  agent:
    image: ${REMUDA_LAUNCHER:-docker:cli}
    environment:
      REMUDA_SERVER: ${REMUDA_SERVER:?say where the server is, as in 192.0.2.1:8443}
      REMUDA_IMAGE: ${REMUDA_IMAGE:-localhost/remuda:0.3.0}
      REMUDA_DATA: ${REMUDA_DATA:-/var/lib/remuda}
      REMUDA_AGENT_OPTIONS: ${REMUDA_AGENT_OPTIONS:-}
    entrypoint: ["/bin/sh", "-c"]
    command:
      - |
        docker rm -f remuda-agent 2>/dev/null
        exec docker run --name remuda-agent --rm -i \
          --privileged --network host --pid host --cgroupns host --uts host \
          -v /sys/fs/bpf:/sys/fs/bpf -v /sys/fs/cgroup:/sys/fs/cgroup \
          -v /var/run/docker.sock:/var/run/docker.sock \
          -v "$$REMUDA_DATA:/var/lib/remuda" \
          "$$REMUDA_IMAGE" agent --server "$$REMUDA_SERVER" --token-file - $$REMUDA_AGENT_OPTIONS </run/secrets/remuda_token
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock
    networks:
      - host
    secrets:
      - remuda_token
    stop_grace_period: 30s
    deploy:
      mode: global
      restart_policy:
        condition: any
        delay: 2s

networks:
  # The node's own network: this task needs no other, and the name `host` is Docker's.
  host:
    name: host
    external: true

secrets:
  remuda_token:
    external: true
