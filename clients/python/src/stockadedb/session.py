"""Gives a series of requests the state of one SQLite connection: its transaction and its pragmas.

The server keeps only an open transaction, which a *baton* names. Everything else is kept here and
sent with each request, so that it survives a failover. That includes the *state*, a text in which
the server reports the values of `last_insert_rowid()` and `changes()`.
"""

import contextlib
import itertools
import sqlite3
from collections.abc import Callable, Iterable
from typing import Any

from . import concurrent
from .batches import Step, batches_of, chain, chain_response
from .cluster import Cluster, Purpose
from .errors import (
    OutcomeUnknownError,
    RequestTooLargeError,
    ResultLostError,
    ends_transaction,
    error_from,
    outcome_unknown,
    transaction_closed,
)
from .process import process_identity
from .protocol import (
    INITIAL_STATE,
    STATE_PREFIX,
    BatchResult,
    Error,
    Outcome,
    Pipeline,
    PipelineResponse,
    Request,
    Stmt,
    StmtResult,
)
from .regexp_calls import with_re2_patterns
from .statement import Statement
from .transaction import BEGIN, END, SAVEPOINT, SETTING, Kind, Transaction, foreign_keys_value

#: If a rollback takes longer, the leader ends the transaction by itself.
_ROLLBACK_SECONDS_MAX = 5

_CLOSE: Request = {"type": "close"}
_MODE: Request = {"type": "get_autocommit"}
_CODES_WITHOUT_EFFECT = ("SQLITE_AUTH", "SQLITE_BUSY", "SQLITE_ERROR")
_READ_VERBS = ("SELECT", "VALUES", "EXPLAIN")


class Session:
    """Runs statements. Its methods raise what `Cluster.call` does, and the errors of SQL."""

    def __init__(self, cluster: Cluster, timeout: float, foreign_keys: bool | None) -> None:
        #: As `last_insert_rowid()` of a connection to SQLite.
        self.last_rowid = 0
        #: How many requests have committed something, or may have.
        self.commit_count = 0
        #: Whether REGEXP has the meaning of `re.search`, instead of RE2's.
        self.has_python_patterns = False
        #: Whether its transactions belong to a library that must hear of their rollback.
        self.is_managed = False
        #: Each is called with every statement before it runs, other than those of `control`.
        self.observers: list[Callable[[Statement], None]] = []
        self._state = INITIAL_STATE
        self._cluster = cluster
        self._timeout = timeout
        are_keys_on = foreign_keys is None or foreign_keys
        self._pragmas = {} if are_keys_on else {"FOREIGN_KEYS": "PRAGMA foreign_keys=OFF"}
        #: A program for `sqlite3` does not expect a REPLACE to cascade, unless it asks for keys.
        self._guards_replace = foreign_keys is None
        self._transaction: Transaction | None = None
        self._is_closed = False

    @property
    def in_transaction(self) -> bool:
        return self._transaction is not None

    @property
    def transaction(self) -> Transaction | None:
        return self._transaction

    @property
    def has_savepoint(self) -> bool:
        return self._transaction is not None and any(self._transaction.savepoints)

    @property
    def transaction_notes(self) -> dict[str, Any]:
        """A place for what a caller must remember until the open transaction ends."""
        return self._transaction.notes if self._transaction else {}

    def set_foreign_keys_after_transaction(self, pragma: Statement) -> None:
        self._pragmas["FOREIGN_KEYS"] = pragma.text
        self._guards_replace &= not foreign_keys_value(pragma)

    def abandon_calls_if(self, is_unwanted: Callable[[], bool]) -> None:
        """Each call asks while it waits, except one that ends a transaction."""
        self._cluster.is_call_unwanted = is_unwanted

    def program_of(self, statement: Statement) -> list[list[Any]]:
        """The rows of its EXPLAIN. There are none if that is invalid, or refused to the user."""
        step: Stmt = {**statement.bind_nulls(), "sql": f"EXPLAIN {statement.text}"}
        transaction = self._transaction
        try:
            if transaction is not None and transaction.is_sent:
                return list(self._run_in_transaction(transaction, [step])[0]["rows"])
            response = self._call("read", None, [*chain([step]), _CLOSE])
            return list(self._results_of(response["results"][0])[0]["rows"])
        except sqlite3.Error as error:
            code = getattr(error, "sqlite_errorname", "")
            if not code.startswith(("SQLITE_ERROR", "SQLITE_AUTH")):
                raise
            return []

    def read_outside_transaction(self, sql: str) -> list[list[Any]]:
        """Returns the rows of a query, and leaves the state of the connection alone."""
        result, _ = self._call("read", None, [*chain([{"sql": sql}]), _CLOSE])["results"]
        return _results_in(result)[0]["rows"]

    def begin(self, sql: str = "BEGIN", kind: Kind = "plain") -> None:
        self._transaction = Transaction(sql, kind, savepoints=[None])
        if kind != "standing":
            concurrent.note_begin(self, self._transaction)

    def commit(self) -> None:
        transaction = self._transaction
        if transaction is not None and transaction.is_sent:
            with self._noting_write(transaction.has_written and not transaction.failure):
                self._continue(transaction, "commit", [_execute("COMMIT"), _CLOSE])
                self.commit_count += 1
        self._end()

    def rollback(self) -> None:
        """Never fails: without its baton, the transaction can never be committed."""
        transaction = self._transaction
        self._end()
        if transaction and transaction.baton and transaction.owner == process_identity():
            purpose: Purpose = "abort" if transaction.failure else "rollback"
            pipeline: Pipeline = {"baton": transaction.baton, "requests": [_CLOSE]}
            with contextlib.suppress(sqlite3.Error):
                self._cluster.call(purpose, pipeline, min(self._timeout, _ROLLBACK_SECONDS_MAX))

    def close(self) -> None:
        """Only the first call closes the cluster, which may then serve another session."""
        if not self._is_closed:
            self._is_closed = True
            self.rollback()
            self._cluster.close()

    def control(self, statement: Statement) -> None:
        """Runs transaction control, or a pragma that sets the state of the connection."""
        words = " ".join(statement.words)
        if setting := SETTING.fullmatch(words):
            self._set_pragma(setting[1], statement)
        elif BEGIN.fullmatch(words):
            if self._transaction is None:
                self.begin(words)
            elif self._transaction.is_only_for_reads:
                self._transaction.kind = "plain"
            else:
                raise _sql_error("cannot start a transaction within a transaction")
        elif end := END.fullmatch(words):
            action = "rollback" if end[1] == "ROLLBACK" else "commit"
            if not self.in_transaction:
                raise _sql_error(f"cannot {action} - no transaction is active")
            (self.rollback if action == "rollback" else self.commit)()
        elif (savepoint := SAVEPOINT.fullmatch(words)) and self._is_savepoint(statement):
            self._run_savepoint(savepoint[1], savepoint[2], statement)
        else:
            raise _sql_error(f"syntax error in {statement.verb}")

    def run(self, steps: list[Step]) -> list[StmtResult]:
        """Runs bound statements in one request, up to the first error. Returns their results."""
        bound = [
            with_re2_patterns(*step) if self.has_python_patterns else step[1] for step in steps
        ]
        for observer, (statement, _) in itertools.product(self.observers, steps):
            observer(statement)
        transaction, may_write = self._transaction, any(one.may_write for one, _ in steps)
        if transaction is not None and (may_write or not _waits_for_write(transaction)):
            transaction.has_written |= may_write
            return self._run_in_transaction(transaction, bound)
        is_read = all(statement.verb in _READ_VERBS for statement, _ in steps)
        # A closed stream reports no state. The server keeps nothing of one that stays open.
        ending = [] if any(statement.is_dml for statement, _ in steps) else [_CLOSE]
        requests = [*chain([*self._pragma_steps(), *bound]), *ending]
        with self._noting_write(may_write):
            response = self._call("read" if is_read else "write", None, requests)
            self.commit_count += _may_have_written(steps, chain_response(response["results"]))
        if transaction is None:
            self._end()
        try:
            return self._results_of(chain_response(response["results"]))[-len(bound) :]
        except ResultLostError as error:
            self._state = INITIAL_STATE
            # The error has skipped the later statements, which an earlier attempt may have run.
            raise (error if len(bound) == 1 else outcome_unknown(error)) from None

    def run_all(self, steps: Iterable[Step]) -> int:
        """As `run`, in as many requests as they need. Returns how many rows they have changed."""
        return sum(map(self._run_or_split, batches_of(steps, self.in_transaction)))

    def _run_or_split(self, batch: list[Step]) -> int:
        """An operator may have lowered the server's limits on a request."""
        try:
            return sum(result["affected_row_count"] for result in self.run(batch))
        except RequestTooLargeError:
            if len(batch) == 1:
                raise
        middle = len(batch) // 2
        return self._run_or_split(batch[:middle]) + self._run_or_split(batch[middle:])

    def can_prepare(self, statement: Statement) -> bool:
        """Whether a statement is valid for the schema that the transaction sees."""
        if self._transaction is None or self._transaction.failure or not self._transaction.baton:
            return True
        request: Request = {"type": "describe", "sql": statement.text}
        [result] = self._continue(self._transaction, "step", [request])
        _check_baton(self._transaction)
        return "error" not in result

    def _run_in_transaction(self, transaction: Transaction, steps: list[Stmt]) -> list[StmtResult]:
        if transaction.kind == "standing" and not transaction.is_sent:
            concurrent.note_begin(self, transaction)
        concurrent.note_statement(transaction)
        if is_open := transaction.is_sent:
            responses = self._continue(transaction, "step", [*chain(steps), _MODE])
        else:
            responses, is_open = self._open(transaction, concurrent.begin_sql(transaction), steps)
        batch, state = chain_response(responses), responses[-1]
        try:
            results = self._results_of(batch)[-len(steps) :]
        except sqlite3.Error as error:
            if ends_transaction(error):
                transaction.failure = error
            elif is_open and "error" not in state and state["response"]["is_autocommit"]:
                # A statement such as INSERT OR ROLLBACK has ended the transaction.
                self._end()
            elif is_open:
                _check_baton(transaction)
            raise
        _check_baton(transaction)
        return results

    def _open(
        self, transaction: Transaction, begin: str, steps: list[Stmt]
    ) -> tuple[list[Outcome], bool]:
        """Sends BEGIN with the first statements. Also returns whether it has succeeded."""
        pragmas = self._pragma_steps()
        statements: list[Stmt] = [*pragmas, {"sql": begin}, *transaction.unsent_savepoints, *steps]
        response = self._call("begin", None, [*chain(statements), _MODE])
        batch = chain_response(response["results"])
        is_open = "error" not in batch and bool(_batch_of(batch)["step_results"][len(pragmas)])
        refusal = batch.get("error") or _batch_of(batch)["step_errors"][len(pragmas)]
        if begin != transaction.begin and refusal and refusal["code"] == "SQLITE_ERROR":
            # To a node of 2.0, BEGIN CONCURRENT is a syntax error.
            return self._open(transaction, transaction.begin, steps)
        transaction.baton = response["baton"] if is_open else None
        transaction.owner = process_identity()
        return response["results"], is_open

    def _continue(
        self, transaction: Transaction, purpose: Purpose, requests: list[Request]
    ) -> list[Outcome]:
        """Sends a request of an open transaction, which is lost unless that succeeds."""
        if transaction.owner != process_identity():
            raise sqlite3.ProgrammingError(
                "The transaction was open at a fork, and belongs to the parent process; "
                "commit before the fork, or use a new connection in the child"
            )
        if transaction.failure is not None:
            raise transaction.failure.with_traceback(None)
        # This remains after an exception such as KeyboardInterrupt.
        interruption = outcome_unknown if purpose == "commit" else transaction_closed
        transaction.failure = interruption("the call was interrupted")
        try:
            response = self._call(purpose, transaction.baton, requests)
            transaction.baton = response["baton"]
            if purpose == "commit":
                _raise_error(response["results"][0].get("error"))
        except sqlite3.Error as error:
            if purpose == "step" and isinstance(error, RequestTooLargeError):
                # The node has not read the baton. If an earlier attempt has, the next step fails.
                transaction.failure = None
                raise
            is_precise = isinstance(error, OutcomeUnknownError) or ends_transaction(error)
            transaction.failure = error if is_precise else transaction_closed(error)
            raise
        transaction.failure = None
        return list(response["results"])

    def _call(
        self, purpose: Purpose, baton: str | None, requests: list[Request]
    ) -> PipelineResponse:
        pipeline: Pipeline = {
            "baton": baton or STATE_PREFIX + self._state,
            "requests": requests,
            "guard_replace": self._guards_replace,
            "plain_values": True,
        }
        try:
            response = self._cluster.call(purpose, pipeline, self._timeout)
        except OutcomeUnknownError:
            self.commit_count += 1
            # The server refuses counters that have no value, where the old ones could be wrong.
            self._state = INITIAL_STATE
            raise
        self._state = response.get("state", self._state)
        return response

    def _results_of(self, response: Outcome) -> list[StmtResult]:
        """Also notes the last rowid of the steps before an error."""
        for result in filter(None, _batch_of(response)["step_results"]):
            self.last_rowid = int(result["last_insert_rowid"] or self.last_rowid)
        return _results_in(response)

    def _noting_write(self, may_write: bool) -> contextlib.AbstractContextManager[None]:
        return concurrent.noting_write(self) if may_write else contextlib.nullcontext()

    def _end(self) -> None:
        self._transaction = None
        # SQLite turns this pragma off at the end of every transaction.
        self._pragmas.pop("DEFER_FOREIGN_KEYS", None)

    def _pragma_steps(self) -> list[Stmt]:
        return [{"sql": sql} for sql in self._pragmas.values()]

    def _set_pragma(self, name: str, statement: Statement) -> None:
        self._guards_replace &= not foreign_keys_value(statement)
        if self._transaction is None:
            # The server checks that the user may set it, and refuses one that nothing follows.
            [batch] = chain([statement.bind(), {"sql": "SELECT 1"}])
            self._results_of(self._call("read", None, [batch, _CLOSE])["results"][0])
        elif name == "FOREIGN_KEYS":
            # As in SQLite, this one does nothing inside a transaction. The server refuses it where
            # the program would lose child rows to keys that it has not asked for.
            if self._guards_replace:
                self._run_in_transaction(self._transaction, [statement.bind()])
            return
        else:
            self._run_in_transaction(self._transaction, [statement.bind()])
        self._pragmas[name] = statement.text

    def _is_savepoint(self, statement: Statement) -> bool:
        """The pattern allows any name, but a name is one word."""
        return set(statement.words[1:-1]) <= {"TRANSACTION", "TO", "SAVEPOINT"}

    def _run_savepoint(self, verb: str, name: str, statement: Statement) -> None:
        """As in SQLite, SAVEPOINT outside a transaction begins one, and its RELEASE commits."""
        transaction = self._transaction or Transaction("BEGIN")
        savepoints = transaction.savepoints
        if verb == "SAVEPOINT":
            if self._transaction is None:
                concurrent.note_begin(self, transaction)
            if _waits_for_write(transaction):
                transaction.unsent_savepoints.append(statement.bind())
            else:
                self._run_in_transaction(transaction, [statement.bind()])
            savepoints.append(name)
            self._transaction = transaction
            return
        if name not in savepoints:
            raise _sql_error(f"no such savepoint: {statement.words[-1].lower()}")
        position = len(savepoints) - 1 - savepoints[::-1].index(name)
        if verb == "RELEASE" and position == 0:
            self.commit()
            return
        if transaction.is_sent:
            self._run_in_transaction(transaction, [statement.bind()])
        # Both end all later savepoints, but ROLLBACK TO keeps the one that it names.
        del savepoints[position if verb == "RELEASE" else position + 1 :]
        del transaction.unsent_savepoints[len(savepoints) - 1 :]


def _waits_for_write(transaction: Transaction) -> bool:
    """Within `concurrently`, a transaction begins before its first read."""
    return transaction.kind == "late" and not (transaction.is_sent or concurrent.active_runs())


def _may_have_written(steps: list[Step], response: Outcome) -> bool:
    """For a batch outside a transaction. A write that fails may keep rows, as with OR FAIL."""
    if "error" in response:
        has_run = response["error"]["code"] != "BODY_TOO_LARGE"
        return has_run and any(statement.may_write for statement, _ in steps)
    batch = _batch_of(response)
    # The pragmas of the connection come first.
    outcomes = zip(
        steps[::-1], batch["step_results"][::-1], batch["step_errors"][::-1], strict=False
    )
    return any(
        statement.may_write and (result or (error and error["code"] not in _CODES_WITHOUT_EFFECT))
        for (statement, _), result, error in outcomes
    )


def _check_baton(transaction: Transaction) -> None:
    """Fails a transaction that was open, if the last response has not continued its stream.

    A node drops a stream when a proxy half-closes the connection. On a new stream, the rest of the
    transaction would commit without its beginning.
    """
    if transaction.baton is None:
        transaction.failure = transaction_closed("the server has dropped its stream")
        raise transaction.failure


def _execute(sql: str) -> Request:
    return {"type": "execute", "stmt": {"sql": sql}}


def _batch_of(response: Outcome) -> BatchResult:
    _raise_error(response.get("error"))
    return response["response"]["result"]


def _results_in(response: Outcome) -> list[StmtResult]:
    """Raises the error of a `chain`. Without one, each of its steps has a result."""
    batch = _batch_of(response)
    for error in filter(None, batch["step_errors"]):
        if error["code"] == "BODY_TOO_LARGE":
            # The steps before this one have run, so the batch must not be split and sent again.
            raise error_from("SQLITE_TOOBIG", error["message"])
        _raise_error(error)
    return list(filter(None, batch["step_results"]))


def _raise_error(error: Error | None) -> None:
    if error is not None:
        raise error_from(error["code"], error["message"], error.get("extended_code"))


def _sql_error(message: str) -> sqlite3.Error:
    return error_from("SQLITE_ERROR", message)
