"""A database backend for Django: its own backend for SQLite, on this module's connections.

    DATABASES = {"default": {"ENGINE": "stockadedb.django", "OPTIONS": {"urls": ..., "token": ...}}}

docs/guides/django.md explains the settings and the limits.
"""
