"""Runs a function's transactions beside others, and runs the function again after a conflict.

A *run* is one call of that function. Sessions find it in the context, and tell it what they do.
"""

import contextlib
import functools
import inspect
import sqlite3
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, cast

from .errors import RetryableError, error_from, partly_applied
from .transaction import Transaction

if TYPE_CHECKING:
    from .session import Session

_RUNS_MAX = 3
#: Causes may form a cycle.
_CAUSES_MAX = 8

#: Outermost first.
_runs: ContextVar[tuple[Run, ...]] = ContextVar("stockadedb_runs", default=())


def concurrently[**Arguments, Result](
    function: Callable[Arguments, Result],
) -> Callable[Arguments, Result]:
    """Decorates a function, or an async one, that runs one whole transaction.

    Each transaction that begins within the call is serializable, and keeps no other write waiting.
    After a conflict or the loss of a node, the function is called again, and its transaction then
    holds the writer. It is called at most three times, and never again once it has committed.

    Raises:
        sqlite3.OperationalError: `PARTLY_APPLIED`, if it has lost a transaction after a commit.
    """
    if inspect.iscoroutinefunction(function):
        return cast(Callable[Arguments, Result], _concurrently_async(function))

    @functools.wraps(function)
    def call(*arguments: Arguments.args, **options: Arguments.kwargs) -> Result:
        run = Run()
        while True:
            with run.active():
                result = function(*arguments, **options)
                if inspect.iscoroutine(result) or inspect.isgenerator(result):
                    result.close()
                    raise TypeError("concurrently needs a function that runs to its end, or async")
            run.roll_back_leftovers()
            if not run.is_repeated:
                run.raise_failure()
                return result
            run = Run(run.number + 1)

    return call


def _concurrently_async(function: Callable[..., Any]) -> Callable[..., Any]:
    # Most programs need no asyncio, whose import is slow.
    import asyncio

    @functools.wraps(function)
    async def call(*arguments: Any, **options: Any) -> Any:
        run = Run()
        while True:
            with run.active():
                result = await function(*arguments, **options)
            if run.has_leftovers:
                await asyncio.to_thread(run.roll_back_leftovers)
            if not run.is_repeated:
                run.raise_failure()
                return result
            run = Run(run.number + 1)

    return call


def active_runs() -> list[Run]:
    """A task or thread may outlive the run whose context it has."""
    return [run for run in _runs.get() if run.is_active]


def begin_sql(transaction: Transaction) -> str:
    """The BEGIN for a transaction that is about to be opened."""
    runs = active_runs()
    run = next((run for run in reversed(runs) if transaction in run.transactions), None)
    if run is None or transaction.begin.endswith("READONLY"):
        return transaction.begin
    # Only where the function can run again does a conflict cost no error.
    may_conflict = run.number == 1 and run.may_repeat
    return "BEGIN CONCURRENT" if may_conflict else "BEGIN CONCURRENT IMMEDIATE"


def note_begin(session: Session, transaction: Transaction) -> None:
    if runs := active_runs():
        runs[-1].transactions[transaction] = session


def note_statement(transaction: Transaction) -> None:
    """A run cannot undo what it has done in a transaction that began before it."""
    for run in reversed(active_runs()):
        if transaction in run.transactions:
            return
        run.is_in_outer_transaction = True


@contextlib.contextmanager
def noting_write(session: Session) -> Iterator[None]:
    """Surrounds a commit of changes. It counts from the start, because another task may fail.

    Raises:
        sqlite3.OperationalError: the function has caught a conflict, and gone on.
    """
    runs, commit_count = active_runs(), session.commit_count
    if any(run.may_repeat and run.conflict for run in runs):
        # This is no RetryableError, on which the function itself might loop.
        raise error_from("SQLITE_ABORT", "Nothing is committed after a conflict in concurrently")
    for run in runs:
        run.write_count += 1
    try:
        yield
    finally:
        for run in runs:
            run.write_count -= session.commit_count == commit_count


class Run:
    def __init__(self, number: int = 1) -> None:
        self.number = number
        self.is_active = False
        #: Those that began in this run, other than in a run within it.
        self.transactions: dict[Transaction, Session] = {}
        #: Its commits and other writes that have changed data, or may have, or still may.
        self.write_count = 0
        self.is_in_outer_transaction = False
        #: Decided when the function ends.
        self.is_repeated = False
        self._error: Exception | None = None

    @property
    def may_repeat(self) -> bool:
        return self.write_count == 0 and not self.is_in_outer_transaction

    @property
    def conflict(self) -> sqlite3.Error | None:
        """The function may have caught it, or raised another error in its place."""
        for transaction in list(self.transactions):
            if getattr(transaction.failure, "sqlite_errorname", "") == "SQLITE_BUSY_SNAPSHOT":
                return transaction.failure
        return None

    @contextlib.contextmanager
    def active(self) -> Iterator[None]:
        """Surrounds the function, and keeps its exception for `raise_failure`."""
        token = _runs.set((*active_runs(), self))
        self.is_active = True
        try:
            yield
        except Exception as error:
            self._error = error
        finally:
            self.is_active = False
            _runs.reset(token)
        # An ORM that has not rolled back still has the objects of this run.
        is_reset = not any(session.is_managed for _, session in self._open_transactions())
        self.is_repeated = (
            self._is_lost and self.may_repeat and is_reset and self.number < _RUNS_MAX
        )

    @property
    def has_leftovers(self) -> bool:
        return bool(self._open_transactions())

    def roll_back_leftovers(self) -> None:
        for transaction, session in self._open_transactions():
            if self.is_repeated or transaction.is_only_for_reads:
                session.rollback()
                if transaction.kind == "standing":
                    session.begin(kind="standing")

    def raise_failure(self) -> None:
        error = self._error or self.conflict
        if error is not None and self._is_lost and self.write_count > 0:
            raise partly_applied("The function") from error
        if error is not None:
            raise error

    @property
    def _is_lost(self) -> bool:
        error: BaseException | None = self._error
        # SQLAlchemy and Django give the module's error as the cause of their own.
        for _ in range(_CAUSES_MAX):
            if error is not None and not isinstance(error, sqlite3.Error):
                error = error.__cause__
        return isinstance(error, RetryableError) or self.conflict is not None

    def _open_transactions(self) -> list[tuple[Transaction, Session]]:
        pairs = list(self.transactions.items())
        return [(one, session) for one, session in pairs if session.transaction is one]
