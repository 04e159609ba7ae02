"""Receives webhooks for http_sink.rs, and verifies them with the reference library of Standard Webhooks.

It prints its port, and then one line of JSON for each request. The next line of its input says how to answer.
"""

import json
import sys
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Lock

from standardwebhooks import Webhook

turn = Lock()


class Receiver(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        body = Webhook(sys.argv[1]).verify(self.rfile.read(int(self.headers["content-length"])), dict(self.headers))
        with turn:
            print(json.dumps({"path": self.path, "headers": dict(self.headers), "body": body}), flush=True)
            answer = input()
        self.close_connection = not answer[0].isdigit()
        with suppress(ConnectionError):
            if answer == "endless":
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
                while True:
                    self.wfile.write(b"x" * 10_000)
            elif answer == "silent":
                self.rfile.read()
            elif answer != "close":
                self.wfile.write("\r\n".join([*f"HTTP/1.1 {answer}".split("|"), "content-length: 0\r\n\r\n"]).encode())


server = ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
print(server.server_port, flush=True)
server.serve_forever()
