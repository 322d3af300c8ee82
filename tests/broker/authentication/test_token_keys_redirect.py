"""A JWKS endpoint that redirects, as identity providers behind a proxy do."""

from __future__ import annotations

import datetime
import json
import ssl
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey, KeySet

from odradek.base.clock import ManualClock
from odradek.base.errors import SettingError
from odradek.broker.authentication.token_keys import TokenKeys
from odradek.security.self_signed import issued, new_authority


@contextmanager
def provider(key, context=None):
    """Serves the key at /keys, and redirects /to/URL to URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            if self.path == "/keys":
                self.send_response(200)
                self.end_headers()
                self.wfile.write(json.dumps(KeySet([key]).as_dict(private=False)).encode())
            else:
                self.send_response(302)
                self.send_header("Location", self.path.removeprefix("/to/"))
                self.send_header("Content-Length", "0")
                self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        if context is not None:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield f"{'http' if context is None else 'https'}://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()


def test_keys_of_an_https_endpoint_are_never_fetched_without_tls(tmp_path, monkeypatch):
    now = datetime.datetime.now(datetime.UTC)
    authority = new_authority(now)
    (tmp_path / "ca.pem").write_text(authority[1])
    (tmp_path / "server.pem").write_text("".join(issued("".join(authority).encode(), ["127.0.0.1"], now)))
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    key = ECKey.generate_key("P-256", {"kid": "one"})
    token = jwt.encode({"alg": "ES256", "kid": "one"}, {"sub": "anna"}, key)

    def keys_at(url):
        return TokenKeys(url, 3_600_000, ManualClock(), lambda work: work())

    with provider(key, context) as secure, provider(key) as plain:
        with pytest.raises(SettingError, match="without TLS"):
            keys_at(f"{secure}/to/{plain}/keys")
        for first, second in ((secure, secure), (plain, secure), (plain, plain)):
            assert keys_at(f"{first}/to/{second}/keys").claims_of(token)["sub"] == "anna"
