apiVersion: v2
name: stockade
description: A replicated SQLite server that is secure by default
type: application
version: 1.3.0
appVersion: 1.3.0
