name: Greeter
description: Prints a greeting <img src=x onerror="window.injected=1">
version: 1.0.0
category: Testing
projectURL: javascript:window.injected=1
