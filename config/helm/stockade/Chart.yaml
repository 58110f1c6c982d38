apiVersion: v2
name: stockade
description: A replicated SQLite server that is secure by default
type: application
version: 2.1.0
appVersion: 2.1.0
