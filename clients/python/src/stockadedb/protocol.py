"""The messages of libSQL's protocol, as far as this module uses them.

docs/reference/libsql.md has Stockade's additions.
"""

from typing import Any, Literal, NotRequired, TypedDict


class NullValue(TypedDict):
    type: Literal["null"]


class TextValue(TypedDict):
    #: An integer is sent as text too, because JSON has no 64 bits.
    type: Literal["text", "integer"]
    value: str


class FloatValue(TypedDict):
    type: Literal["float"]
    value: float | Literal["Infinity", "-Infinity"]


class BlobValue(TypedDict):
    type: Literal["blob"]
    base64: str


Value = NullValue | TextValue | FloatValue | BlobValue


class Stmt(TypedDict):
    sql: str
    args: NotRequired[list[Value]]


class StoredStmt(TypedDict):
    """Its text is that of an earlier `StoreSql`."""

    sql_id: int
    args: list[Value] | None
    want_rows: bool


class Condition(TypedDict):
    type: Literal["ok"]
    step: int


class BatchStep(TypedDict):
    stmt: Stmt | StoredStmt
    condition: Condition | None


class Batch(TypedDict):
    steps: list[BatchStep]


class RunBatch(TypedDict):
    type: Literal["batch"]
    batch: Batch


class Execute(TypedDict):
    type: Literal["execute"]
    stmt: Stmt


class Describe(TypedDict):
    type: Literal["describe"]
    sql: str


class StoreSql(TypedDict):
    type: Literal["store_sql"]
    sql_id: int
    sql: str


class CloseSql(TypedDict):
    type: Literal["close_sql"]
    sql_id: int


class PlainRequest(TypedDict):
    type: Literal["close", "get_autocommit"]


Request = RunBatch | Execute | Describe | StoreSql | CloseSql | PlainRequest


class Pipeline(TypedDict):
    baton: str | None
    requests: list[Request]
    guard_replace: NotRequired[bool]
    plain_values: NotRequired[bool]


#: A baton with this prefix continues no stream. It begins one with the counters of an earlier one.
STATE_PREFIX = "s~"
INITIAL_STATE = "initial"


def continues_stream(pipeline: Pipeline) -> bool:
    baton = pipeline["baton"]
    return baton is not None and not baton.startswith(STATE_PREFIX)


class Error(TypedDict):
    code: str
    message: str
    extended_code: NotRequired[str]


class Column(TypedDict):
    name: str
    decltype: str | None


class StmtResult(TypedDict):
    cols: list[Column]
    #: The values are those of Python; see `decode`.
    rows: list[list[Any]]
    affected_row_count: int
    last_insert_rowid: str | None


class BatchResult(TypedDict):
    """A step that was skipped has neither a result nor an error."""

    step_results: list[StmtResult | None]
    step_errors: list[Error | None]


class Response(TypedDict, total=False):
    """It has the type of its request."""

    type: str
    #: Of `batch`. This module reads no result of another request.
    result: BatchResult
    #: Of `get_autocommit`.
    is_autocommit: bool


class Outcome(TypedDict, total=False):
    """What became of one request. It has one of the two keys."""

    response: Response
    error: Error


class PipelineResponse(TypedDict):
    baton: str | None
    results: list[Outcome]
    #: Of a stream that began from a state, and is not closed.
    state: NotRequired[str]
