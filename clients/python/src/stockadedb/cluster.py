"""Sends a pipeline of libSQL's protocol until it has a result, or decides what is true of it.

All attempts have the same key, so the cluster applies a write once, and answers a repeat with the
first result. One rule keeps the errors true: once an attempt may have committed, only the cluster's
own record of that attempt settles the call. No refusal of a later attempt does.
See "Repeating requests" in docs/reference/libsql.md.
"""

import contextlib
import itertools
import json
import logging
import random
import secrets
import ssl
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Literal, cast

from .credentials import Credential, Credentials
from .errors import error_from, outcome_unknown, transaction_closed
from .exchange import Exchange, Loss, Node, Reply
from .nodes import Health, Target, find_target
from .process import Stopwatch
from .protocol import Pipeline, PipelineResponse, continues_stream
from .statement import decode

#: `write` is any statement outside a transaction that is not known to be a `read`.
#: `abort` is the rollback of a transaction whose baton a failed call may have used up.
Purpose = Literal["read", "write", "begin", "step", "commit", "rollback", "abort"]

#: The first attempt that begins later than this after the first failure is the last. One that began
#: earlier may have stalled until another node took over, which must then be asked.
_REPEAT_SECONDS_MAX = 30
#: While a response is late, the client asks this often who leads.
_LATE_SECONDS = 1
#: A write does not begin in the last fifth of its time, or at most this long before its end.
_LAST_START_SECONDS_MAX = 0.5
#: While it waits, a call that can be abandoned looks this often whether it is.
_ABANDON_SECONDS = 0.02
#: If it takes longer to withdraw a BEGIN, the leader ends that transaction by itself.
_WITHDRAW_SECONDS_MAX = 5
#: Enough to read a response that has already arrived.
_GRACE_SECONDS = 0.01
#: A former leader forwards requests without an error, so only asking again finds its successor.
_TARGET_SECONDS_MAX = 10
#: A repeat needs the cluster to remember all writes since its mark, so a mark must be recent.
_MARK_SECONDS_MAX = 10
#: The header Stockade-Timeout-Ms needs a finite number.
_TIMEOUT_SECONDS_MAX = 86_400

_EMPTY_TRANSACTION = (
    b'{"baton":null,"requests":[{"type":"execute","stmt":{"sql":"BEGIN"}},{"type":"close"}]}'
)

_ENCODER = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":"))
_DECODER = json.JSONDecoder(object_hook=decode)

#: Its records name URLs and codes. A server's message could quote SQL or a value.
_logger = logging.getLogger("stockadedb")


class Cluster:
    """What the calls of one connection share: the nodes, the login, and the last mark."""

    def __init__(self, urls: Sequence[str], credentials: Credentials) -> None:
        if not urls:
            raise ValueError("Give the URL of each node, or of a load balancer")
        #: Whether the caller of the running call has gone, as a cancelled task has.
        self.is_call_unwanted: Callable[[], bool] | None = None
        self._nodes = [Node(url) for url in urls]
        self._credentials = credentials
        #: That of the last BEGIN. Only the user who has begun a transaction can continue it.
        self._transaction_credential: Credential | None = None
        self._key_prefix, self._key_numbers = secrets.token_urlsafe(12), itertools.count()
        self._target: tuple[Target, Stopwatch] | None = None
        self._leader: Node | None = None
        self._mark: tuple[str, Stopwatch] | None = None

    def call(self, purpose: Purpose, pipeline: Pipeline, timeout: float) -> PipelineResponse:
        """Returns the body of a response with status 200, within `timeout` seconds.

        The values in its rows are those of Python; see `decode`.

        Raises:
            OutcomeUnknownError: an attempt may have committed.
            sqlite3.Error: otherwise. The call has committed nothing.
            Exception: what `Credentials.current` raises, before anything is sent.
        """
        # Keys belong to a user, so a repeat with another credential could be applied again.
        kept = self._transaction_credential if continues_stream(pipeline) else None
        credential = kept or self._credentials.current()
        if purpose == "begin":
            self._transaction_credential = credential
        # Keys ascend, which is cheaper for the cluster. The random end keeps them unique in copies
        # of this process, which have the same prefix and counter, and may have the same ID.
        key = f"{self._key_prefix}.{next(self._key_numbers):08x}.{secrets.token_urlsafe(12)}"
        return _Call(self, purpose, pipeline, key, credential, timeout).run()

    def target(
        self, context: ssl.SSLContext, seconds_max: float, age_max: float = _TARGET_SECONDS_MAX
    ) -> Target:
        """The node to send to. Any node serves any request, so a wrong choice costs only time."""
        if self._target is None or self._target[1].seconds >= age_max:
            target = find_target(self._nodes, context, seconds_max)
            # Staying with a follower matters, because a change of target abandons a late request.
            self._nodes.sort(key=lambda node: node is not target.node)
            self._target = target, Stopwatch()
            if target.health == Health.LEADER:
                self._note_leader(target.node)
        return self._target[0]

    def _note_leader(self, leader: Node) -> None:
        if self._leader not in (None, leader):
            _logger.info("The leader is now %s", leader.url)
        self._leader = leader

    def note_failure(self, failed: Node) -> None:
        """Makes the next search prefer the other nodes, unless this one is healthier."""
        self._nodes.sort(key=lambda node: node is failed)
        self._target = None

    def recent_mark(self) -> str | None:
        """A place in the cluster's log that precedes whatever is sent from now on."""
        return self._mark[0] if self._mark and self._mark[1].seconds < _MARK_SECONDS_MAX else None

    def note_mark(self, reply: Reply) -> None:
        if mark := reply.headers.get(b"stockade-mark"):
            self._mark = mark.decode("latin-1"), Stopwatch()

    def close(self) -> None:
        for node in self._nodes:
            node.close()


@dataclass(frozen=True)
class _Failure:
    """The failure of one attempt. It says nothing about earlier attempts of the same call."""

    code: str
    message: str
    may_have_run: bool = False
    is_temporary: bool = False


class _Abandoned(Exception):
    """Ends the attempts at a call whose caller has gone."""


def _failure_from(result: Reply | Loss, url: str) -> _Failure:
    if isinstance(result, Loss):
        return _Failure("UNREACHABLE", result.reason, result.was_sent, is_temporary=True)
    if result.status == 404:
        return _Failure("NOT_FOUND", f"{url} needs Stockade 1.7 or later on every member")
    try:
        body = json.loads(result.body)
        return _Failure(body["code"], body["message"], body["applied"] != "no", body["retry"])
    except ValueError, KeyError, TypeError:
        # A proxy may report a server's error after the server has run the request.
        message = f"{url} answered with status {result.status}, and not as a Stockade node does"
        is_temporary = result.status >= 500 or result.status == 408
        return _Failure("SERVER_ERROR", message, is_temporary, is_temporary)


def _response_from(reply: Reply, url: str) -> PipelineResponse | Loss:
    """Parses a reply with status 200."""
    with contextlib.suppress(ValueError):
        response = _DECODER.decode(reply.body.decode())
        if isinstance(response, dict) and "results" in response:
            return cast(PipelineResponse, response)
    return Loss(f"{url}: the response was cut off, or is not that of a node", was_sent=True)


class _Call:
    """All attempts at one pipeline."""

    def __init__(
        self,
        cluster: Cluster,
        purpose: Purpose,
        pipeline: Pipeline,
        key: str,
        credential: Credential,
        timeout: float,
    ) -> None:
        self._cluster = cluster
        self._purpose = purpose
        self._body = _ENCODER.encode(pipeline).encode()
        self._has_baton = continues_stream(pipeline)
        self._context = credential.context
        self._headers = {"content-type": "application/json", "idempotency-key": key}
        if credential.token is not None:
            self._headers["authorization"] = f"Bearer {credential.token}"
        if purpose == "abort":
            # Only a repeat frees the writer with a used baton.
            self._headers["stockade-repeat"] = "1"
        self._timeout = timeout
        self._age = Stopwatch()
        self._attempt_count = 0
        self._last_node: Node | None = None
        # The end of a transaction frees the writer, so it is never abandoned.
        is_ending = purpose in ("commit", "rollback", "abort")
        self._is_unwanted = None if is_ending else cluster.is_call_unwanted

    def run(self) -> PipelineResponse:
        try:
            return self._repeat()
        except _Abandoned:
            if self._purpose == "begin" and self._last_node is not None:
                self._withdraw_begin(self._last_node)
            reason = "the call was abandoned"
            if self._purpose == "write" and self._last_node is not None:
                raise outcome_unknown(reason) from None
            raise error_from("SQLITE_INTERRUPT", reason) from None

    def _repeat(self) -> PipelineResponse:
        pause, since_failure = 0.025, None
        last = _Failure("UNREACHABLE", "no node has answered")
        while True:
            self._stop_if_unwanted()
            target = self._cluster.target(self._context, self._remaining)
            if self._remaining <= self._seconds_needed:
                # A request whose response comes too late would only leave the outcome in doubt.
                self._cluster.note_failure(target.node)
                raise self._after_timeout(last)
            is_last = since_failure is not None and since_failure.seconds > _REPEAT_SECONDS_MAX
            result = self._attempt(target)
            if not isinstance(result, _Failure):
                return result
            self._cluster.note_failure(target.node)
            if not result.is_temporary:
                raise self._after_refusal(result)
            last, since_failure = result, since_failure or Stopwatch()
            if self._remaining <= pause or is_last:
                raise self._after_timeout(last)
            _logger.info(
                "Repeating a call (%s) after %.1f s: attempt %d at %s failed with %s",
                *(self._purpose, self._age.seconds, self._attempt_count),
                *(target.node.url, result.code),
            )
            # Chance keeps the clients of a cluster from all returning at the same moment.
            time.sleep(pause * random.uniform(0.5, 1))
            pause = min(2 * pause, 0.5)

    @property
    def _remaining(self) -> float:
        return self._timeout - self._age.seconds

    @property
    def _seconds_needed(self) -> float:
        """The time that must remain for another attempt."""
        is_first_write = self._purpose == "write" and not self._is_repeat
        return min(self._timeout / 5, _LAST_START_SECONDS_MAX) if is_first_write else 0

    @property
    def _is_repeat(self) -> bool:
        return "stockade-repeat" in self._headers

    @property
    def _may_have_committed(self) -> bool:
        return self._is_repeat and self._purpose in ("write", "commit")

    def _attempt(self, target: Target) -> PipelineResponse | _Failure:
        if target.health == Health.UNTRUSTED:
            advice = "check `ca`, and that each URL has a name from its node's certificate"
            return _Failure("TLS_FAILED", f"No secure connection; {advice} ({target.reason})")
        result = self._send(target.node)
        if isinstance(result, Reply) and result.status == 428:
            # The reply has brought the mark that a write needs.
            self._purpose = "write"
            result = self._send(target.node)
        if isinstance(result, Reply) and result.status == 200:
            response = _response_from(result, target.node.url)
            if not isinstance(response, Loss):
                return response
            result = response
        failure = _failure_from(result, target.node.url)
        # The cluster keeps nothing of a request that has neither a mark nor a baton.
        if failure.may_have_run and (self._has_baton or "stockade-mark" in self._headers):
            self._headers["stockade-repeat"] = "1"
        return failure

    def _send(self, node: Node) -> Reply | Loss:
        """Waits for the response.

        A migration may take a minute, and a node may hang for good, and no timeout suits both. So
        a request is abandoned only when it is late and another node is better.
        """
        # A repeat needs a mark from before the attempt that it repeats.
        if self._purpose == "write" and not self._is_repeat:
            self._headers.pop("stockade-mark", None)
            if mark := self._cluster.recent_mark():
                self._headers["stockade-mark"] = mark
        exchange = self._exchange(node, self._body, self._remaining)
        try:
            while (result := self._wait(exchange, min(_LATE_SECONDS, self._remaining))) is None:
                if self._remaining <= 0:
                    return exchange.abandon(f"no response in {self._timeout} s")
                other = self._cluster.target(self._context, self._remaining, age_max=0)
                # The response may have arrived during the search.
                if (result := exchange.wait(_GRACE_SECONDS)) is not None:
                    break
                if other.node is not node and other.health <= Health.FOLLOWER:
                    return exchange.abandon("no response, and another node has taken over")
        except BaseException:
            exchange.abandon("interrupted")
            raise
        if isinstance(result, Reply):
            self._cluster.note_mark(result)
        return result

    def _exchange(self, node: Node, body: bytes, seconds: float) -> Exchange:
        # With its number, a BEGIN ends the transaction of an earlier attempt.
        self._attempt_count += 1
        self._last_node = node
        self._headers["stockade-attempt"] = str(self._attempt_count)
        # A write that still waits for the writer at the deadline then never runs, and says so.
        timeout_ms = int(1000 * min(seconds, _TIMEOUT_SECONDS_MAX))
        self._headers["stockade-timeout-ms"] = str(max(timeout_ms, 1))
        return Exchange(node, self._context, "/v3/repeatable", self._headers, body)

    def _wait(self, exchange: Exchange, seconds: float) -> Reply | Loss | None:
        if self._is_unwanted is None:
            return exchange.wait(seconds)
        waited = Stopwatch()
        while (result := exchange.wait(_ABANDON_SECONDS)) is None and waited.seconds < seconds:
            self._stop_if_unwanted()
        return result

    def _stop_if_unwanted(self) -> None:
        if self._is_unwanted is not None and self._is_unwanted():
            raise _Abandoned

    def _withdraw_begin(self, node: Node) -> None:
        """Sends a last attempt that waits for nothing, and leaves no transaction open.

        The earlier one may have just got the writer, and without its baton nothing else can end it.
        """
        exchange = self._exchange(node, _EMPTY_TRANSACTION, 0)
        if exchange.wait(_WITHDRAW_SECONDS_MAX) is None:
            exchange.abandon("no response")

    def _after_refusal(self, refusal: _Failure) -> Exception:
        # With these the cluster speaks of all attempts.
        is_outcome = refusal.code == "OUTCOME_UNKNOWN" or (
            refusal.code == "TRANSACTION_CLOSED" and self._purpose == "commit"
        )
        if self._may_have_committed and not is_outcome:
            return outcome_unknown(refusal.message)
        return error_from(refusal.code, refusal.message)

    def _after_timeout(self, last: _Failure) -> Exception:
        if self._may_have_committed:
            return outcome_unknown(last.message)
        if self._has_baton:
            return transaction_closed(last.message)
        message = f"No node served the call in time, and nothing was changed ({last.message})"
        return error_from("UNREACHABLE", message)
