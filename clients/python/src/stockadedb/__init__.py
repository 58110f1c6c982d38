"""A DB-API 2.0 module for Stockade that behaves like `sqlite3`, and survives the loss of a node.

>>> db = stockadedb.connect(["https://db1:4001", "https://db2:4001"], token=token, ca="ca.crt")
>>> with db:
...     db.execute("INSERT INTO note (text) VALUES (?)", ("hello",))

The exceptions, constructors and adapters are those of `sqlite3` itself, so code that catches
`sqlite3.IntegrityError` or calls `sqlite3.register_adapter` works unchanged.
"""

from sqlite3.dbapi2 import (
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
    register_adapter,
)

from .connection import Connection
from .cursor import Cursor, Row
from .errors import OutcomeUnknownError, ResultLostError, RetryableError

apilevel = "2.0"
paramstyle = "qmark"
#: Threads may share the module, but not a connection.
threadsafety = 1
#: Every server that this module works with has at least this version of SQLite.
sqlite_version_info = (3, 54, 0)

connect = Connection

__all__ = [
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
    "connect",
    "register_adapter",
]
