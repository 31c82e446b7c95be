services:
  redis:
    image: redis:7.4
    environment:
      REDISCLI_AUTH: ${PASSWORD}
    command: [sh, -c, 'exec docker-entrypoint.sh redis-server --appendonly yes --requirepass "$$REDISCLI_AUTH"']
    volumes: ["data:/data"]
{{- if .Values.PORT }}
    ports: ["${PORT}:6379"]
{{- end }}
    healthcheck: {test: redis-cli ping | grep -q PONG, interval: 5s, start_period: 1m}
volumes:
  data:
