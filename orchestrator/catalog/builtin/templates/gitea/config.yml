name: Gitea
description: Git hosting with issues and pull requests, on SQLite
category: Developer tools
projectURL: https://about.gitea.com
