name: whoami
description: Small web server that shows which replica answered, for trying out load balancing
category: Examples
projectURL: https://github.com/traefik/whoami
