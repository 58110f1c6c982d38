"""The connection of DB-API 2.0."""

from __future__ import annotations

import contextlib
import os
import sqlite3
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

from .cluster import Cluster
from .credentials import Credentials, Path
from .cursor import Cursor
from .session import Session
from .statement import Parameters


class Connection:
    """As `sqlite3.Connection`, for a cluster. Nothing is sent before the first statement.

    A statement outside a transaction is applied once, even if a node fails. A transaction that a
    failure interrupts raises `RetryableError`. Give each thread a connection of its own.

    Args:
        urls: the `https://` URL of each node, or that of a load balancer. A string may have
            several, with commas between them. No other host is ever contacted.
        token: from `stockade user token add`, or a JSON Web Token. A function that returns one is
            called for each transaction, and for each request outside a transaction.
        token_file: a file that has the token. Like the next three, it is read again if it changes.
        ca: a file with the only CA certificates to trust. By default, those of the system.
        cert: the file of a client certificate.
        key: the file of its private key, unless `cert` has that too.
        timeout: the deadline of each request in seconds, with all its waits and repeats.
        isolation_level: None turns implicit transactions off.
        foreign_keys: the first value of `PRAGMA foreign_keys`.
        check_same_thread: if False, other threads may use the connection, one call at a time.

    Raises:
        ValueError: an argument is invalid. The message never quotes it.
        OSError: a file cannot be read, or is not a certificate or its key.
    """

    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        token: str | Callable[[], str] | None = None,
        token_file: Path | None = None,
        ca: Path | None = None,
        cert: Path | None = None,
        key: Path | None = None,
        timeout: float = 120,
        isolation_level: str | None = "",
        foreign_keys: bool = True,
        check_same_thread: bool = True,
    ) -> None:
        if not timeout > 0:
            raise ValueError("The timeout must be a positive number of seconds")
        url_list = urls.replace(",", " ").split() if isinstance(urls, str) else urls
        credentials = Credentials(token=token, token_file=token_file, ca=ca, cert=cert, key=key)
        cluster = Cluster(url_list, credentials)
        self.row_factory: Callable[[Any, tuple[Any, ...]], Any] | None = None
        #: None once the connection is closed.
        self._session: Session | None = Session(cluster, timeout, foreign_keys)
        self._thread = threading.get_ident() if check_same_thread else None
        self._lock = threading.RLock()
        self.isolation_level = isolation_level
        # A transaction that is forgotten would keep other writes waiting. No request can be made
        # while the interpreter exits.
        weakref.finalize(self, _close_in, os.getpid(), self._session).atexit = False

    @property
    def in_transaction(self) -> bool:
        return self._open_session().in_transaction

    @property
    def isolation_level(self) -> str | None:
        """Every transaction takes the writer at once, so all levels but None are the same."""
        return self._isolation_level

    @isolation_level.setter
    def isolation_level(self, level: str | None) -> None:
        if level is None:
            self.commit()
        elif level.upper() not in ("", "DEFERRED", "IMMEDIATE", "EXCLUSIVE"):
            raise ValueError("isolation_level must be '', 'DEFERRED', 'IMMEDIATE' or 'EXCLUSIVE'")
        self._isolation_level = level

    def cursor(self) -> Cursor:
        self._open_session()
        return Cursor(self)

    def execute(self, sql: str, parameters: Parameters = (), /) -> Cursor:
        return self.cursor().execute(sql, parameters)

    def executemany(self, sql: str, parameters: Iterable[Parameters], /) -> Cursor:
        return self.cursor().executemany(sql, parameters)

    def executescript(self, script: str, /) -> Cursor:
        return self.cursor().executescript(script)

    def commit(self) -> None:
        """Commits an open transaction. After an error, call `rollback`."""
        with self._in_use() as session:
            session.commit()

    def rollback(self) -> None:
        """Ends an open transaction. It succeeds even if no node can be reached."""
        with self._in_use() as session:
            session.rollback()

    def close(self) -> None:
        """Rolls back an open transaction."""
        if self._session is not None:
            with self._in_use() as session:
                self._session = None
                session.close()

    def __enter__(self) -> Connection:
        self._open_session()
        return self

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        """Commits, or rolls back after an exception. As in `sqlite3`, it does not close."""
        try:
            if error_type is None:
                self.commit()
        finally:
            if self.in_transaction:
                self.rollback()

    def _open_session(self) -> Session:
        if self._session is None:
            raise sqlite3.ProgrammingError("Cannot operate on a closed database.")
        if self._thread not in (None, threading.get_ident()):
            raise sqlite3.ProgrammingError(
                "A connection can only be used in the thread that created it."
            )
        return self._session

    @contextlib.contextmanager
    def _in_use(self) -> Iterator[Session]:
        with self._lock:
            yield self._open_session()


def _close_in(process: int, session: Session) -> None:
    """A forked process must not end the transaction of its parent."""
    if process == os.getpid():
        session.close()
