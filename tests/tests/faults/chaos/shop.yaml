# The stack of a chaos run. Words in capitals between @ signs are replaced before each deployment.
x-app: &app
  image: localhost/app:1
  command: [sh, /app.sh]
  configs: [{source: app, target: /app.sh}]
x-check: &check {port: 80, request_line: GET / HTTP/1.0, interval: 1000, healthy_threshold: 1, unhealthy_threshold: 10}

services:
  web:
    <<: *app
    environment: {VERSION: "@WEB@"}
    ports: ["8080:80"]
    deploy:
      replicas: 3
      update_config: {order: start-first, failure_action: rollback, monitor: 2s}
    x-remuda:
      http: {host: shop.test, port: 80, tls: false}
      health_check: *check
      eject: true
      balance: adaptive
      canary: [{weight: 30, pause: 3s}]
      autoscale: {min: 3, max: 5, requests: 10, stabilization: 10s}
  api:
    <<: *app
    environment: {VERSION: "@API@"}
    expose: [80]
    deploy:
      replicas: 2
      update_config: {failure_action: rollback, monitor: 2s}
    x-remuda:
      health_check: *check
      eject: true
      balance: adaptive
      policy: {ingress: [{service: web, ports: [80]}]}
  wiki:
    <<: *app
    ports: ["8081:80"]
    x-remuda: {idle: 10s}
  report:
    image: localhost/app:1
    command: [date]
    x-remuda: {schedule: "@every 30s"}
  db:
    image: localhost/db:1
    user: postgres
    command:
      - sh
      - -c
      - |
        test -e $$PGDATA/PG_VERSION || { initdb --no-locale -A trust && echo 'host all all all trust' >>$$PGDATA/pg_hba.conf; }
        rm -f $$PGDATA/postmaster.pid
        exec postgres -c listen_addresses='*' -c shared_buffers=16MB -k /tmp
    # Without it, the container counts as healthy while PostgreSQL recovers from a crash.
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 10s, retries: 30, start_period: 3m, start_interval: 1s}
    stop_signal: SIGINT
    ports: ["5432:5432"]
    volumes: ["data:/var/lib/postgresql"]
    deploy: {placement: {constraints: [node.labels.database == allowed]}}

volumes: {data: {x-remuda: @DATA@}}
configs: {app: {file: ./app.sh}}
