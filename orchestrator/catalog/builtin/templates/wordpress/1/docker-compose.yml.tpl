services:
  wordpress:
    image: wordpress:6.8-apache
    environment:
      WORDPRESS_DB_HOST: db.{{ .Stack.Name }}
      WORDPRESS_DB_NAME: wordpress
      WORDPRESS_DB_USER: wordpress
      WORDPRESS_DB_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes: ["site:/var/www/html"]
    ports: ["${PORT}:80"]
    depends_on:
      db: {condition: service_healthy}
    x-remuda:
      health_check: {port: 80}
  db:
    image: mariadb:11.4
    environment:
      MARIADB_DATABASE: wordpress
      MARIADB_USER: wordpress
      MARIADB_PASSWORD_FILE: /run/secrets/db_password
      # The image prints a random root password to its log.
      MARIADB_ROOT_PASSWORD_FILE: /run/secrets/db_password
      MARIADB_ROOT_HOST: localhost
    secrets: [db_password]
    volumes: ["db:/var/lib/mysql"]
    healthcheck: {test: [CMD, healthcheck.sh, --connect, --innodb_initialized], interval: 5s, start_period: 2m}
    stop_grace_period: 1m
volumes:
  site:
  db:
secrets:
  db_password: {environment: DB_PASSWORD}
