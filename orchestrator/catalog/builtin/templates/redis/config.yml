name: Redis
description: In-memory key-value store, with a password and an append-only log on a volume
category: Databases
projectURL: https://redis.io
