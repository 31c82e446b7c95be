# A routed service with a pinned volume. Its middlewares are in middlewares.yml.
services:
  app:
    image: localhost/port-9000:1
    networks: [edge]
    volumes: ["pages:/pages"]
    deploy:
      placement:
        constraints: [node.labels.storage == true]
      labels:
        - traefik.enable=true
        - traefik.docker.network=edge
        - traefik.http.routers.wiki-plain.entrypoints=http
        - traefik.http.routers.wiki-plain.rule=Host(`${DOMAIN:?}`)
        - traefik.http.routers.wiki-plain.middlewares=to-https
        - traefik.http.routers.wiki.entrypoints=https
        - traefik.http.routers.wiki.rule=Host(`${DOMAIN:?}`)
        - traefik.http.routers.wiki.tls.certresolver=acme
        - traefik.http.services.wiki.loadbalancer.server.port=9000
volumes:
  pages:
networks:
  edge: {external: true}
