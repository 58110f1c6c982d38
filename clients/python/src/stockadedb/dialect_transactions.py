"""Decides when SQLAlchemy's statements begin a transaction, and guards what that changes.

`sqlite3` begins one only before a statement whose first word is INSERT, UPDATE, DELETE or REPLACE.
Until then, DDL and a released savepoint commit by themselves, so "nothing was committed" would be
false if the rest of the transaction were lost. The dialect therefore begins earlier. Programs that
were written for `sqlite3` do not expect this, so here an *early* transaction is one that `sqlite3`
would not have begun yet.

Requests go through SQLAlchemy's cursor and connection, which may be those of the async dialect.
The `Session` is used only for what needs no request.
"""

import contextlib
import re
import sqlite3
import sys
import traceback
import warnings
import weakref
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Literal

from .session import Session
from .statement import Statement
from .transaction import foreign_keys_value, is_begin

#: Before which statements a transaction begins, besides those for which `sqlite3` begins one.
#: With "always", the URL has `begin_before_read`, so the program expects a transaction everywhere.
Begins = Literal["never", "before_write", "before_read", "always"]

#: Alembic creates its table of versions whenever that is missing, and commits only in a migration.
_ALEMBIC_TABLE = re.compile(r"CREATE TABLE \S+ \( VERSION_NUM VARCHAR")

_FOREIGN_KEYS_ADVICE = (
    "To migrate with foreign keys off, add foreign_keys=false to the URL "
    "(docs/guides/python.md#alembic)"
)


@dataclass
class _Notes:
    """What the dialect knows about one transaction."""

    is_early: bool = False
    has_ddl: bool = False
    #: Warns, unless it is detached first. As a finalizer, it also covers a connection that the
    #: program never closes.
    warning: Any = None


@contextlib.contextmanager
def around_statement(
    connection: Any, cursor: Any, session: Session, statement: Statement, begins: Begins
) -> Iterator[str]:
    """Begins a transaction if the statement needs one, and yields the SQL to execute.

    Raises:
        NotSupportedError: an early transaction would ignore `PRAGMA foreign_keys=OFF`.
    """
    has_begun = not session.in_transaction and _needs_transaction(statement, begins)
    if has_begun:
        session.begin()
    notes = _notes_of(session)
    notes.is_early |= has_begun and begins != "always"
    sql = statement.text
    if notes.is_early and not session.has_savepoint:
        notes.is_early = not (statement.changes_rows or is_begin(statement))
        if is_begin(statement):
            # The application takes over the transaction that is open.
            sql = ""
        elif (is_wanted := foreign_keys_value(statement)) is not None:
            _set_foreign_keys(cursor, session, statement, is_wanted)
    if statement.verb == "ROLLBACK" and "TO" not in statement.words:
        _cancel_warning(notes)
    try:
        yield sql
    except sqlite3.Error as error:
        if statement.is_ddl or notes.has_ddl:
            _advise_about_foreign_keys(error)
        if statement.is_ddl and has_begun:
            # A program may try DDL and ignore its error. That must not keep other writes waiting.
            connection.rollback()
        raise
    notes.has_ddl |= statement.is_ddl
    is_temporary = statement.words[1:2] in (["TEMP"], ["TEMPORARY"])
    is_new_loss = statement.is_ddl or (
        notes.is_early and statement.is_dml and statement.verb == "WITH"
    )
    if is_new_loss and not is_temporary and session.in_transaction and notes.warning is None:
        notes.warning = weakref.finalize(notes, _warn_if_lost, session, session.commit_count)


def commit(connection: Any, session: Session) -> None:
    """SQLAlchemy sends no rollback after a failed commit, and would pool the connection."""
    notes = _notes_of(session)
    _cancel_warning(notes)
    if failure := _failure_of_pandas():
        connection.rollback()
        raise failure
    try:
        connection.commit()
    except sqlite3.Error as error:
        if notes.has_ddl:
            _advise_about_foreign_keys(error)
        connection.rollback()
        raise


@contextlib.contextmanager
def around_rollback(session: Session) -> Iterator[None]:
    """Warns if this undoes DDL only because the connection is released."""
    notes = _notes_of(session)
    if notes.warning is not None and _is_explicit_rollback():
        _cancel_warning(notes)
    yield
    if notes.warning is not None:
        notes.warning()


def _needs_transaction(statement: Statement, begins: Begins) -> bool:
    if begins in ("before_read", "always"):
        is_foreign_keys = foreign_keys_value(statement) is not None
        return statement.verb not in ("BEGIN", "VACUUM") and not is_foreign_keys
    if statement.is_ddl and _ALEMBIC_TABLE.match(" ".join(statement.words[:8])):
        return False
    # The cursor begins the transaction of a statement that `changes_rows`.
    is_write = statement.is_ddl or (statement.is_dml and not statement.changes_rows)
    return begins == "before_write" and (is_write or statement.verb == "SAVEPOINT")


def _notes_of(session: Session) -> _Notes:
    """They end with the transaction, in whichever way that ends."""
    notes: _Notes = session.transaction_notes.setdefault("dialect", _Notes())
    return notes


def _set_foreign_keys(cursor: Any, session: Session, pragma: Statement, is_wanted: bool) -> None:
    if not is_wanted:
        cursor.execute("PRAGMA foreign_keys")
        if cursor.fetchone()[0]:
            raise sqlite3.NotSupportedError(
                "PRAGMA foreign_keys=OFF would be ignored, because an earlier statement has begun "
                f"a transaction. Commit first. {_FOREIGN_KEYS_ADVICE}"
            )
    session.set_foreign_keys_after_transaction(pragma)


def _advise_about_foreign_keys(error: sqlite3.Error) -> None:
    message = str(error)
    is_related = "foreign key" in message.lower() or "REFERENCES column" in message
    if is_related and _FOREIGN_KEYS_ADVICE not in message:
        error.args = (f"{message}. {_FOREIGN_KEYS_ADVICE}",)


def _failure_of_pandas() -> BaseException | None:
    """The exception that is leaving `to_sql`, if there is one.

    pandas commits even then, which would keep the first chunks of its rows, and the DROP TABLE or
    DELETE that has removed the old ones. Its statements are those of a program that handles an
    error and means to commit, and it may fail between two of them, so only the caller tells.
    """
    _, error, trace = sys.exc_info()
    module = "" if trace is None else trace.tb_frame.f_globals.get("__name__", "")
    return error if module.partition(".")[0] == "pandas" else None


def _is_explicit_rollback() -> bool:
    """SQLAlchemy calls a dialect in the same way for `rollback()` and for `close()`."""
    return any(
        frame.f_code.co_name == "rollback"
        and frame.f_globals.get("__name__", "").startswith("sqlalchemy.")
        for frame, _ in traceback.walk_stack(sys._getframe())
    )


def _cancel_warning(notes: _Notes) -> None:
    if notes.warning is not None:
        notes.warning.detach()


def _warn_if_lost(session: Session, commit_count: int) -> None:
    if session.commit_count == commit_count:
        message = (
            "A connection was released with uncommitted DDL or WITH ... INSERT, UPDATE or DELETE, "
            "which was rolled back. Call commit(), or use the isolation level AUTOCOMMIT"
        )
        warnings.warn(message, RuntimeWarning, stacklevel=1)
