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
from .client import DatabaseClient
from .creation import IS_LOCAL, DatabaseCreation
from .cursors import ClusterCursor, LocalCursor
from .features import DatabaseFeatures
from .operations import DatabaseOperations
from .pool import PooledConnection

_OPTIONS = ("urls", "token", "token_file", "ca", "cert", "key", "timeout")


class DatabaseWrapper(base.DatabaseWrapper):
    """Its vendor remains `sqlite`, so that Django and its applications send SQLite's SQL."""

    display_name = "Stockade"
    client_class = DatabaseClient
    creation_class = DatabaseCreation
    features_class = DatabaseFeatures
    ops_class = DatabaseOperations
    transaction_mode = None
    connection: Any

    @property
    def is_local(self) -> bool:
        """Whether the runner of tests has replaced the cluster with a database of `sqlite3`."""
        return IS_LOCAL in self.settings_dict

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
        return options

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
            hint="Use transaction.atomic() around the writes that belong together.",
            id="stockadedb.W001",
        )
        for alias in connections
        if connections.settings[alias]["ATOMIC_REQUESTS"]
        and isinstance(connections[alias], DatabaseWrapper)
    ]
