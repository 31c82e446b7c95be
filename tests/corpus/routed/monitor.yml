# An open and a protected route, a private network, and services that mount the Docker socket.
services:
  graphs:
    image: localhost/port-3000:1
    networks: [edge, inner]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    deploy:
      labels:
        - traefik.enable=true
        - traefik.docker.network=edge
        - traefik.http.routers.graphs-plain.entrypoints=http
        - traefik.http.routers.graphs-plain.rule=Host(`graphs.${DOMAIN:?}`)
        - traefik.http.routers.graphs-plain.middlewares=to-https
        - traefik.http.routers.graphs.entrypoints=https
        - traefik.http.routers.graphs.rule=Host(`graphs.${DOMAIN:?}`)
        - traefik.http.routers.graphs.tls.certresolver=acme
        - traefik.http.services.graphs.loadbalancer.server.port=3000
  alerts:
    image: localhost/port-9000:1
    networks: [edge, inner]
    deploy:
      labels:
        - traefik.enable=true
        - traefik.docker.network=edge
        - traefik.http.routers.alerts-plain.entrypoints=http
        - traefik.http.routers.alerts-plain.rule=Host(`alerts.${DOMAIN:?}`)
        - traefik.http.routers.alerts-plain.middlewares=to-https
        - traefik.http.routers.alerts.entrypoints=https
        - traefik.http.routers.alerts.rule=Host(`alerts.${DOMAIN:?}`)
        - traefik.http.routers.alerts.tls.certresolver=acme
        - traefik.http.routers.alerts.middlewares=staff
        - traefik.http.services.alerts.loadbalancer.server.port=9000
  collector:
    # Containers of this image get the host's real Docker socket.
    image: localhost/portainer/agent:1
    networks: [inner]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock"]
    deploy: {mode: global}
networks:
  edge: {external: true}
  inner: {driver: overlay, attachable: true}
