"""Requests state the client's level, and a refusal suggests an upgrade only if the control plane's age may explain it."""

from __future__ import annotations

import http.server
import json
import threading
import unittest

import fabric  # noqa: F401  puts the package on the path

from entropy_fabric import Client, EntropyError
from entropy_fabric.transport import LEVEL


class Refusing(http.server.BaseHTTPRequestHandler):
    """Refuses each request in the way that its path names. The message is the request's level."""

    level = 0

    def do_GET(self) -> None:
        status, code = {"/invalid": (400, "invalid"), "/conflict": (409, "conflict")}.get(self.path, (404, "not_found"))
        self.send_response(405 if self.command == "OPTIONS" and self.path != "/no-route" else status)
        self.send_header("Entropy-Api", "v1")
        if self.level:
            self.send_header("Entropy-Api-Level", str(self.level))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(json.dumps({"code": code, "detail": self.headers["Entropy-Api-Level"], "hint": "its own hint"}).encode())

    def do_OPTIONS(self) -> None:
        self.do_GET()

    def log_message(self, *_: object) -> None:
        pass


class Level(unittest.TestCase):
    def test_upgrade_hint(self) -> None:
        server = http.server.HTTPServer(("127.0.0.1", 0), Refusing)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        client = Client(server=f"http://127.0.0.1:{server.server_port}", token="t")
        for level in 0, LEVEL - 1, LEVEL, LEVEL + 1:
            Refusing.level = level
            for path, by_age in {"/invalid": True, "/no-route": True, "/no-job": False, "/conflict": False}.items():
                with self.subTest(level=level, path=path):
                    with self.assertRaises(EntropyError) as caught:
                        client.call("GET", path)
                    self.assertEqual(caught.exception.message, str(LEVEL))
                    self.assertIn("its own hint", caught.exception.hint)
                    self.assertEqual("upgrade" in caught.exception.hint, by_age and level < LEVEL)
