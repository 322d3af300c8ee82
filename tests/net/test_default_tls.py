"""HTTP clients accept the CAs that Kafka connections accept, and still verify the server."""

import asyncio
import ssl
from pathlib import Path

import pytest

import odradek
from odradek.net.default_tls import default_context
from odradek.net.http_client import HttpClient
from odradek.web.application import JsonApplication
from odradek.web.serving import TlsFiles
from tests.support.certificates import Authority
from tests.web.hosted import hosted


def test_ca_without_key_usage_is_trusted_only_if_it_is_configured(tmp_path, monkeypatch):
    authority = Authority(has_key_usage=False)
    ca_file = authority.write(tmp_path / "ca.pem")

    async def run():
        async with hosted(JsonApplication([]), tls=TlsFiles(certificate=authority.issue().write(tmp_path / "server.pem"))) as server:

            async def status(tls):
                client = HttpClient(server.host, server.port, is_tls=True, timeout_s=60, tls=tls)
                return (await asyncio.to_thread(client.request, "GET", "/livez", None, {})).status

            assert await status(default_context(ca_file)) == 200
            assert await status(default_context(certificates=authority.pem())) == 200
            with pytest.raises(ssl.SSLCertVerificationError):
                await status(None)
            monkeypatch.setenv("SSL_CERT_FILE", ca_file)
            assert await status(None) == 200

    asyncio.run(run())


def test_no_client_uses_the_strict_context_of_python():
    sources = Path(odradek.__file__).parent.rglob("*.py")
    users = {source.name for source in sources if b"create_default_context(" in source.read_bytes()}

    # The console's option parser only checks that the file can be loaded.
    assert users == {"default_tls.py", "oidc_options.py"}
