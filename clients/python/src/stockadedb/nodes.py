"""Sends HTTPS requests to the nodes of a cluster, and finds the one that leads.

It uses `http.client`, which can tell whether a failed request was sent, and which follows no
redirect and no proxy setting. Each request has a thread, so that its caller can give up at any
moment: timeouts of sockets cover neither a name lookup nor a response that trickles in.
"""

import contextlib
import enum
import http.client
import os
import re
import socket
import ssl
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, as_completed, wait
from dataclasses import dataclass
from typing import TypeVar

T = TypeVar("T")

#: Far below the time after which a NAT, a load balancer or a node forgets a connection.
_IDLE_SECONDS_MAX = 4
#: For TCP, and again for TLS.
_CONNECT_SECONDS_MAX = 5
#: A node that needs longer to say whether it is ready counts as down.
_PROBE_SECONDS_MAX = 2

_URL = re.compile(r"https://([\w.-]+|\[[\da-fA-F:.]+\])(?::(\d{1,5}))?/?")


class Stopwatch:
    """Measures the time since it was created, also in a process that is frozen."""

    def __init__(self) -> None:
        self._monotonic, self._wall = time.monotonic(), time.time()

    @property
    def seconds(self) -> float:
        """The monotonic clock stops during a suspension, and the wall clock can be set back."""
        return max(time.monotonic() - self._monotonic, time.time() - self._wall)


@dataclass(frozen=True)
class Reply:
    """A response that has arrived in full."""

    status: int
    headers: http.client.HTTPMessage
    body: bytes


@dataclass(frozen=True)
class Loss:
    """A request without a complete response. Unless it `was_sent`, the server saw nothing of it."""

    reason: str
    was_sent: bool
    is_tls_failure: bool = False


def _in_thread(work: Callable[[], T]) -> Future[T]:
    """An executor would keep the interpreter from exiting while a node hangs."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, name="stockadedb", daemon=True).start()
    return future


class Node:
    """One URL, and the idle connections to it."""

    def __init__(self, url: str, context: ssl.SSLContext) -> None:
        parts = _URL.fullmatch(url)
        if parts is None or int(parts[2] or 0) > 65_535:
            # The URL is not quoted, because it may have a secret.
            raise ValueError(
                "Each URL must begin with https:// and have no path, query or credentials, "
                "for example https://db1.example.com:4001"
            )
        self.url = url
        self._host, self._port = parts[1].strip("[]"), int(parts[2] or 443)
        self._context = context
        self._idle: list[tuple[http.client.HTTPSConnection, Stopwatch]] = []
        self._process = os.getpid()

    def take_connection(self) -> http.client.HTTPSConnection:
        """Returns one that was used a moment ago, or else one that is not connected yet."""
        if self._process != os.getpid():
            # After a fork, either process could read the response that is meant for the other.
            self._idle, self._process = [], os.getpid()
        with contextlib.suppress(IndexError):
            while True:
                connection, idle = self._idle.pop()
                if idle.seconds < _IDLE_SECONDS_MAX:
                    return connection
                connection.close()
        return http.client.HTTPSConnection(
            self._host, self._port, timeout=_CONNECT_SECONDS_MAX, context=self._context
        )

    def keep_connection(self, connection: http.client.HTTPSConnection) -> None:
        self._idle.append((connection, Stopwatch()))

    def close(self) -> None:
        idle, self._idle = self._idle, []
        for connection, _ in idle:
            connection.close()


class Exchange:
    """One request, which begins at once: a POST if it has a body, and otherwise a GET."""

    def __init__(
        self, node: Node, path: str, headers: dict[str, str], body: bytes | None = None
    ) -> None:
        self._node = node
        #: Whoever takes it first decides whether the request is sent: the thread, or `abandon`.
        self._undecided = threading.Lock()
        self._socket: socket.socket | None = None
        self._future = _in_thread(lambda: self._run(path, headers, body))

    def wait(self, seconds: float) -> Reply | Loss | None:
        """Returns None if the response is later than that."""
        return self._future.result() if wait([self._future], max(seconds, 0)).done else None

    def abandon(self, reason: str) -> Loss:
        was_sent = not self._undecided.acquire(blocking=False)
        if self._socket is not None:
            with contextlib.suppress(OSError):
                # The method of a TLS socket would turn off encryption for the thread's next write.
                socket.socket.shutdown(self._socket, socket.SHUT_RDWR)
        return Loss(f"{self._node.url}: {reason}", was_sent)

    def _run(self, path: str, headers: dict[str, str], body: bytes | None) -> Reply | Loss:
        connection = self._node.take_connection()
        was_sent = False
        try:
            if connection.sock is None:
                connection.connect()
            connection.sock.settimeout(None)
            self._socket = connection.sock
            was_sent = self._undecided.acquire(blocking=False)
            if not was_sent:
                raise ConnectionAbortedError("abandoned")
            connection.request("GET" if body is None else "POST", path, body, headers)
            response = connection.getresponse()
            reply = Reply(response.status, response.headers, response.read())
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            is_tls_failure = isinstance(error, ssl.SSLCertVerificationError)
            return Loss(f"{self._node.url}: {error}", was_sent, is_tls_failure)
        self._socket = None
        self._node.keep_connection(connection)
        return reply


class Health(enum.IntEnum):
    """What a probe can find, the best first."""

    LEADER = enum.auto()
    FOLLOWER = enum.auto()
    UNREADY = enum.auto()
    UNTRUSTED = enum.auto()
    DOWN = enum.auto()


@dataclass(frozen=True)
class Target:
    """A node, and what a probe found there."""

    node: Node
    health: Health
    reason: str = ""


def find_target(nodes: Sequence[Node], seconds_max: float) -> Target:
    """Returns the leader as soon as it answers, or else the first of the healthiest nodes."""
    seconds = min(seconds_max, _PROBE_SECONDS_MAX)
    probes = [_start_probe(node, seconds) for node in nodes]
    for probe in as_completed(probes):
        if probe.result().health == Health.LEADER:
            return probe.result()
    return min((probe.result() for probe in probes), key=lambda target: target.health)


def _start_probe(node: Node, seconds: float) -> Future[Target]:
    """Asks `/readyz`, which needs no login."""

    def probe() -> Target:
        age = Stopwatch()
        for path, health in ("/readyz?leader", Health.LEADER), ("/readyz", Health.FOLLOWER):
            exchange = Exchange(node, path, {})
            result = exchange.wait(seconds - age.seconds) or exchange.abandon("no response")
            if isinstance(result, Loss):
                health = Health.UNTRUSTED if result.is_tls_failure else Health.DOWN
                return Target(node, health, result.reason)
            if result.status == 200:
                return Target(node, health)
        return Target(node, Health.UNREADY)

    return _in_thread(probe)
