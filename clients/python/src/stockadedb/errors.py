"""Turns the server's error codes into exceptions. docs/reference/libsql.md explains the codes."""

import sqlite3


class RetryableError(sqlite3.OperationalError):
    """Nothing was committed. Roll back, and run the statement or the whole transaction again."""


class OutcomeUnknownError(sqlite3.OperationalError):
    """The write may have been committed, or may still be. Running it again can apply it twice."""


class ResultLostError(sqlite3.OperationalError):
    """The write was applied, but its result was too long to keep for a repeated request."""


class RequestTooLargeError(sqlite3.OperationalError):
    """No statement of a batch has run, and its transaction goes on. A smaller one may succeed."""


_CLASSES: dict[str, type[sqlite3.Error]] = {
    "BODY_TOO_LARGE": RequestTooLargeError,
    "OUTCOME_UNKNOWN": OutcomeUnknownError,
    "RESULT_LOST": ResultLostError,
    "SQLITE_AUTH": sqlite3.DatabaseError,
    "SQLITE_BUSY": RetryableError,
    "SQLITE_CONSTRAINT": sqlite3.IntegrityError,
    "SQLITE_CORRUPT": sqlite3.DatabaseError,
    "SQLITE_MISMATCH": sqlite3.IntegrityError,
    "SQLITE_TOOBIG": sqlite3.DataError,
    "TRANSACTION_CLOSED": RetryableError,
    "TRANSACTION_TIMEOUT": RetryableError,
    "UNREACHABLE": RetryableError,
}


def error_from(code: str, message: str, extended_code: str | None = None) -> sqlite3.Error:
    """Returns the exception that `sqlite3` would raise.

    Its `sqlite_errorname` is the most exact code. For a code that SQLite does not have,
    `sqlite_errorcode` is that of `SQLITE_ERROR`.
    """
    error = _CLASSES.get(code, sqlite3.OperationalError)(message)
    name = extended_code or code
    error.sqlite_errorname = name
    error.sqlite_errorcode = getattr(sqlite3, name, getattr(sqlite3, code, sqlite3.SQLITE_ERROR))
    return error


def ends_transaction(error: sqlite3.Error) -> bool:
    """Whether an error says that the server has given up the transaction in which it occurred."""
    code = getattr(error, "sqlite_errorname", "")
    return isinstance(error, RetryableError) or code == "TRANSACTION_TOO_LARGE"


def partly_applied(subject: str) -> sqlite3.Error:
    advice = f"{subject} failed after its earlier statements were committed; do not run it again"
    return error_from("PARTLY_APPLIED", f"{advice} as a whole")


def outcome_unknown(reason: object) -> sqlite3.Error:
    advice = (
        "The write may have been committed, or may still be; "
        "send it again only if a unique key or a condition prevents a second effect"
    )
    return error_from("OUTCOME_UNKNOWN", f"{advice} ({reason})")


def transaction_closed(reason: object) -> sqlite3.Error:
    advice = "Nothing of this transaction was committed; roll back and run it again"
    return error_from("TRANSACTION_CLOSED", f"{advice} ({reason})")
