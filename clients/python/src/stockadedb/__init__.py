"""A DB-API 2.0 module for Stockade that behaves like `sqlite3`, and survives the loss of a node.

>>> db = stockadedb.connect(["https://db1:4001", "https://db2:4001"], token=token, ca="ca.crt")
>>> with db:
...     db.execute("INSERT INTO note (text) VALUES (?)", ("hello",))

The exceptions, constructors, adapters and converters are those of `sqlite3` itself, so code that
catches `sqlite3.IntegrityError` or calls `sqlite3.register_adapter` works unchanged.
"""

from sqlite3 import LEGACY_TRANSACTION_CONTROL
from sqlite3.dbapi2 import (
    PARSE_COLNAMES,
    PARSE_DECLTYPES,
    Binary,
    DatabaseError,
    DataError,
    Date,
    DateFromTicks,
    Error,
    IntegrityError,
    InterfaceError,
    InternalError,
    NotSupportedError,
    OperationalError,
    ProgrammingError,
    Time,
    TimeFromTicks,
    Timestamp,
    TimestampFromTicks,
    Warning,
    adapters,
    complete_statement,
    converters,
    register_adapter,
    register_converter,
)

from .concurrent import concurrently
from .connection import Connection, connect
from .cursor import Cursor, Row
from .errors import OutcomeUnknownError, ResultLostError, RetryableError

apilevel = "2.0"
paramstyle = "qmark"
#: Threads may share the module, but not a connection.
threadsafety = 1
#: Every server that this module works with has at least this version of SQLite.
sqlite_version_info = (3, 54, 0)
sqlite_version = "3.54.0"

__all__ = [
    "LEGACY_TRANSACTION_CONTROL",
    "PARSE_COLNAMES",
    "PARSE_DECLTYPES",
    "Binary",
    "Connection",
    "Cursor",
    "DataError",
    "DatabaseError",
    "Date",
    "DateFromTicks",
    "Error",
    "IntegrityError",
    "InterfaceError",
    "InternalError",
    "NotSupportedError",
    "OperationalError",
    "OutcomeUnknownError",
    "ProgrammingError",
    "ResultLostError",
    "RetryableError",
    "Row",
    "Time",
    "TimeFromTicks",
    "Timestamp",
    "TimestampFromTicks",
    "Warning",
    "adapters",
    "complete_statement",
    "concurrently",
    "connect",
    "converters",
    "register_adapter",
    "register_converter",
]
