"""The SQLAlchemy dialect `sqlite+stockade`: SQLAlchemy's own for `sqlite3`, on this module.

    sqlite+stockade://:TOKEN@db1:4001?host=db2:4001&host=db3:4001&ca=ca.crt

The token takes the place of the password, which SQLAlchemy hides. The query may also have `cert`,
`key`, `timeout`, `foreign_keys` and `begin_before_read`. `connect_args` go to `connect`.
"""

from typing import Any

from sqlalchemy import URL, exc, pool, util
from sqlalchemy.dialects.sqlite.pysqlite import SQLiteDialect_pysqlite

import stockadedb

_OPTIONS: dict[str, Any] = {
    "ca": str,
    "cert": str,
    "key": str,
    "timeout": float,
    "foreign_keys": util.asbool,
}


class StockadeDialect(SQLiteDialect_pysqlite):
    """Its name remains `sqlite`, so that Alembic and arguments such as `sqlite_where` work."""

    driver = "stockade"
    supports_statement_cache = True
    # By default, one INSERT of 1,000 rows of 9 KB would exceed the server's limit on a request.
    insertmanyvalues_page_size = 100
    _begins_before_read = False

    @classmethod
    def import_dbapi(cls) -> Any:
        return stockadedb

    @classmethod
    def get_pool_class(cls, url: URL) -> type[pool.Pool]:
        return pool.QueuePool

    def create_connect_args(self, url: URL) -> tuple[list[Any], dict[str, Any]]:
        query = dict(url.normalized_query)
        hosts = list(query.pop("host", ()))
        if url.host:
            host = f"[{url.host}]" if ":" in url.host else url.host
            hosts.insert(0, f"{host}:{url.port}" if url.port else host)
        self._begins_before_read = util.asbool(query.pop("begin_before_read", ["false"])[-1])
        if url.username or url.database or not query.keys() <= _OPTIONS.keys():
            names = ", ".join(["host", *_OPTIONS, "begin_before_read"])
            raise exc.ArgumentError(
                f"The URL must be like sqlite+stockade://:TOKEN@HOST:PORT, with only {names}"
            )
        options = {name: _OPTIONS[name](values[-1]) for name, values in query.items()}
        login = {"urls": [f"https://{host}" for host in hosts], "token": url.password}
        # The pool passes a connection from thread to thread.
        return [], {**login, **options, "check_same_thread": False}

    def get_isolation_level_values(self, dbapi_connection: Any) -> list[Any]:
        """No connection sees another's uncommitted rows, so there is no READ UNCOMMITTED."""
        return ["SERIALIZABLE", "AUTOCOMMIT"]

    def on_connect(self) -> Any:
        """The server has the functions that SQLAlchemy adds to `sqlite3`: REGEXP and floor()."""
        return None

    def do_begin(self, dbapi_connection: Any) -> None:
        """BEGIN is sent with the first statement, so it costs no round trip."""
        is_wanted = self._begins_before_read and dbapi_connection.isolation_level is not None
        if is_wanted and not dbapi_connection.in_transaction:
            dbapi_connection.execute("BEGIN")

    def do_commit(self, dbapi_connection: Any) -> None:
        """SQLAlchemy sends no rollback after a failed commit, and would pool the connection."""
        try:
            dbapi_connection.commit()
        except stockadedb.Error:
            dbapi_connection.rollback()
            raise
