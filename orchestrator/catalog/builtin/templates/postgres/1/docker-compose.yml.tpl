services:
  db:
    image: postgres:17
    environment:
      POSTGRES_USER: ${USER_NAME}
      POSTGRES_PASSWORD_FILE: /run/secrets/password
      POSTGRES_DB: ${DATABASE}
    secrets: [password]
    volumes: ["data:/var/lib/postgresql/data"]
{{- if .Values.PORT }}
    ports: ["${PORT}:5432"]
{{- end }}
    healthcheck: {test: [CMD, pg_isready, -q, -h, 127.0.0.1], interval: 5s, start_period: 1m}
    stop_grace_period: 1m
volumes:
  data:
secrets:
  password: {environment: PASSWORD}
