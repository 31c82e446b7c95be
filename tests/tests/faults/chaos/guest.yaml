# A stack that network policy keeps away from the shop.
services:
  guest:
    image: localhost/app:1
    command: [sh, /app.sh]
    configs: [{source: app, target: /app.sh}]
    ports: ["8082:80"]
    deploy: {mode: global}
configs: {app: {file: ./app.sh}}
