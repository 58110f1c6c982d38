"""The SQLAlchemy dialect `stockade` or `sqlite+stockade`: SQLAlchemy's own, on this module.

    stockade://:TOKEN@db1:4001?host=db2:4001&host=db3:4001&ca=ca.crt

The token takes the place of the password, which SQLAlchemy hides. docs/guides/python.md explains
the options of the query. `connect_args` go to `connect`.
"""

import contextlib
from collections.abc import Sequence
from typing import Any

try:
    from sqlalchemy import URL, exc, pool, util
except ImportError as error:
    raise ImportError(
        "The dialect needs SQLAlchemy 2.0.30 or later: install stockadedb[sqlalchemy]"
    ) from error

from sqlalchemy.dialects.sqlite.base import SQLiteCompiler, SQLiteExecutionContext
from sqlalchemy.dialects.sqlite.pysqlite import SQLiteDialect_pysqlite
from sqlalchemy.sql.compiler import InsertmanyvaluesSentinelOpts

import stockadedb

from . import dialect_transactions as transactions
from .inserts import may_share_insert
from .statement import statement_from

#: The options of the URL that are arguments of `connect`, and their types.
_ARGUMENTS: dict[str, Any] = {
    "token_file": str,
    "ca": str,
    "cert": str,
    "key": str,
    "timeout": float,
    "foreign_keys": util.asbool,
    "detect_types": int,
    "cached_statements": int,
    "check_same_thread": util.asbool,
}
_OPTIONS = ["host", *_ARGUMENTS, "begin_before_read"]

#: Of the values in one INSERT. As JSON, they are still within the server's limit on a request.
_INSERT_CHARACTERS_MAX = 1_000_000


class _Compiler(SQLiteCompiler):
    has_for_update = False

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        insert = self._insertmanyvalues
        if insert is None or not insert.sentinel_columns:
            return
        if not may_share_insert(self.string, insert.sentinel_columns[0].table, insert):
            # For an upsert, SQLAlchemy sends a statement for each row, and matches no keys.
            self._insertmanyvalues = insert._replace(includes_upsert_behaviors=True)

    def for_update_clause(self, select: Any, **kw: Any) -> str:
        """SQLite has no FOR UPDATE. A transaction has the same effect, as it holds the writer."""
        self.has_for_update = True
        return ""


class _ExecutionContext(SQLiteExecutionContext):
    """Makes it safe for `add_all` to insert many rows with one statement."""

    @property
    def _multi_row_insert(self) -> Any:
        return getattr(self.compiled, "_insertmanyvalues", None)

    def pre_exec(self) -> None:
        """Puts fewer rows into each INSERT if some are large."""
        if self._multi_row_insert is not None:
            name = "insertmanyvalues_page_size"
            wanted = self.execution_options.get(name, self.dialect.insertmanyvalues_page_size)
            fitting = _INSERT_CHARACTERS_MAX // max(1, *map(_characters_of, self.parameters))
            self.execution_options = self.execution_options.union({name: min(wanted, fitting) or 1})

    def fetchall_for_returning(self, cursor: Any) -> Any:
        """SQLAlchemy appends the key to RETURNING, and sorts by it to match rows with objects.

        But a key need not ascend: the table may have `DEFAULT (random())`. The server returns the
        rows in the order of VALUES, so their position replaces that copy of the key.
        """
        rows = cursor.fetchall()
        if self._multi_row_insert is None or not self._multi_row_insert.implicit_sentinel:
            return rows
        return [(*row[:-1], position) for position, row in enumerate(rows)]


def _characters_of(row: Any) -> int:
    values = row.values() if isinstance(row, dict) else row
    return sum(len(value) for value in values if isinstance(value, str | bytes | memoryview))


class StockadeDialect(SQLiteDialect_pysqlite):
    """Its name remains `sqlite`, so that Alembic and arguments such as `sqlite_where` work."""

    driver = "stockade"
    supports_statement_cache = True
    statement_compiler = _Compiler
    execution_ctx_cls = _ExecutionContext
    insertmanyvalues_implicit_sentinel = InsertmanyvaluesSentinelOpts.AUTOINCREMENT
    insertmanyvalues_page_size = 100
    _begins_before_read = False

    @classmethod
    def import_dbapi(cls) -> Any:
        return stockadedb

    @classmethod
    def get_async_dialect_cls(cls, url: URL) -> Any:
        # Only an async engine needs aiosqlite.
        from .async_dialect import StockadeAsyncDialect

        return StockadeAsyncDialect

    @classmethod
    def get_pool_class(cls, url: URL) -> type[pool.Pool]:
        return pool.QueuePool

    def create_connect_args(self, url: URL) -> tuple[list[Any], dict[str, Any]]:
        query = url.normalized_query
        if "legacy_transactions" in query:
            raise exc.ArgumentError(
                "Remove legacy_transactions from the URL. Commit after DDL and savepoints, or use "
                'isolation_level="AUTOCOMMIT" (docs/guides/python.md#when-a-transaction-begins)'
            )
        # Some programs need the name of a database. SQLite calls its only one `main`.
        is_main = url.database in (None, "", "main")
        if url.username or not is_main or not query.keys() <= set(_OPTIONS):
            raise exc.ArgumentError(
                f"The URL must be like stockade://:TOKEN@HOST:PORT, with only {', '.join(_OPTIONS)}"
            )
        # Commas are for programs that cannot repeat an option, such as dlt.
        hosts = [host for value in query.get("host", ()) for host in value.split(",")]
        if url.host:
            host = f"[{url.host}]" if ":" in url.host else url.host
            hosts.insert(0, f"{host}:{url.port}" if url.port else host)
        last = {name: values[-1] for name, values in query.items()}
        self._begins_before_read = util.asbool(last.get("begin_before_read"))
        options = {name: parse(last[name]) for name, parse in _ARGUMENTS.items() if name in last}
        login = {"urls": [f"https://{host}" for host in hosts], "token": url.password}
        # The pool passes a connection from thread to thread.
        return [], {**login, **options, "check_same_thread": False}

    def get_isolation_level_values(self, dbapi_connection: Any) -> list[Any]:
        """No connection sees another's uncommitted rows, so there is no READ UNCOMMITTED."""
        return ["READ COMMITTED", "SERIALIZABLE", "AUTOCOMMIT"]

    def set_isolation_level(self, dbapi_connection: Any, level: Any) -> None:
        dbapi_connection.isolation_level = None if level == "AUTOCOMMIT" else ""
        self._own(dbapi_connection)._is_serializable = level == "SERIALIZABLE"

    def get_isolation_level(self, dbapi_connection: Any) -> Any:
        return "SERIALIZABLE" if self._own(dbapi_connection)._is_serializable else "READ COMMITTED"

    def get_default_isolation_level(self, dbapi_conn: Any) -> Any:
        """An engine asks at its first connection, which must fail if the URL or login is wrong."""
        self.do_ping(dbapi_conn)
        return self.get_isolation_level(dbapi_conn)

    def on_connect(self) -> Any:
        """SQLAlchemy adds floor() to `sqlite3`, which the server has, and Python's REGEXP."""

        def adopt(dbapi_connection: Any) -> None:
            session = self._own(dbapi_connection)._open_session()
            session.has_python_patterns = session.is_managed = True

        return adopt

    def do_execute(self, cursor: Any, statement: str, parameters: Any, context: Any = None) -> None:
        with self._around(cursor, statement, context) as sql:
            cursor.execute(sql, parameters)

    def do_execute_no_params(self, cursor: Any, statement: str, context: Any = None) -> None:
        self.do_execute(cursor, statement, (), context)

    def do_executemany(
        self, cursor: Any, statement: str, parameters: Sequence[Any], context: Any = None
    ) -> None:
        with self._around(cursor, statement, context) as sql:
            cursor.executemany(sql, parameters)

    def do_commit(self, dbapi_connection: Any) -> None:
        transactions.commit(dbapi_connection, self._own(dbapi_connection)._open_session())

    def do_rollback(self, dbapi_connection: Any) -> None:
        with transactions.around_rollback(self._own(dbapi_connection)._open_session()):
            super().do_rollback(dbapi_connection)  # type: ignore[no-untyped-call]

    def _own(self, dbapi_connection: Any) -> stockadedb.Connection:
        """This module's connection. The pool's proxy passes on its attributes."""
        connection: stockadedb.Connection = dbapi_connection
        return connection

    def _around(
        self, cursor: Any, sql: str, context: Any
    ) -> contextlib.AbstractContextManager[str]:
        if context is None:
            return contextlib.nullcontext(sql)
        connection = context.root_connection.connection
        own = self._own(connection)
        begins = self._begins(context, own) if own._begins_implicitly else "never"
        session, statement = own._open_session(), statement_from(sql)
        return transactions.around_statement(connection, cursor, session, statement, begins)

    def _begins(self, context: Any, own: stockadedb.Connection) -> transactions.Begins:
        is_for_update = getattr(context.compiled, "has_for_update", False)
        is_asked = context.execution_options.get("begin_before_read", self._begins_before_read)
        if is_for_update or is_asked or own._is_serializable:
            return "always" if self._begins_before_read and is_asked else "before_read"
        return "before_write"
