version: "2"
services:
  web:
    command: ["sh", "-c", "echo release 1; printenv GREETING; exec sleep 1000"]
    stop_grace_period: 1s
    environment:
      GREETING: ${GREETING}
    labels:
      note: <img src=x onerror="window.injected=1">
