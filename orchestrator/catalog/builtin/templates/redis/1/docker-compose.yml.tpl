services:
  redis:
    image: redis:7.4
    secrets: [password]
    command: [sh, -c, 'exec docker-entrypoint.sh redis-server --appendonly yes --requirepass "$$(cat /run/secrets/password)"']
    volumes: ["data:/data"]
{{- if .Values.PORT }}
    ports: ["${PORT}:6379"]
{{- end }}
    healthcheck:
      test: REDISCLI_AUTH="$$(cat /run/secrets/password)" redis-cli ping | grep -q PONG
      interval: 5s
      start_period: 1m
volumes:
  data:
secrets:
  password: {environment: PASSWORD}
