"""Sends a pipeline of libSQL's protocol until it has a result, or decides what is true of it.

All attempts have the same key, so the cluster applies a write once, and answers a repeat with the
first result. One rule keeps the errors true: once an attempt may have committed, only the cluster's
own record of that attempt settles the call. No refusal of a later attempt does.
See "Repeating requests" in docs/reference/libsql.md.
"""

import itertools
import json
import os
import random
import re
import secrets
import ssl
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from .errors import error_from, outcome_unknown, transaction_closed
from .nodes import Exchange, Health, Loss, Node, Reply, Stopwatch, Target, find_target
from .statement import Json

Path = str | os.PathLike[str]
#: `write` is any statement outside a transaction that is not known to be a `read`.
Purpose = Literal["read", "write", "begin", "step", "commit", "rollback"]

#: No repeat begins later than this after the first failure.
_REPEAT_SECONDS_MAX = 30
#: While a response is late, the client asks this often who leads.
_LATE_SECONDS = 1
#: A former leader forwards requests without an error, so only asking again finds its successor.
_TARGET_SECONDS_MAX = 10
#: A repeat needs the cluster to remember all writes since its mark, so a mark must be recent.
_MARK_SECONDS_MAX = 10


def tls_context(ca: Path | None, cert: Path | None, key: Path | None) -> ssl.SSLContext:
    """Verifies the certificate and the host name. With `ca`, it trusts nothing else."""
    if key is not None and cert is None:
        raise ValueError("A client certificate needs `cert` as well as `key`")
    context = ssl.create_default_context(cafile=ca)
    if cert is not None:
        context.load_cert_chain(cert, key)
    return context


class Cluster:
    """What the calls of one connection share: the nodes, the login, and the last mark."""

    def __init__(self, urls: Sequence[str], token: str | None, context: ssl.SSLContext) -> None:
        if not urls:
            raise ValueError("Give the URL of each node, or of a load balancer")
        self._nodes = [Node(url, context) for url in urls]
        self._headers = {"content-type": "application/json"}
        if token is not None:
            # A token that was read from a file ends with a newline.
            if not re.fullmatch(r"[!-~]+", token.strip()):
                raise ValueError("The token is empty, or has characters that no token has")
            self._headers["authorization"] = f"Bearer {token.strip()}"
        self._key_prefix, self._key_numbers = secrets.token_urlsafe(16), itertools.count()
        self._target: tuple[Target, Stopwatch] | None = None
        self._mark: tuple[str, Stopwatch] | None = None

    def call(self, purpose: Purpose, pipeline: Json, timeout: float) -> Json:
        """Returns the body of a response with status 200, within `timeout` seconds.

        Raises:
            OutcomeUnknownError: an attempt may have committed.
            sqlite3.Error: otherwise. The call has committed nothing.
        """
        # Keys ascend, which is cheaper for the cluster. A forked process must not reuse them.
        key = f"{self._key_prefix}.{os.getpid()}.{next(self._key_numbers):08x}"
        return _Call(self, purpose, pipeline, {**self._headers, "idempotency-key": key}).run(
            timeout
        )

    def target(self, seconds_max: float, age_max: float = _TARGET_SECONDS_MAX) -> Target:
        """The node to send to. Any node serves any request, so a wrong choice costs only time."""
        if self._target is None or self._target[1].seconds >= age_max:
            target = find_target(self._nodes, seconds_max)
            # Staying with a follower matters, because a change of target abandons a late request.
            self._nodes.sort(key=lambda node: node is not target.node)
            self._target = target, Stopwatch()
        return self._target[0]

    def note_failure(self, failed: Node) -> None:
        """Makes the next search prefer the other nodes, unless this one is healthier."""
        self._nodes.sort(key=lambda node: node is failed)
        self._target = None

    def recent_mark(self) -> str | None:
        """A place in the cluster's log that precedes whatever is sent from now on."""
        return self._mark[0] if self._mark and self._mark[1].seconds < _MARK_SECONDS_MAX else None

    def note_mark(self, reply: Reply) -> None:
        if mark := reply.headers.get("stockade-mark"):
            self._mark = mark, Stopwatch()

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


def _failure_from(result: Reply | Loss, url: str) -> _Failure:
    if isinstance(result, Loss):
        return _Failure("UNREACHABLE", result.reason, result.was_sent, is_temporary=True)
    if result.status == 404:
        return _Failure("NOT_FOUND", f"{url} needs Stockade 1.6 or later on all its members")
    try:
        body = json.loads(result.body)
        return _Failure(body["code"], body["message"], body["applied"] != "no", body["retry"])
    except (ValueError, KeyError, TypeError):
        # A proxy may report a server's error after the server has run the request.
        message = f"{url} answered with status {result.status}, and not as a Stockade node does"
        return _Failure("SERVER_ERROR", message, result.status >= 500, result.status >= 500)


class _Call:
    """All attempts at one pipeline."""

    def __init__(
        self, cluster: Cluster, purpose: Purpose, pipeline: Json, headers: dict[str, str]
    ) -> None:
        self._cluster = cluster
        self._purpose = purpose
        self._body = json.dumps(pipeline, ensure_ascii=False).encode()
        self._has_baton = pipeline["baton"] is not None
        self._headers = headers
        self._age = Stopwatch()
        self._timeout = 0.0

    def run(self, timeout: float) -> Json:
        self._timeout = timeout
        pause, since_failure = 0.025, None
        while True:
            target = self._cluster.target(self._remaining)
            result = self._attempt(target)
            if not isinstance(result, _Failure):
                return result
            self._cluster.note_failure(target.node)
            if not result.is_temporary:
                raise self._after_refusal(result)
            since_failure = since_failure or Stopwatch()
            if self._remaining <= pause or since_failure.seconds > _REPEAT_SECONDS_MAX:
                raise self._after_timeout(result)
            # Chance keeps the clients of a cluster from all returning at the same moment.
            time.sleep(pause * random.uniform(0.5, 1))
            pause = min(2 * pause, 0.5)

    @property
    def _remaining(self) -> float:
        return self._timeout - self._age.seconds

    @property
    def _is_repeat(self) -> bool:
        return "stockade-repeat" in self._headers

    @property
    def _may_have_committed(self) -> bool:
        return self._is_repeat and self._purpose in ("write", "commit")

    def _attempt(self, target: Target) -> Json | _Failure:
        if target.health == Health.UNTRUSTED:
            advice = "check `ca`, and that each URL has a name from its node's certificate"
            return _Failure("TLS_FAILED", f"No secure connection; {advice} ({target.reason})")
        result = self._send(target.node)
        if isinstance(result, Reply) and result.status == 428:
            # The reply has brought the mark that a write needs.
            self._purpose = "write"
            result = self._send(target.node)
        if isinstance(result, Reply) and result.status == 200:
            try:
                return dict(json.loads(result.body))
            except ValueError:
                result = Loss(f"{target.node.url}: the response was cut off", was_sent=True)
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
        exchange = Exchange(node, "/v3/repeatable", dict(self._headers), self._body)
        try:
            while (result := exchange.wait(min(_LATE_SECONDS, self._remaining))) is None:
                if self._remaining <= 0:
                    return exchange.abandon(f"no response in {self._timeout} s")
                other = self._cluster.target(self._remaining, age_max=0)
                is_replaced = other.node is not node and other.health <= Health.FOLLOWER
                if is_replaced and exchange.wait(0) is None:
                    return exchange.abandon("no response, and another node has taken over")
        except BaseException:
            exchange.abandon("interrupted")
            raise
        if isinstance(result, Reply):
            self._cluster.note_mark(result)
        return result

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
