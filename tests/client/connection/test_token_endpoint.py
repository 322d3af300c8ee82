"""The OAuth client secret goes only to the configured token endpoint."""

import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from odradek.client.connection.token_endpoint import fetch_token
from odradek.client.errors import AuthenticationFailed


def test_client_secret_does_not_follow_a_redirect():
    seen = {}

    class Endpoint(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            seen[self.path] = self.headers["Authorization"]
            self.send_response(302 if self.path == "/token" else 401)
            self.send_header("Location", "/elsewhere")
            self.end_headers()

        def do_GET(self):
            self.do_POST()

    with HTTPServer(("127.0.0.1", 0), Endpoint) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            with pytest.raises(AuthenticationFailed):
                fetch_token(f"http://127.0.0.1:{server.server_port}/token", "id", "secret", None)
        finally:
            server.shutdown()

    assert seen == {"/token": "Basic aWQ6c2VjcmV0", "/elsewhere": None}
