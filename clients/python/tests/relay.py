"""An HTTPS proxy in front of the node, like a load balancer. A test can spoil its responses."""

import contextlib
import http.client
import http.server
import os
import socket
import ssl
import threading
from urllib.parse import urlsplit


class Relay(http.server.ThreadingHTTPServer):
    """It has the node's certificate, which is not valid for every `host` on loopback.

    Attributes:
        requests: the method and headers of each request.
        faults: what happens to the next responses to pipelines that have status 200: "pass",
            "cut", "hang", "trickle", another status, or a function that returns one of these.
        detours: what happens to the next pipelines on their way to the node: "half-close", or
            "hold", which answers with status 502 at once.
        held: for each pipeline that was held, a function that sends it on.
    """

    def __init__(self, host="127.0.0.1"):
        super().__init__((host, 0), _Handler)
        certs = os.environ["NODE_CERTS"]
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{certs}/https.crt", f"{certs}/https.key")
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = f"https://{host}:{self.server_port}"
        self.requests, self.faults, self.detours, self.held = [], [], [], []
        self.is_closed = threading.Event()
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def server_close(self):
        self.is_closed.set()
        self.shutdown()
        super().server_close()


class _Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.requests.append((self.command, self.headers))
        body = self.rfile.read(int(self.headers.get("content-length", 0))) or None
        faults, detours = self.server.faults, self.server.detours
        detour = detours.pop(0) if detours and body else None
        if detour == "hold":
            self.server.held.append(lambda: self._forward(body))
            return self.send_error(502)
        response, content = self._forward(body, detour == "half-close")
        fault = faults.pop(0) if faults and body and response.status == 200 else "pass"
        fault = fault() if callable(fault) else fault
        if fault == "hang":
            self.server.is_closed.wait()
        elif fault == "trickle":
            with contextlib.suppress(OSError):
                self.wfile.write(b"HTTP/1.1 200 OK\r\nslow: ")
                while not self.server.is_closed.wait(0.02):
                    self.wfile.write(b"x")
        elif isinstance(fault, int):
            self.send_response(fault)
            self.send_header("location", self.server.url)
            self.end_headers()
        else:
            self.send_response(response.status)
            self.send_header("stockade-mark", response.getheader("stockade-mark", ""))
            self.send_header("content-length", len(content))
            self.end_headers()
            self.wfile.write(content[:-1] if fault == "cut" else content)

    do_GET = do_POST

    def _forward(self, body, half_closes=False):
        context = ssl.create_default_context(cafile=os.environ["DATABASE_CA"])
        node = urlsplit(os.environ["DATABASE_URLS"]).netloc
        with contextlib.closing(http.client.HTTPSConnection(node, context=context)) as upstream:
            upstream.connect()
            # With this option, the end of the connection arrives together with the request.
            upstream.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, half_closes)
            upstream.request(self.command, self.path, body, dict(self.headers))
            if half_closes:
                socket.socket.shutdown(upstream.sock, socket.SHUT_WR)
            response = upstream.getresponse()
            return response, response.read()

    def log_message(self, *_):
        pass
