"""The thread of an async connection. Unlike aiosqlite's own, it does not need the event loop.

It abandons a call that no task waits for any more. If a loop closes before a task has ended its
transaction, it rolls that back, because other writes would wait for it.
"""

import asyncio
import contextlib
import queue
import weakref
from collections.abc import Callable
from typing import Any

from aiosqlite import core

import stockadedb

#: While a transaction is open, the thread looks this often whether its task can still end it.
_WATCH_SECONDS = 0.1

Job = tuple[asyncio.Future[Any] | None, Callable[[], Any]]


class Worker:
    """Runs aiosqlite's jobs. It must not refer to their connection, whose finalizer stops it."""

    def __init__(self, jobs: queue.SimpleQueue[Job]) -> None:
        #: The task that has made the latest call. A strong reference would keep all that it holds.
        self.task: weakref.ref[asyncio.Task[Any]] | None = None
        self._jobs = jobs
        self._connection: stockadedb.Connection | None = None
        self._future: asyncio.Future[Any] | None = None

    def adopt(self, connection: stockadedb.Connection) -> None:
        self._connection = connection
        connection._open_session().abandon_calls_if(self._is_call_unwanted)

    def run(self) -> None:
        while self._run_job(*self._next_job()) is not core._STOP_RUNNING_SENTINEL:
            pass

    def _next_job(self) -> Job:
        while (
            (connection := self._connection) and connection._session and connection.in_transaction
        ):
            if self._is_task_stranded():
                connection.close()
                break
            with contextlib.suppress(queue.Empty):
                return self._jobs.get(timeout=_WATCH_SECONDS)
        return self._jobs.get()

    def _is_task_stranded(self) -> bool:
        """A task that has ended by itself may have left its transaction to the next loop."""
        task = None if self.task is None else self.task()
        if task is None or not task.get_loop().is_closed():
            return False
        return task.cancelled() or not task.done()

    def _run_job(self, future: asyncio.Future[Any] | None, function: Callable[[], Any]) -> Any:
        self._future = future
        try:
            settle, outcome = core.set_result, function()
        except BaseException as error:
            settle, outcome = core.set_exception, error  # type: ignore[assignment]
        self._future = None
        if future is not None:
            # The loop may be closed.
            with contextlib.suppress(RuntimeError):
                future.get_loop().call_soon_threadsafe(settle, future, outcome)
        return outcome

    def _is_call_unwanted(self) -> bool:
        future = self._future
        return future is not None and (future.cancelled() or future.get_loop().is_closed())
