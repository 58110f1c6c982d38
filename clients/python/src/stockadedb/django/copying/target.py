"""Replaces the rows of the cluster's tables in steps, and keeps a record of how far it has come.

The record is a table that exists until the copy is complete. It has the number of rows that each
table may lose, which changes in the same transaction as those rows. So a later run can tell the
remains of a failed copy from rows that an application has added since.
"""

import re
from collections.abc import Callable, Sequence
from typing import Any

from django.db import OperationalError, transaction

from ...errors import RetryableError
from .source import Row, stored_fields

_RECORD = "stockadedb_copydata"

_ATTEMPTS = 5
_DELETED_ROWS_MAX = 5000


class Target:
    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._quote = connection.ops.quote_name

    def tables(self, kind: str = "table") -> set[str]:
        rows = self._run("SELECT name FROM pragma_table_list WHERE type = %s", kind)
        return {name for (name,) in rows}

    def count(self, table: str) -> int:
        return int(self._run(f"SELECT count(*) FROM {self._quote(table)}")[0][0])

    def recorded_counts(self) -> dict[str, int]:
        """There are none unless a copy is incomplete."""
        if _RECORD not in self.tables():
            return {}
        return dict(self._run(f"SELECT name, row_count FROM {_RECORD} WHERE trigger_sql IS NULL"))

    def begin(self, counts: dict[str, int]) -> None:
        """Also sets triggers aside, because the rows have their effects already.

        Those that fill a virtual table stay, because that is not copied.
        """
        virtual = {name.lower() for name in self.tables("virtual")}

        def work() -> None:
            self._run(f"CREATE TABLE IF NOT EXISTS {_RECORD} (name, row_count, trigger_sql)")
            self._run(f"DELETE FROM {_RECORD} WHERE trigger_sql IS NULL")
            insert = f"INSERT INTO {_RECORD} VALUES (%s, %s, NULL)"
            self._connection.cursor().executemany(insert, counts.items())
            triggers = "SELECT name, sql FROM sqlite_schema WHERE type = 'trigger'"
            for name, sql in self._run(triggers):
                if virtual.isdisjoint(re.findall(r"\w+", sql.lower())):
                    self._run(f"INSERT INTO {_RECORD} VALUES (%s, NULL, %s)", name, sql)
                    self._run(f"DROP TRIGGER {self._quote(name)}")

        self._atomically(work)

    def empty(self, model: Any) -> None:
        table = model._meta.db_table
        name, key = self._quote(table), self._columns(model._meta.pk_fields)
        delete = (
            f"DELETE FROM {name} WHERE ({key}) IN "
            f"(SELECT {key} FROM {name} ORDER BY {key} LIMIT {_DELETED_ROWS_MAX})"
        )

        def work() -> int:
            count = int(self._connection.cursor().execute(delete).rowcount)
            self._record(table, -count)
            return count

        while self._atomically(work) == _DELETED_ROWS_MAX:
            pass

    def insert(self, model: Any, rows: Sequence[Row]) -> None:
        table, fields = model._meta.db_table, stored_fields(model)
        values = ", ".join(["%s"] * len(fields))
        insert = f"INSERT INTO {self._quote(table)} ({self._columns(fields)}) VALUES ({values})"

        def work() -> None:
            self._connection.cursor().executemany(insert, rows)
            self._record(table, len(rows))

        self._atomically(work)

    def continue_keys_after(self, table: str, key: int) -> None:
        """SQLite also takes care that a new key is above those in the table."""

        def work() -> None:
            self._run("DELETE FROM sqlite_sequence WHERE name = %s AND seq < %s", table, key)
            self._run(
                "INSERT INTO sqlite_sequence SELECT %s, %s "
                "WHERE NOT EXISTS (SELECT 1 FROM sqlite_sequence WHERE name = %s)",
                *(table, key, table),
            )

        self._atomically(work)

    def finish(self) -> None:
        def work() -> None:
            for (sql,) in self._run(
                f"SELECT trigger_sql FROM {_RECORD} WHERE trigger_sql IS NOT NULL ORDER BY rowid"
            ):
                # Django's cursor would translate its patterns a second time.
                with self._connection.wrap_database_errors:
                    self._connection.connection.execute(sql)
            self._run(f"DROP TABLE {_RECORD}")

        self._atomically(work)

    def _record(self, table: str, change: int) -> None:
        self._run(f"UPDATE {_RECORD} SET row_count = row_count + %s WHERE name = %s", change, table)

    def _columns(self, fields: Sequence[Any]) -> str:
        return ", ".join(self._quote(field.column) for field in fields)

    def _run(self, sql: str, *parameters: Any) -> list[Any]:
        return list(self._connection.cursor().execute(sql, parameters or None).fetchall())

    def _atomically[T](self, work: Callable[[], T], attempts: int = _ATTEMPTS) -> T:
        try:
            with transaction.atomic(self._connection.alias, durable=True):
                return work()
        except OperationalError as error:
            if attempts == 1 or not isinstance(error.__cause__, RetryableError):
                raise
        return self._atomically(work, attempts - 1)
