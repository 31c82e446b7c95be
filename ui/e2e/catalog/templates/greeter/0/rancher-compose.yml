version: "2"
catalog:
  name: Greeter
  version: 1.0.0
  questions:
    - variable: GREETING
      label: Greeting
      description: <img src=x onerror="window.injected=1">
      type: string
      required: true
services:
  web:
    scale: 1
