# The middlewares that the other stacks use. Traefik ignores the labels of a service without a port.
services:
  labels:
    image: localhost/port-9000:1
    networks: [edge]
    deploy:
      labels:
        - traefik.enable=true
        - traefik.http.middlewares.to-https.redirectscheme.scheme=https
        - traefik.http.middlewares.staff.basicauth.users=admin:${PASSWORD_HASH:?}
        - traefik.http.routers.labels.entrypoints=http
        - traefik.http.routers.labels.rule=Host(`${DOMAIN:?}`)
        - traefik.http.services.labels.loadbalancer.server.port=9000
networks:
  edge: {external: true}
