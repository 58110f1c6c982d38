apiVersion: v2
name: stockade
description: A replicated SQLite server that is secure by default
type: application
version: 1.7.0
appVersion: 1.7.0
