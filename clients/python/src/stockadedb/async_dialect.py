"""The dialect for `create_async_engine`. aiosqlite runs each connection in a thread of its own.

A thread cannot be cancelled. When a task is, its connection leaves the pool at once, and its thread
rolls back as soon as the statement that it is running has ended.
"""

import asyncio
from typing import Any

from sqlalchemy import URL, pool, util
from sqlalchemy.dialects.sqlite import aiosqlite as adapter
from sqlalchemy.util.concurrency import in_greenlet

import stockadedb

from .dialect import StockadeDialect, _ExecutionContext

try:
    import aiosqlite
except ImportError as error:
    raise ImportError("An async engine needs aiosqlite: install stockadedb[asyncio]") from error

#: How long a cancelled task waits for its rollback, so that a program that then exits has sent it.
_ROLLBACK_SECONDS_MAX = 0.25


class _Cursor(aiosqlite.Cursor):
    async def __aenter__(self) -> "_Cursor":
        return self

    async def close(self) -> None:
        """Needs no request. In the thread, it would wait for the statement of a cancelled task."""
        self._cursor.close()


class _Connection(aiosqlite.Connection):
    @aiosqlite.context.contextmanager
    async def cursor(self) -> aiosqlite.Cursor:
        return _Cursor(self, await self._execute(self._conn.cursor))  # type: ignore[no-untyped-call]


def _connect(*arguments: Any, **options: Any) -> _Connection:
    # aiosqlite logs the function that it calls, and a `partial` would show the token.
    def connect() -> Any:
        return stockadedb.connect(*arguments, **options)

    connection = _Connection(connect, iter_chunk_size=64)
    # Otherwise the connections of the pool would keep the program from exiting.
    connection._thread.daemon = True
    return connection


class _Module(adapter.AsyncAdapt_aiosqlite_dbapi):
    def __init__(self) -> None:
        super().__init__(aiosqlite, stockadedb)
        self.sqlite_version = stockadedb.sqlite_version
        self.sqlite_version_info = stockadedb.sqlite_version_info

    def connect(self, *arguments: Any, **options: Any) -> Any:
        return super().connect(*arguments, **{"async_creator_fn": _connect, **options})


class _AsyncExecutionContext(_ExecutionContext, adapter.SQLiteExecutionContext_aiosqlite):
    pass


class StockadeAsyncDialect(StockadeDialect, adapter.SQLiteDialect_aiosqlite):
    supports_statement_cache = True
    execution_ctx_cls = _AsyncExecutionContext

    @classmethod
    def import_dbapi(cls) -> Any:
        return _Module()

    @classmethod
    def get_pool_class(cls, url: URL) -> type[pool.Pool]:
        return pool.AsyncAdaptedQueuePool

    def do_terminate(self, dbapi_connection: Any) -> None:
        """SQLAlchemy's own would wait for the statement, which may be waiting for the writer."""
        stopped = dbapi_connection._connection.stop()
        if stopped is not None and in_greenlet():
            util.await_only(asyncio.wait([stopped], timeout=_ROLLBACK_SECONDS_MAX))

    def _own(self, dbapi_connection: Any) -> stockadedb.Connection:
        connection: stockadedb.Connection = dbapi_connection.driver_connection._conn
        return connection
