"""The few operations of Django's backend for SQLite that need a local database."""

import contextlib
import sqlite3
from collections.abc import Sequence
from typing import Any

from django.db.backends.sqlite3 import operations

_REFERRING_TABLES = """
    WITH tables (name) AS (
        SELECT %s UNION
        SELECT child.name
        FROM tables, sqlite_master AS child, pragma_foreign_key_list(child.name) AS reference
        WHERE child.type = 'table' AND reference."table" = tables.name COLLATE NOCASE
    ) SELECT name FROM tables"""


class DatabaseOperations(operations.DatabaseOperations):
    def _quote_params_for_last_executed_query(self, params: Sequence[Any]) -> tuple[str, ...]:
        """With DEBUG, Django's own would send a second request for each statement."""
        with contextlib.closing(sqlite3.connect(":memory:")) as local:
            return tuple(local.execute("SELECT quote(?)", [one]).fetchone()[0] for one in params)

    def _references_graph(self, table_name: str) -> list[str]:
        """Django's own computes a regular expression in SQL, which cannot be translated."""
        with self.connection.cursor() as cursor:
            return [name for (name,) in cursor.execute(_REFERRING_TABLES, [table_name])]
