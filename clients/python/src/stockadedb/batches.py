"""Cuts a series of statements into batches, and builds the requests that run a batch."""

from collections.abc import Iterable, Iterator
from json.encoder import encode_basestring_ascii

from .protocol import BatchStep, Outcome, Request, Stmt, StoredStmt
from .statement import Statement

#: A statement, and the `Stmt` that binds it.
Step = tuple[Statement, Stmt]

#: An eighth of the server's default limits on the body and on the SQL of a request, and less than
#: nginx's limit. Larger requests would save no time.
_BYTES_MAX = 1_000_000
#: Outside a transaction each statement is a write of its own, and all share one deadline.
_WRITES_MAX = 500
#: The JSON around a statement and around a value, with any number in it.
_STEP_BYTES, _VALUE_BYTES = 100, 50

_SQL_ID = 0


def batches_of(steps: Iterable[Step], in_transaction: bool) -> Iterator[list[Step]]:
    """Reads only one step beyond the batch that it yields. A very large step is sent alone."""
    batch: list[Step] = []
    batch_bytes = 0
    try:
        for step in steps:
            step_bytes = _size_of(step[1])
            is_full = batch_bytes + step_bytes > _BYTES_MAX or (
                len(batch) == _WRITES_MAX and not in_transaction
            )
            if batch and is_full:
                yield batch
                batch, batch_bytes = [], 0
            batch.append(step)
            batch_bytes += step_bytes
    except Exception:
        # As in `sqlite3`, the statements before a bad parameter take effect.
        if batch:
            yield batch
        raise
    if batch:
        yield batch


def _size_of(statement: Stmt) -> int:
    """An upper bound in bytes. The server counts a text each time it runs, even if sent once."""
    size = _STEP_BYTES + len(encode_basestring_ascii(statement["sql"]))
    for argument in statement.get("args", ()):
        size += _VALUE_BYTES
        if argument["type"] == "text":
            size += len(encode_basestring_ascii(argument["value"]))
        elif argument["type"] == "blob":
            size += len(argument["base64"])
    return size


def chain(statements: list[Stmt]) -> list[Request]:
    """Returns requests that run each statement only if the one before it has succeeded.

    If the last text is repeated, as in `executemany`, it is sent once. `chain_response` finds the
    response to the batch.
    """
    text = statements[-1]["sql"]
    is_shared = len(statements) > 1 and statements[-2]["sql"] == text
    sent = [_sharing(text, statement) for statement in statements] if is_shared else statements
    steps: list[BatchStep] = [
        {"stmt": statement, "condition": {"type": "ok", "step": at - 1} if at else None}
        for at, statement in enumerate(sent)
    ]
    batch: Request = {"type": "batch", "batch": {"steps": steps}}
    if not is_shared:
        return [batch]
    # A text that stayed stored would travel in each later baton of the transaction.
    store: Request = {"type": "store_sql", "sql_id": _SQL_ID, "sql": text}
    return [store, batch, {"type": "close_sql", "sql_id": _SQL_ID}]


def _sharing(text: str, statement: Stmt) -> Stmt | StoredStmt:
    """No call that runs several statements returns rows."""
    if statement["sql"] != text:
        return statement
    return {"sql_id": _SQL_ID, "args": statement.get("args"), "want_rows": False}


def chain_response(responses: list[Outcome]) -> Outcome:
    """Takes the responses to a pipeline that begins with a `chain`."""
    first = responses[0]
    is_stored = "error" not in first and first["response"]["type"] == "store_sql"
    return responses[1] if is_stored else first
