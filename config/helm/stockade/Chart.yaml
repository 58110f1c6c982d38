apiVersion: v2
name: stockade
description: A replicated SQLite server that is secure by default
type: application
version: 2.0.0
appVersion: 2.0.0
