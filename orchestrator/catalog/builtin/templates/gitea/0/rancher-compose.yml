catalog:
  version: "1.24"
  questions:
    - {variable: PORT, label: Published HTTP port, type: int, default: 3000, required: true, description: Open it at once to create the administrator.}
    - {variable: SSH_PORT, label: Published SSH port, type: int, default: 2222, required: true}
