"""An HTTP proxy in front of a broker, which lets a test hold or refuse a request, or lose its response."""

import contextlib
import http.client
import math
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit


class FaultyProxy(ThreadingHTTPServer):
    request_queue_size = 512

    def __init__(self, broker):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.broker = urlsplit(broker).netloc
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.paths = []
        # Called with the path of each request. It may block, and returns "refuse", "lose", "html", None, or
        # a function that runs before the response is forwarded.
        self.fault = lambda path: None
        # The address that responses name in `Naru-Leader`.
        self.leader = None
        self.body_bytes_max = math.inf
        self.rewrite = lambda path: path
        self.on_body = lambda path, body: None
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def once(self, part, fault):
        """Applies `fault` to the next request whose path contains `part`."""
        faults = [fault]
        self.fault = lambda path: faults.pop()() if part in path and faults else None

    def hold(self, part):
        """Holds the next matching request. Returns an event for its arrival, and one that lets it continue."""
        arrived, resume = threading.Event(), threading.Event()
        self.once(part, lambda: (arrived.set(), resume.wait()))
        return arrived, resume

    def count(self, part):
        return sum(part in path for path in self.paths)


class _Handler(BaseHTTPRequestHandler):
    def forward(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.paths.append(self.path)
        self.server.on_body(self.path, body)
        fault = self.server.fault(self.path)
        connection = http.client.HTTPConnection(self.server.broker)
        with contextlib.suppress(OSError), contextlib.closing(connection):
            if len(body) > self.server.body_bytes_max:
                return self.send_error(413)
            if fault == "html":
                return self.send_error(200)
            if fault != "refuse":
                connection.request(self.command, self.server.rewrite(self.path), body, dict(self.headers))
                response = connection.getresponse()
                content = response.read()
            if callable(fault):
                fault()
            if fault in ("refuse", "lose"):
                return self.send_error(502)
            self.send_response(response.status)
            self.send_header("content-type", response.headers["content-type"])
            if self.server.leader:
                self.send_header("naru-leader", self.server.leader)
            self.end_headers()
            self.wfile.write(content)

    do_GET = do_POST = do_PUT = do_DELETE = forward

    def log_message(self, *_):
        pass
