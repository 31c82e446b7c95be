# Traefik on the read-only Docker socket, with its API behind a password.
services:
  traefik:
    image: localhost/traefik:1
    command:
      - --providers.swarm.endpoint=unix:///var/run/docker.sock
      - --providers.swarm.exposedbydefault=false
      - --providers.swarm.refreshseconds=2
      - --entrypoints.http.address=:80
      - --entrypoints.https.address=:443
      - --certificatesresolvers.acme.acme.email=admin@traefik.test
      - --certificatesresolvers.acme.acme.storage=/acme/acme.json
      - --certificatesresolvers.acme.acme.tlschallenge=true
      - --api
    ports: ["80:80", "443:443"]
    networks: [edge]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro", "acme:/acme"]
    deploy:
      placement:
        constraints: [node.labels.storage == true]
      labels:
        - traefik.enable=true
        - traefik.docker.network=edge
        - traefik.http.routers.api-plain.entrypoints=http
        - traefik.http.routers.api-plain.rule=Host(`${DOMAIN:?}`)
        - traefik.http.routers.api-plain.middlewares=to-https
        - traefik.http.routers.api.entrypoints=https
        - traefik.http.routers.api.rule=Host(`${DOMAIN:?}`)
        - traefik.http.routers.api.tls.certresolver=acme
        - traefik.http.routers.api.middlewares=staff
        - traefik.http.services.api.loadbalancer.server.port=8080
        - traefik.http.routers.api.service=api@internal
volumes:
  acme:
networks:
  edge: {external: true}
