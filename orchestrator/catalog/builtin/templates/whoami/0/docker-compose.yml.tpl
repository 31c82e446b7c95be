services:
  web:
    image: traefik/whoami:v1.11
    scale: ${REPLICAS}
    ports: ["${PORT}:80"]
    x-remuda:
      health_check: {port: 80, request_line: GET /health HTTP/1.0}
