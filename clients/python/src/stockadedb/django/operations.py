"""The operations of Django's backend for SQLite that assume a local database."""

import contextlib
import itertools
import sqlite3
from collections.abc import Iterable, Sequence
from typing import Any

from django.db.backends.sqlite3 import operations

_REFERRING_TABLES = """
    WITH tables (name) AS (
        SELECT %s UNION
        SELECT child.name
        FROM tables, sqlite_master AS child, pragma_foreign_key_list(child.name) AS reference
        WHERE child.type = 'table' AND reference."table" = tables.name COLLATE NOCASE
    ) SELECT name FROM tables"""


#: A character of `ascii` can take two bytes of a request, which may have 8 MiB.
_BATCH_CHARACTERS_MAX = 2_000_000
#: The time of `bulk_update` grows with the square of a batch. And composite keys are joined with
#: OR, of which SQLite allows fewer than 1,000 in a row.
_CONDITIONS_MAX = 250


class DatabaseOperations(operations.DatabaseOperations):
    def bulk_batch_size(self, fields: Sequence[Any], objs: Sequence[Any]) -> int:
        """Any run of that many objects fits into a request, unless one alone is too large."""
        size = int(super().bulk_batch_size(fields, objs))
        # Only `bulk_update` names a field twice.
        is_update = len(fields) > 1 and fields[0] is fields[1]
        if is_update or any(len(getattr(field, "fields", ())) > 1 for field in fields):
            size = min(size, _CONDITIONS_MAX)
        names = [getattr(field, "attname", None) for field in fields]
        rows = (map(getattr(one, "__dict__", {}).get, names) for one in objs)
        totals = [0, *itertools.accumulate(map(large_characters_in, rows))]
        while size > 1 and any(
            totals[min(start + size, len(objs))] - total > _BATCH_CHARACTERS_MAX
            for start, total in enumerate(totals)
        ):
            size = min(size, len(objs)) // 2
        return size

    def _quote_params_for_last_executed_query(self, params: Sequence[Any]) -> tuple[str, ...]:
        """With DEBUG, Django's own would send a second request for each statement."""
        with contextlib.closing(sqlite3.connect(":memory:")) as local:
            return tuple(local.execute("SELECT quote(?)", [one]).fetchone()[0] for one in params)

    def _references_graph(self, table_name: str) -> list[str]:
        """Django's own computes a regular expression in SQL, which cannot be translated."""
        with self.connection.cursor() as cursor:
            return [name for (name,) in cursor.execute(_REFERRING_TABLES, [table_name])]


def large_characters_in(values: Iterable[Any]) -> int:
    """About how long the texts, bytes and JSON among the values are in a request."""
    return sum(
        len(ascii(bytes(value) if isinstance(value, memoryview) else value))
        for value in values
        if isinstance(value, str | bytes | bytearray | memoryview | dict | list)
    )
