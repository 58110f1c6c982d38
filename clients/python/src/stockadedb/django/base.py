"""The connection that Django sees. It leads to the cluster, or in tests to a local database."""

import contextlib
import sqlite3
from collections.abc import Iterable, Iterator
from typing import Any

from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import Error, OperationalError, connections
from django.db.backends.sqlite3 import base
from django.utils.asyncio import async_unsafe

import stockadedb

from ..errors import ends_transaction, partly_applied
from ..session import Session
from .client import DatabaseClient
from .creation import IS_LOCAL, DatabaseCreation
from .cursors import ClusterCursor, LocalCursor
from .features import DatabaseFeatures
from .isolation import LockingOperations, check_isolation_level, is_read_committed
from .pool import PooledConnection
from .schema import DatabaseSchemaEditor

_OPTIONS = ("urls", "token", "token_file", "ca", "cert", "key", "timeout", "isolation_level")


class DatabaseWrapper(base.DatabaseWrapper):
    """Its vendor remains `sqlite`, so that Django and its applications send SQLite's SQL."""

    display_name = "Stockade"
    client_class = DatabaseClient
    creation_class = DatabaseCreation
    features_class = DatabaseFeatures
    ops_class = LockingOperations
    SchemaEditorClass = DatabaseSchemaEditor
    transaction_mode = None
    connection: Any

    @property
    def is_local(self) -> bool:
        """Whether the runner of tests has replaced the cluster with a database of `sqlite3`."""
        return IS_LOCAL in self.settings_dict

    @property
    def session(self) -> Session | None:
        """None without an open connection to the cluster."""
        is_open = isinstance(self.connection, stockadedb.Connection)
        return self.connection._session if is_open else None

    @property
    def Database(self) -> Any:
        return sqlite3 if self.is_local else stockadedb

    def is_in_memory_db(self) -> bool:
        return self.is_local and super().is_in_memory_db()

    def get_connection_params(self) -> Any:
        if self.is_local:
            return super().get_connection_params()
        options = self.settings_dict["OPTIONS"]
        has_address = any(self.settings_dict[key] for key in ("HOST", "PORT", "USER", "PASSWORD"))
        unknown = "".join(f", not {key!r}" for key in options if key not in _OPTIONS)
        if has_address or "urls" not in options or unknown:
            raise ImproperlyConfigured(
                f"DATABASES[{self.alias!r}] takes its login from OPTIONS, which needs urls and may "
                f"have only {', '.join(_OPTIONS)}{unknown}. "
                "HOST, PORT, USER and PASSWORD must be empty"
            )
        check_isolation_level(options)
        return {name: value for name, value in options.items() if name != "isolation_level"}

    @async_unsafe
    def get_new_connection(self, conn_params: Any) -> Any:
        """Sends no request."""
        if self.is_local:
            return super().get_new_connection(conn_params)
        return PooledConnection(
            **conn_params,
            detect_types=sqlite3.PARSE_DECLTYPES | sqlite3.PARSE_COLNAMES,
            # Django checks the thread itself.
            check_same_thread=False,
            foreign_keys=True,
        )

    def ensure_connection(self) -> None:
        # Any thread may have connected before the tests began.
        if self.is_local and isinstance(self.connection, stockadedb.Connection):
            self.connection.close()
            self.connection = None
        super().ensure_connection()

    def create_cursor(self, name: str | None = None) -> Any:
        return self.connection.cursor(LocalCursor if self.is_local else ClusterCursor)

    def _start_transaction_under_autocommit(self) -> None:
        super()._start_transaction_under_autocommit()
        # A package that sets `transaction_mode` relies on a lock from the first statement on.
        is_late = self.transaction_mode is None and is_read_committed(self.settings_dict["OPTIONS"])
        if is_late and (session := self.session) and session.transaction:
            session.transaction.kind = "late"

    def take_writer_with_next_statement(self) -> None:
        """Outside a transaction it does nothing, like `select_for_update` on SQLite."""
        if (session := self.session) is None:
            return
        if session.transaction is not None:
            session.transaction.kind = "plain"
        elif not self.autocommit:
            session.begin()

    def _savepoint_rollback(self, sid: str) -> None:
        with _loss_postponed():
            super()._savepoint_rollback(sid)

    def _savepoint_commit(self, sid: str) -> None:
        with _loss_postponed():
            super()._savepoint_commit(sid)

    def run_and_clear_commit_hooks(self) -> None:
        """An error of a hook leaves `atomic` too, and must not say that nothing was committed."""
        try:
            super().run_and_clear_commit_hooks()
        except OperationalError as error:
            if not isinstance(error.__cause__, stockadedb.RetryableError):
                raise
            with self.wrap_database_errors:
                raise partly_applied("The block's on_commit hook") from error


@contextlib.contextmanager
def _loss_postponed() -> Iterator[None]:
    """Leaves it to the next statement, or to the commit, to report a lost transaction.

    `atomic` hides the failure of a rollback to a savepoint. Its outer block would then end without
    an error, although nothing was committed.
    """
    try:
        yield
    except Error as error:
        if not (isinstance(error.__cause__, sqlite3.Error) and ends_transaction(error.__cause__)):
            raise


@checks.register
def check_atomic_requests(**_: object) -> Iterable[Any]:
    return [
        checks.Warning(
            f"DATABASES[{alias!r}] has ATOMIC_REQUESTS, so each request that uses it makes all "
            "other writes and requests wait, even if it only reads.",
            hint='Set "isolation_level": "read committed" in OPTIONS, so that a request waits for '
            "the writer only at its first write or select_for_update(). For a view that is safe to "
            "run twice, use non_atomic_requests, and stockadedb.concurrently around its atomic().",
            id="stockadedb.W001",
        )
        for alias in connections
        if connections.settings[alias]["ATOMIC_REQUESTS"]
        and isinstance(connections[alias], DatabaseWrapper)
        and not is_read_committed(connections.settings[alias]["OPTIONS"])
    ]
