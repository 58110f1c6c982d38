"""Sends HTTPS requests to one URL, over connections that it keeps for a few seconds.

The caller's own thread writes and reads the socket, for as long as it chooses to wait. So it can
give up at any moment, even on a response that trickles in, and it knows whether a failed request
was sent. No redirect and no proxy setting is followed.
"""

import contextlib
import math
import re
import socket
import ssl
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from dataclasses import dataclass

import httptools

from .process import Stopwatch, process_identity

#: Far below the time after which a NAT, a load balancer or a node forgets a connection.
_IDLE_SECONDS_MAX = 4
#: For TCP, and again for TLS.
_CONNECT_SECONDS_MAX = 5
#: One read returns at most one TLS record.
_RECORD_BYTES_MAX = 16_384

_URL = re.compile(r"https://([\w.-]+|\[[\da-fA-F:.]+\])(?::(\d{1,5}))?/?")
#: These say that the connection broke, which is no fault of a certificate or a URL.
_BROKEN_TLS = (ssl.SSLEOFError, ssl.SSLSyscallError, ssl.SSLZeroReturnError)
_FAILURES = (OSError, httptools.HttpParserError, httptools.HttpParserUpgrade)


@dataclass(frozen=True)
class Reply:
    """A response that has arrived in full. The names of its headers are in lower case."""

    status: int
    headers: dict[bytes, bytes]
    body: bytes


@dataclass(frozen=True)
class Loss:
    """A request without a complete response. Unless it `was_sent`, the server saw nothing of it."""

    reason: str
    was_sent: bool
    #: As with a wrong CA or host name, or a port without TLS.
    is_tls_failure: bool = False


def in_thread[T](work: Callable[[], T]) -> Future[T]:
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

    def __init__(self, url: str) -> None:
        parts = _URL.fullmatch(url)
        if parts is None or int(parts[2] or 0) > 65_535:
            # The URL is not quoted, because it may have a secret.
            raise ValueError(
                "Each URL must begin with https:// and have no path, query or credentials, "
                "for example https://db1.example.com:4001"
            )
        self.url = url
        name = parts[1] if parts[1].isascii() else parts[1].encode("idna").decode()
        #: The value of the header Host.
        self.authority = f"{name}:{parts[2]}" if parts[2] else name
        self._host, self._port = name.strip("[]"), int(parts[2] or 443)
        self._idle: list[tuple[ssl.SSLSocket, object, Stopwatch]] = []

    def connect(self, context: ssl.SSLContext) -> ssl.SSLSocket:
        """Blocks. No timeout covers the lookup of the name."""
        with socket.create_connection((self._host, self._port), _CONNECT_SECONDS_MAX) as plain:
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return context.wrap_socket(plain, server_hostname=self._host)

    def take_connection(self, context: ssl.SSLContext) -> ssl.SSLSocket | None:
        """Returns one that this process has used a moment ago, with the same certificates.

        After a fork, either process could read the response that is meant for the other.
        """
        with contextlib.suppress(IndexError):
            while True:
                connection, owner, idle = self._idle.pop()
                is_own = owner == (process_identity(), context)
                if is_own and idle.seconds < _IDLE_SECONDS_MAX and _is_open(connection):
                    return connection
                connection.close()
        return None

    def keep_connection(self, connection: ssl.SSLSocket, context: ssl.SSLContext) -> None:
        self._idle.append((connection, (process_identity(), context), Stopwatch()))

    def close(self) -> None:
        idle, self._idle = self._idle, []
        for connection, _, _ in idle:
            connection.close()


def _close_unwanted(connecting: Future[ssl.SSLSocket]) -> None:
    if connecting.exception() is None:
        connecting.result().close()


def _is_open(idle: ssl.SSLSocket) -> bool:
    """A request on a connection that the server has closed would count as sent."""
    try:
        idle.settimeout(0)
        idle.recv(1)
    except OSError as error:
        return isinstance(error, ssl.SSLWantReadError)
    return False


class Exchange:
    """One request: a POST if it has a body, and otherwise a GET.

    Call `wait` until that has a result, or else `abandon`. A response of more than `bytes_max`,
    with its headers, is a loss.
    """

    def __init__(
        self,
        node: Node,
        context: ssl.SSLContext,
        path: str,
        headers: dict[str, str],
        body: bytes = b"",
        bytes_max: float = math.inf,
    ) -> None:
        self._node, self._context = node, context
        head = f"{'POST' if body else 'GET'} {path} HTTP/1.1\r\nhost: {node.authority}\r\n"
        head += "user-agent: stockadedb-python\r\n"
        head += "".join([f"{name}: {value}\r\n" for name, value in headers.items()])
        head += f"content-length: {len(body)}\r\n\r\n" if body else "\r\n"
        self._unsent = memoryview(head.encode() + body)
        self._was_sent = False
        self._response = _Response(bytes_max)
        connection = node.take_connection(context)
        self._connection = connection or in_thread(lambda: node.connect(context))

    def wait(self, seconds: float) -> Reply | Loss | None:
        """Returns None if the response is later than that."""
        end = time.monotonic() + seconds
        try:
            if isinstance(self._connection, Future):
                if not wait([self._connection], max(seconds, 0)).done:
                    return None
                self._connection = self._connection.result()
            reply = self._transfer(self._connection, end)
        except _FAILURES as error:
            is_tls_failure = isinstance(error, ssl.SSLError) and not isinstance(error, _BROKEN_TLS)
            return Loss(self.abandon(str(error)).reason, self._was_sent, is_tls_failure)
        if reply is not None:
            if self._response.keeps_connection:
                self._node.keep_connection(self._connection, self._context)
            else:
                self._connection.close()
        return reply

    def abandon(self, reason: str) -> Loss:
        if isinstance(self._connection, Future):
            self._connection.add_done_callback(_close_unwanted)
        else:
            self._connection.close()
        return Loss(f"{self._node.url}: {reason}", self._was_sent)

    def _transfer(self, connection: ssl.SSLSocket, end: float) -> Reply | None:
        """Writes and reads until the response is complete, or the monotonic clock is at `end`."""
        self._was_sent = True
        while self._response.reply is None:
            # With a timeout of 0, a socket would fail in another way.
            connection.settimeout(max(end - time.monotonic(), 0.001))
            try:
                if self._unsent:
                    self._write(connection)
                else:
                    self._response.feed(connection.recv(_RECORD_BYTES_MAX))
            except TimeoutError as error:
                # Only the kernel's timeout has a number, and that one ends the connection.
                if error.errno is not None:
                    raise
            if time.monotonic() >= end:
                break
        return self._response.reply

    def _write(self, connection: ssl.SSLSocket) -> None:
        try:
            self._unsent = self._unsent[connection.send(self._unsent) :]
        except (ConnectionError, *_BROKEN_TLS):
            # A server may refuse a request, and close the connection, before it has read the body.
            self._unsent = memoryview(b"")


class _Response:
    """Collects a response. The methods `on_...` are the callbacks of the parser."""

    def __init__(self, bytes_max: float) -> None:
        self.reply: Reply | None = None
        self.keeps_connection = False
        self._bytes_left = bytes_max
        self._parser = httptools.HttpResponseParser(self)
        self._headers: dict[bytes, bytes] = {}
        self._chunks: list[bytes] = []
        self._ends_with_connection = False

    def feed(self, data: bytes) -> None:
        """Takes the next bytes, or none at the end of the connection."""
        self._bytes_left -= len(data)
        if self._bytes_left < 0:
            raise ConnectionError("the response is too long")
        if data:
            self._parser.feed_data(data)
        elif self._ends_with_connection:
            self.on_message_complete()
        else:
            raise ConnectionError("the connection was closed before the end of the response")
        if self.reply is not None:
            # The parser refers to this object, so only the garbage collector would free the body.
            del self._parser

    def on_header(self, name: bytes, value: bytes) -> None:
        self._headers[name.lower()] = value

    def on_headers_complete(self) -> None:
        has_end = b"content-length" in self._headers or b"transfer-encoding" in self._headers
        self._ends_with_connection = not has_end

    def on_body(self, chunk: bytes) -> None:
        self._chunks.append(chunk)

    def on_message_complete(self) -> None:
        status = self._parser.get_status_code()
        # An interim response, such as "100 Continue", precedes the real one.
        if status >= 200 and self.reply is None:
            self.reply = Reply(status, self._headers, b"".join(self._chunks))
            self.keeps_connection = self._parser.should_keep_alive()
        self._headers, self._chunks = {}, []
        self._ends_with_connection = False
