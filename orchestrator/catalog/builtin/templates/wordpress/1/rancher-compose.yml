catalog:
  version: "6.8"
  questions:
    - {variable: DB_PASSWORD, label: Database password, type: password, required: true, description: It is set only when the database is first created.}
    - {variable: PORT, label: Published port, type: int, default: 8080, required: true}
