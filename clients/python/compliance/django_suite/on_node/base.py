"""Keeps the tests on the node, where the backend itself would leave it."""

from stockadedb.django import base, creation


class DatabaseCreation(creation.DatabaseCreation):
    def _leave_cluster(self):
        pass


class DatabaseWrapper(base.DatabaseWrapper):
    creation_class = DatabaseCreation
