"""The connection of DB-API 2.0."""

import contextlib
import functools
import sqlite3
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator, Sequence
from sqlite3 import LEGACY_TRANSACTION_CONTROL
from typing import TYPE_CHECKING, Any

from .cluster import Cluster
from .conversion import Converter
from .credentials import Credentials, Login, Path
from .cursor import Cursor
from .errors import RetryableError, partly_applied
from .functions import Registrations, Signature
from .session import Session
from .statement import Parameters, statement_from

_DEFAULT_TIMEOUT_SECONDS = 120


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
        timeout: the deadline of each request in seconds, with all its waits and repeats. No request
            could meet 0, which `sqlite3` accepts, so that means the default.
        isolation_level: None turns implicit transactions off.
        autocommit: as in `sqlite3`. With False, even a read makes other writes wait until the
            next commit or rollback.
        foreign_keys: the first value of `PRAGMA foreign_keys`. By default the keys are on, but
            a REPLACE that could delete or change child rows fails.
        check_same_thread: if False, other threads may use the connection, one call at a time.
        detect_types: `PARSE_DECLTYPES`, `PARSE_COLNAMES` or both, for `register_converter`.
        factory: for `connect`, a subclass of `Connection` to create instead.
        cached_statements: ignored.
        uri: ignored.

    Raises:
        ValueError: an argument is invalid. The message never quotes it.
        OSError: a file cannot be read, or is not a certificate or its key.
    """

    # As in `sqlite3`, setting any other attribute is an error.
    __slots__ = (
        "__weakref__",
        "_autocommit",
        "_blocks",
        "_detect_types",
        "_is_serializable",
        "_isolation_level",
        "_lock",
        "_registrations",
        "_session",
        "_thread",
        "row_factory",
        "text_factory",
    )

    # An optional extension of DB-API 2.0.
    Warning = sqlite3.Warning
    Error = sqlite3.Error
    InterfaceError = sqlite3.InterfaceError
    DatabaseError = sqlite3.DatabaseError
    DataError = sqlite3.DataError
    OperationalError = sqlite3.OperationalError
    IntegrityError = sqlite3.IntegrityError
    InternalError = sqlite3.InternalError
    ProgrammingError = sqlite3.ProgrammingError
    NotSupportedError = sqlite3.NotSupportedError

    def __init__(
        self,
        urls: str | Sequence[str],
        # These are in the order of `sqlite3.connect`.
        timeout: float = _DEFAULT_TIMEOUT_SECONDS,
        detect_types: int = 0,
        isolation_level: str | None = "",
        check_same_thread: bool = True,
        factory: Callable[..., Connection] | None = None,
        cached_statements: int = 128,
        uri: bool = False,
        *,
        token: str | Callable[[], str] | None = None,
        token_file: Path | None = None,
        ca: Path | None = None,
        cert: Path | None = None,
        key: Path | None = None,
        autocommit: bool | int = LEGACY_TRANSACTION_CONTROL,
        foreign_keys: bool | None = None,
    ) -> None:
        if not (isinstance(timeout, int | float) and timeout >= 0):
            raise ValueError("The timeout must be a number of seconds, and not negative")
        url_list = url_list_from(urls)
        cluster = self._cluster_for(url_list, Login(token, token_file, ca, cert, key))
        self.row_factory: Callable[[Any, tuple[Any, ...]], Any] | None = None
        self.text_factory: Converter = str
        self._detect_types = detect_types
        #: For SQLAlchemy's dialect: whether its isolation level is SERIALIZABLE.
        self._is_serializable = False
        self._registrations = Registrations(tuple(url_list))
        #: For each thread, the session's `commit_count` at the start of each open `with` block.
        self._blocks: dict[int, list[int]] = {}
        #: None once the connection is closed.
        self._session: Session | None = Session(
            cluster, timeout or _DEFAULT_TIMEOUT_SECONDS, foreign_keys
        )
        self._thread = threading.get_ident() if check_same_thread else None
        self._lock = threading.RLock()
        self._autocommit: bool | int = LEGACY_TRANSACTION_CONTROL
        self.isolation_level = isolation_level
        self.autocommit = autocommit
        # A transaction that is forgotten would keep other writes waiting. No request can be made
        # while the interpreter exits.
        weakref.finalize(self, self._session.close).atexit = False

    if not TYPE_CHECKING:

        def __getattr__(self, name):
            """A `factory` that forgets to call `__init__` gets the error of `sqlite3`."""
            if name in Connection.__slots__:
                raise sqlite3.ProgrammingError("Base Connection.__init__ not called.")
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")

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
        elif not isinstance(level, str):
            raise TypeError("isolation_level must be str or None")
        elif (level := str.upper(level)) not in ("", "DEFERRED", "IMMEDIATE", "EXCLUSIVE"):
            raise ValueError(
                "isolation_level string must be '', 'DEFERRED', 'IMMEDIATE', or 'EXCLUSIVE'"
            )
        self._isolation_level = level

    @property
    def autocommit(self) -> bool | int:
        """True or False overrides `isolation_level`. Setting it to True commits.

        With False, a transaction is always open, but its BEGIN is sent with its first statement.
        With True, `commit` and `rollback` do nothing.
        """
        return self._autocommit

    @autocommit.setter
    def autocommit(self, mode: bool | int) -> None:
        if not isinstance(mode, bool) and mode != LEGACY_TRANSACTION_CONTROL:
            raise ValueError(
                "autocommit must be True, False, or sqlite3.LEGACY_TRANSACTION_CONTROL"
            )
        with self._in_use() as session:
            if mode is True:
                session.commit()
            elif mode is False and not session.in_transaction:
                session.begin(kind="standing")
            self._autocommit = mode

    def cursor(self, factory: Callable[[Connection], Cursor] = Cursor) -> Cursor:
        self._open_session()
        cursor = factory(self)
        if not issubclass(type(cursor), Cursor):
            raise TypeError(f"factory must return a cursor, not {type(cursor).__name__}")
        if self.row_factory is not None:
            cursor.row_factory = self.row_factory
        return cursor

    def execute(self, sql: str, parameters: Parameters = (), /) -> Cursor:
        return self.cursor().execute(sql, parameters)

    def executemany(self, sql: str, parameters: Iterable[Parameters], /) -> Cursor:
        return self.cursor().executemany(sql, parameters)

    def executescript(self, script: str, /) -> Cursor:
        return self.cursor().executescript(script)

    def commit(self) -> None:
        """Commits an open transaction. After an error, call `rollback`."""
        self._end_transaction("COMMIT")

    def rollback(self) -> None:
        """Ends an open transaction. It succeeds even if no node can be reached."""
        self._end_transaction("ROLLBACK")

    def close(self) -> None:
        """Rolls back an open transaction."""
        if self._session is not None:
            with self._in_use() as session:
                self._session = None
                session.close()

    def create_function(
        self, name: str, narg: int, func: object, *, deterministic: bool = False
    ) -> None:
        """Accepts the function, though SQL that calls it fails. Likewise the next three methods.

        The exception is a `regexp` that acts as `re.search`: it warns, and SQL can call it.
        """
        self._register(Signature("function", str.lower(name), narg), func)

    def create_aggregate(self, name: str, n_arg: int, aggregate_class: object) -> None:
        self._register(Signature("function", str.lower(name), n_arg), aggregate_class)

    def create_window_function(self, name: str, num_params: int, aggregate_class: object) -> None:
        self._register(Signature("function", str.lower(name), num_params), aggregate_class)

    def create_collation(self, name: str, callback: object) -> None:
        self._register(Signature("collation", str.lower(name)), callback)

    def set_authorizer(self, authorizer_callback: object) -> None:
        """Accepts only None. Ignoring a callback would drop a check that the program relies on."""
        self._refuse_callback(authorizer_callback)

    def set_progress_handler(self, progress_handler: object, n: int) -> None:
        self._refuse_callback(progress_handler)

    def set_trace_callback(self, trace_callback: object) -> None:
        self._refuse_callback(trace_callback)

    def __enter__(self) -> Connection:
        commit_count = self._open_session().commit_count
        self._blocks.setdefault(threading.get_ident(), []).append(commit_count)
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        """Commits, or rolls back after an exception. As in `sqlite3`, it does not close.

        A block that has committed a part, such as DDL before its first write, must not be run
        again. It therefore raises `PARTLY_APPLIED` in place of `RetryableError`.
        """
        counts = self._blocks.pop(threading.get_ident(), [])
        commit_count = counts.pop() if counts else None
        if counts:
            self._blocks[threading.get_ident()] = counts
        has_committed = commit_count not in (None, self._open_session().commit_count)
        if error is None:
            try:
                return self.commit()
            except BaseException as failure:
                self.rollback()
                if not (has_committed and isinstance(failure, RetryableError)):
                    raise
                raise partly_applied("The block") from failure
        self.rollback()
        if has_committed and isinstance(error, RetryableError):
            raise partly_applied("The block") from error

    def _cluster_for(self, urls: Sequence[str], login: Login) -> Cluster:
        return Cluster(urls, Credentials(login))

    @property
    def _begins_implicitly(self) -> bool:
        return self._autocommit == LEGACY_TRANSACTION_CONTROL and self._isolation_level is not None

    def _end_transaction(self, verb: str) -> None:
        with self._in_use() as session:
            if self._autocommit is False:
                session.control(statement_from(verb))
                session.begin(kind="standing")
            elif self._autocommit is not True and session.in_transaction:
                session.control(statement_from(verb))

    def _register(self, signature: Signature, callback: object) -> None:
        with self._in_use() as session:
            if callback is None:
                self._registrations.overrides.discard(signature)
            else:
                self._registrations.add(session, signature, callback)

    def _refuse_callback(self, callback: object) -> None:
        self._open_session()
        if callback is not None:
            raise sqlite3.NotSupportedError("Python cannot run on the server, so no callback can")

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
            try:
                yield self._open_session()
            except sqlite3.OperationalError as error:
                self._registrations.explain(error)
                raise


def url_list_from(urls: str | Sequence[str]) -> Sequence[str]:
    return urls.replace(",", " ").split() if isinstance(urls, str) else urls


def _with_factory[**Arguments](
    default: Callable[Arguments, Connection],
) -> Callable[Arguments, Connection]:
    """Gives `connect` the signature and the documentation of `Connection`."""

    @functools.wraps(default, assigned=["__doc__"], updated=[])
    def connect(*arguments: Arguments.args, **options: Arguments.kwargs) -> Connection:
        factory: Any = arguments[5] if len(arguments) > 5 else options.get("factory")
        connection: Connection = (factory or default)(*arguments, **options)
        return connection

    return connect


connect = _with_factory(Connection)
