services:
  gitea:
    image: gitea/gitea:1.24
    environment:
      GITEA__server__SSH_PORT: ${SSH_PORT}
      GITEA__server__SSH_LISTEN_PORT: "22"
    volumes: ["data:/data"]
    ports: ["${PORT}:3000", "${SSH_PORT}:22"]
    x-remuda:
      health_check: {port: 3000}
volumes:
  data:
