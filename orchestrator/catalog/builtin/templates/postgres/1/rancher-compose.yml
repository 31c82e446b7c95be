catalog:
  version: "17"
  questions:
    - {variable: PASSWORD, label: Password, type: password, required: true, description: It is set only when the database is first created.}
    - {variable: USER_NAME, label: User name, default: postgres, required: true}
    - {variable: DATABASE, label: Database, default: postgres, required: true}
    - {variable: PORT, label: Published port, type: int, description: Leave it empty to keep the database inside the fleet.}
