"""The dialect for `create_async_engine`. aiosqlite runs each connection in a thread of its own.

When a task is cancelled, its connection leaves the pool, and its thread abandons the running call
and rolls back; see async_worker.py.
"""

import asyncio
import contextvars
import threading
import weakref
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

from .async_worker import Worker

#: How long a cancelled task waits for its rollback, so that a program that then exits has sent it.
_ROLLBACK_SECONDS_MAX = 0.25


class _Cursor(aiosqlite.Cursor):
    async def __aenter__(self) -> _Cursor:
        return self

    async def close(self) -> None:
        """Needs no request. In the thread, it would wait for the statement of a cancelled task."""
        self._cursor.close()


class _Connection(aiosqlite.Connection):
    def __init__(self, *arguments: Any, **options: Any) -> None:
        def connect() -> Any:
            connection = stockadedb.connect(*arguments, **options)
            worker.adopt(connection)
            return connection

        super().__init__(connect, iter_chunk_size=64)
        self._worker = worker = Worker(self._tx)
        # Without `daemon`, the connections of the pool would keep the program from exiting.
        self._thread = threading.Thread(target=worker.run, name="stockadedb-async", daemon=True)

    async def _execute(self, fn: Any, *args: Any, **kwargs: Any) -> Any:
        task = asyncio.current_task()
        self._worker.task = None if task is None else weakref.ref(task)
        # The thread must know whether the task is within `concurrently`.
        in_context = contextvars.copy_context().run
        return await super()._execute(in_context, fn, *args, **kwargs)  # type: ignore[no-untyped-call]

    @aiosqlite.context.contextmanager
    async def cursor(self) -> aiosqlite.Cursor:
        return _Cursor(self, await self._execute(self._conn.cursor))


class _Module(adapter.AsyncAdapt_aiosqlite_dbapi):
    def __init__(self) -> None:
        super().__init__(aiosqlite, stockadedb)
        self.sqlite_version = stockadedb.sqlite_version
        self.sqlite_version_info = stockadedb.sqlite_version_info

    def connect(self, *arguments: Any, **options: Any) -> Any:
        return super().connect(*arguments, **{"async_creator_fn": _Connection, **options})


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
        """SQLAlchemy's own would wait without a limit, for example for a commit."""
        stopped = dbapi_connection._connection.stop()
        if stopped is not None and in_greenlet():
            util.await_only(asyncio.wait([stopped], timeout=_ROLLBACK_SECONDS_MAX))

    def _own(self, dbapi_connection: Any) -> stockadedb.Connection:
        connection: stockadedb.Connection = dbapi_connection.driver_connection._conn
        return connection
