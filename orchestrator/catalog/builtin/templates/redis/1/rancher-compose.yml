catalog:
  version: "7.4"
  questions:
    - {variable: PASSWORD, label: Password, type: password, required: true}
    - {variable: PORT, label: Published port, type: int, description: Leave it empty to keep Redis inside the fleet.}
