"""Ends a migration: checks the foreign keys that it may have broken, or says why it has failed."""

import contextlib
from typing import Self

from django.db import Error, OperationalError
from django.db.backends.base.schema import BaseDatabaseSchemaEditor
from django.db.backends.sqlite3 import schema

from ..session import Session
from ..transaction import Transaction
from .changed_tables import ChangedTables

_SIZE_ADVICE = (
    "To migrate in smaller transactions, set atomic = False on the migration, and write its rows "
    "in batches, each in transaction.atomic() (docs/guides/django.md#long-migrations)"
)


class DatabaseSchemaEditor(schema.DatabaseSchemaEditor):
    _session: Session | None = None

    def __enter__(self) -> Self:
        self.connection.ensure_connection()
        self._session = self.connection.session
        if self._session is not None:
            with self.connection.wrap_database_errors:
                self._changed = ChangedTables(self._session)
        super().__enter__()
        if self._session is not None:
            self._session.observers.append(self._changed.note)
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        """Django's own checks the keys even after an error, and that check's failure hides it."""
        if self._session is None:
            super().__exit__(kind, error, trace)
            return
        transaction = self._session.transaction
        try:
            self._end(self._session, error)
        except Exception as failure:
            _raise_if_too_large(failure, transaction)
            raise
        if error is not None:
            _raise_if_too_large(error, transaction)

    def _end(self, session: Session, error: BaseException | None) -> None:
        try:
            if error is None:
                for sql in self.deferred_sql:
                    self.execute(sql, None)
                self.deferred_sql.clear()
                # A new connection has run statements that nobody has seen.
                is_same = self.connection.session is session
                with self.connection.wrap_database_errors:
                    tables = self._changed.to_check() if is_same else None
                self.connection.check_constraints(tables)
        except BaseException as failure:
            error = failure
            raise
        finally:
            session.observers.remove(self._changed.note)
            BaseDatabaseSchemaEditor.__exit__(self, error and type(error), error, None)
            # No failure of this may hide the error.
            with contextlib.suppress(Error) if error else contextlib.nullcontext():
                self.connection.enable_constraint_checking()


def _raise_if_too_large(error: BaseException, transaction: Transaction | None) -> None:
    """The migration's code may have caught the loss of its transaction, and then failed."""
    for cause in error.__cause__, transaction.failure if transaction else None:
        if getattr(cause, "sqlite_errorname", "") == "TRANSACTION_TOO_LARGE":
            raise OperationalError(f"{cause}. {_SIZE_ADVICE}") from cause
