version: "2"
catalog:
  name: Greeter
  version: 2.0.0
  questions:
    - variable: GREETING
      label: Greeting
      description: <img src=x onerror="window.injected=1">
      type: string
      required: true
services:
  web:
    scale: 2
