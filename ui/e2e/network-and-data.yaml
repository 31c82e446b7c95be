# The stack of network-and-data.js. Its egress list and the environment's default both deny `web` to reach `db`.
services:
  web:
    image: localhost/box:1
    command: [sh, -c, "while sleep 1; do for port in 80 81; do timeout 1 wget -qO- http://db:$$port/row; done; done"]
    stop_signal: SIGKILL
    secrets: [token]
    deploy: { placement: { constraints: [node.hostname == h1] } }
    x-remuda: { policy: { egress: [] } }
  db:
    image: localhost/box:1
    command: [sh, -c, "httpd -p 81 -h /data && exec httpd -f -h /data"]
    stop_signal: SIGKILL
    volumes: ["data:/data"]
    deploy: { placement: { constraints: [node.hostname == h2] } }
    labels:
      traefik.enable: "true"
      traefik.http.routers.db.rule: 'Host(`shop.test`) && Header(`X-Note`, `<img src=x onerror="window.injected=1">`)'
      traefik.http.services.db.loadbalancer.server.port: "80"
secrets:
  token: { external: true }
volumes:
  data:
