catalog:
  version: "1.11"
  questions:
    - {variable: REPLICAS, label: Replicas, type: int, default: 2, required: true}
    - {variable: PORT, label: Published port, type: int, default: 8000, required: true}
