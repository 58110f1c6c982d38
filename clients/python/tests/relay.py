"""An HTTPS proxy in front of the node, like a load balancer. A test can spoil its responses."""

import http.client
import http.server
import os
import ssl
import threading
from urllib.parse import urlsplit


class Relay(http.server.ThreadingHTTPServer):
    """It has the node's certificate, which is not valid for every `host` on loopback.

    Attributes:
        requests: the method and headers of each request.
        faults: what happens to the next responses to pipelines that have status 200: "pass",
            "cut", "hang", or another status.
    """

    def __init__(self, host="127.0.0.1"):
        super().__init__((host, 0), _Handler)
        certs = os.environ["NODE_CERTS"]
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{certs}/https.crt", f"{certs}/https.key")
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = f"https://{host}:{self.server_port}"
        self.requests, self.faults = [], []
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
        context = ssl.create_default_context(cafile=os.environ["DATABASE_CA"])
        node = urlsplit(os.environ["DATABASE_URLS"]).netloc
        upstream = http.client.HTTPSConnection(node, context=context)
        upstream.request(self.command, self.path, body, dict(self.headers))
        response = upstream.getresponse()
        content = response.read()
        upstream.close()
        faults = self.server.faults
        fault = faults.pop(0) if faults and body and response.status == 200 else "pass"
        if fault == "hang":
            self.server.is_closed.wait()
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

    def log_message(self, *_):
        pass
