- hosts: localhost
  gather_facts: false
  vars:
    ansible_python_interpreter: /usr/bin/python3
  module_defaults:
    group/community.docker.docker:
      docker_host: "{{ socket }}"
  tasks:
    - community.docker.docker_network:
        name: front
        driver: overlay
        scope: swarm
        attachable: true
        driver_options: {com.docker.network.driver.mtu: "1400"}
        labels: {Team: shop}
    - community.docker.docker_network: {name: back, driver: overlay, internal: true}
    - community.docker.docker_secret: {name: password, data: horse, labels: {Team: shop}}
    - community.docker.docker_config: {name: page, data: hello}
    - community.docker.docker_swarm_service:
        name: web
        image: localhost/box
        command: sh -c
        args: ["exec sleep 86400"]
        replicas: "{{ replicas }}"
        env: {B: "2", A: "1"}
        labels: {Team: shop}
        container_labels: {tier: front}
        user: app
        groups: [audio]
        hostname: web
        hosts: {db: 192.0.2.7}
        dns_search: [b.test, a.test]
        cap_add: [NET_BIND_SERVICE]
        cap_drop: [mknod]
        init: false
        stop_signal: KILL
        stop_grace_period: 1s
        networks: [{name: front, aliases: [www, web]}, back]
        publish: [{published_port: 8080, target_port: 80}]
        mounts:
          - {type: volume, source: data, target: /data, labels: {kept: "yes"}}
          - {type: tmpfs, target: /tmp, tmpfs_size: 1M}
        secrets: [{secret_name: password, filename: /run/secrets/db, mode: 0400}]
        configs: [{config_name: page, filename: /index.html}]
        healthcheck: {test: ["CMD", "/bin/sh", "-c", "true"], interval: 1s}
        limits: {cpus: 0.5, memory: 64M}
        reservations: {memory: 16M}
        logging: {driver: json-file, options: {max-size: 1m}}
        placement: {constraints: ["node.platform.os==linux"], preferences: [{spread: node.labels.zone}]}
        restart_config: {condition: on-failure, delay: 1s, max_attempts: 3}
        update_config: {parallelism: 2, order: start-first, max_failure_ratio: 0.1}
        rollback_config: {parallelism: 0, order: stop-first}
    - community.docker.docker_swarm_service:
        name: agent
        image: localhost/box:latest
        args: [sleep, "86400"]
        mode: global
        endpoint_mode: dnsrr
