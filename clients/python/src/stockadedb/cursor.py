"""The cursor of DB-API 2.0, with the implicit transactions and the counters of `sqlite3`."""

import contextlib
import itertools
import sqlite3
import string
from collections.abc import Iterable, Iterator, Sequence
from sqlite3 import LEGACY_TRANSACTION_CONTROL
from typing import TYPE_CHECKING, Any

from .concurrent import active_runs
from .conversion import Converter, check_texts, column_converter, column_name, convert_row
from .errors import RetryableError, partly_applied
from .protocol import Column
from .session import Session
from .statement import Parameters, Statement, split_script, statement_from
from .transaction import is_control

if TYPE_CHECKING:
    from .connection import Connection

_ASCII_LOWER = str.maketrans(string.ascii_uppercase, string.ascii_lowercase)


class Cursor:
    """As `sqlite3.Cursor`. All rows of a result are read when its statement runs."""

    # As in `sqlite3`, setting any other attribute is an error.
    __slots__ = (
        "__weakref__",
        "_connection",
        "_converters",
        "_description",
        "_lastrowid",
        "_rowcount",
        "_rows",
        "_unchecked_rows",
        "arraysize",
        "row_factory",
    )

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self.row_factory: Any = None
        self.arraysize = 1
        self._description: tuple[tuple[Any, ...], ...] | None = None
        self._converters: list[Converter | None] = []
        self._rowcount = -1
        self._lastrowid: int | None = None
        #: The whole result, until a `text_factory` is known to get its texts as they are stored.
        self._unchecked_rows: Sequence[Sequence[Any]] = ()
        #: None once the cursor is closed.
        self._rows: Iterator[tuple[Any, ...]] | None = iter(())

    @property
    def connection(self) -> Connection:
        return self._connection

    @property
    def description(self) -> tuple[tuple[Any, ...], ...] | None:
        return self._description

    @property
    def rowcount(self) -> int:
        return self._rowcount

    @property
    def lastrowid(self) -> int | None:
        return self._lastrowid

    def execute(self, sql: str, parameters: Parameters = (), /) -> Cursor:
        """Runs one statement. INSERT, UPDATE, DELETE and REPLACE first begin a transaction."""
        with self._in_use() as session:
            statement = statement_from(sql)
            if is_control(statement):
                statement.bind(parameters)
                session.control(statement)
            elif statement.verb:
                self._connection._registrations.check(session, statement)
                with self._implicit_transaction(session, statement):
                    [result] = session.run([(statement, statement.bind(parameters))])
                self._describe(result["cols"])
                self._rowcount = result["affected_row_count"] if statement.changes_rows else -1
                self._rows = iter(_as_tuples(result["rows"]))
                self._unchecked_rows = result["rows"]
            self._lastrowid = session.last_rowid
        return self

    def executemany(self, sql: str, parameters: Iterable[Parameters], /) -> Cursor:
        """Runs a write once for each set of parameters. One request carries many of them."""
        with self._in_use() as session:
            statement = Statement(sql)
            if not statement.changes_rows and statement.verb != "WITH":
                raise sqlite3.ProgrammingError("executemany() can only execute DML statements.")
            self._connection._registrations.check(session, statement)
            with self._implicit_transaction(session, statement), _several_requests(session):
                count = session.run_all((statement, statement.bind(one)) for one in parameters)
            self._rowcount = count if statement.changes_rows else -1
        return self

    def executescript(self, script: str, /) -> Cursor:
        """Runs the statements up to the first error. It begins no transaction.

        As in `sqlite3`, it first commits, unless the connection's `autocommit` is set.
        """
        if "\0" in script:
            raise ValueError("embedded null character")
        statements = filter(lambda one: one.verb, map(Statement, split_script(script)))
        registrations = self._connection._registrations
        with self._in_use() as session, _several_requests(session):
            if self.connection.autocommit == LEGACY_TRANSACTION_CONTROL:
                session.commit()
            for are_control, group in itertools.groupby(statements, is_control):
                if are_control:
                    for statement in group:
                        session.control(statement)
                elif registrations.overrides:
                    # Each is checked against the schema that the earlier ones have left.
                    for statement in group:
                        registrations.check(session, statement)
                        session.run_all([(statement, {"sql": statement.text})])
                else:
                    session.run_all((one, {"sql": one.text}) for one in group)
        return self

    def fetchone(self) -> Any:
        return next(self, None)

    def fetchmany(self, size: int | None = None) -> list[Any]:
        return list(itertools.islice(self, self.arraysize if size is None else size))

    def fetchall(self) -> list[Any]:
        if self.row_factory is None and not self._converts:
            # This saves several calls for each row of a large result.
            return list(self._open_rows())
        return list(self)

    def __iter__(self) -> Cursor:
        return self

    def __next__(self) -> Any:
        rows = self._open_rows()
        if self._unchecked_rows and self._connection.text_factory is not str:
            # This precedes the first row, because a write cannot return its rows a second time.
            check_texts(self._unchecked_rows, self._connection.text_factory)
            self._unchecked_rows = ()
        row = next(rows)
        if self._converts:
            row = convert_row(row, self._converters, self._connection.text_factory)
        # `sqlite3.Row` accepts only its own cursors.
        factory = Row if self.row_factory is sqlite3.Row else self.row_factory
        return row if factory is None else factory(self, row)

    def close(self) -> None:
        self._rows, self._unchecked_rows = None, ()

    def setinputsizes(self, sizes: object, /) -> None:
        """Does nothing, as DB-API 2.0 allows."""

    def setoutputsize(self, size: object, column: object = None, /) -> None:
        """Does nothing, as DB-API 2.0 allows."""

    @property
    def _converts(self) -> bool:
        return bool(self._converters) or self._connection.text_factory is not str

    def _describe(self, columns: list[Column]) -> None:
        detect_types = self._connection._detect_types
        names = (column_name(column, detect_types) for column in columns)
        self._description = tuple((name, *[None] * 6) for name in names) or None
        if detect_types:
            self._converters = [column_converter(column, detect_types) for column in columns]

    def _open_rows(self) -> Iterator[tuple[Any, ...]]:
        self.connection._open_session()
        if self._rows is None:
            raise sqlite3.ProgrammingError("Cannot operate on a closed cursor.")
        return self._rows

    def _in_use(self) -> contextlib.AbstractContextManager[Session]:
        """Forgets the last result, and takes the connection for one call."""
        self._open_rows()
        self._description, self._rowcount, self._rows = None, -1, iter(())
        self._unchecked_rows = ()
        return self.connection._in_use()

    @contextlib.contextmanager
    def _implicit_transaction(self, session: Session, statement: Statement) -> Iterator[None]:
        may_begin = self._connection._begins_implicitly and not session.in_transaction
        begins = may_begin and statement.changes_rows
        if begins:
            session.begin()
        elif may_begin and statement.is_query and active_runs():
            session.begin(kind="for_reads")
        try:
            yield
        except sqlite3.Error as error:
            # `sqlite3` prepares and authorizes a statement before it begins the transaction.
            code = getattr(error, "sqlite_errorname", "")
            may_be_invalid = begins and code.startswith("SQLITE_ERROR")
            if (begins and code == "SQLITE_AUTH") or (
                may_be_invalid and not session.can_prepare(statement)
            ):
                session.rollback()
            raise


def _as_tuples(rows: list[Any]) -> list[tuple[Any, ...]]:
    """Converts in place. A second object for each row would keep the garbage collector busy."""
    for at, row in enumerate(rows):
        rows[at] = tuple(row)
    return rows


@contextlib.contextmanager
def _several_requests(session: Session) -> Iterator[None]:
    """Once a part of a call has committed, no error may say that the call can be run again."""
    commit_count = session.commit_count
    try:
        yield
    except sqlite3.OperationalError as error:
        is_login = getattr(error, "sqlite_errorname", "") in ("UNAUTHORIZED", "TLS_FAILED")
        says_unchanged = is_login or isinstance(error, RetryableError)
        if not says_unchanged or session.commit_count == commit_count:
            raise
        raise partly_applied("The call") from error


class Row(Sequence[Any]):
    """As `sqlite3.Row`: a `row_factory` whose rows also have their columns by name."""

    def __init__(self, cursor: Cursor, values: tuple[Any, ...]) -> None:
        self._names = [column[0] for column in cursor.description or ()]
        self._values = values

    def keys(self) -> list[str]:
        return list(self._names)

    def __getitem__(self, key: int | slice | str) -> Any:
        if not isinstance(key, str):
            if not (isinstance(key, slice) or hasattr(key, "__index__")):
                raise IndexError("Index must be int or string")
            return self._values[key]
        for name, value in zip(self._names, self._values, strict=True):
            if name.translate(_ASCII_LOWER) == key.translate(_ASCII_LOWER):
                return value
        raise IndexError("No item with that key")

    def __len__(self) -> int:
        return len(self._values)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Row) and vars(self) == vars(other)

    def __hash__(self) -> int:
        return hash(self._values)
