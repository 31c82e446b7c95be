name: PostgreSQL
description: Relational database, with one instance and its data on a volume
category: Databases
projectURL: https://www.postgresql.org
