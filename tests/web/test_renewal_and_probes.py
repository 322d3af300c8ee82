import asyncio
import ssl

import httpx
import pytest

from odradek.net.http_client import HttpClient
from odradek.net.renewing_tls import trusting_context
from odradek.web.access.access import Access
from odradek.web.application import JsonApplication
from odradek.web.refusal import HttpRefusal
from odradek.web.serving import TlsFiles
from tests.support.certificates import Authority
from tests.web.hosted import host_of, hosted


def test_server_and_clients_follow_a_new_authority_and_survive_unusable_files(tmp_path, caplog):
    old, new, own, trusted = Authority(), Authority(), tmp_path / "server.pem", tmp_path / "ca.pem"
    context = trusting_context(old.write(trusted))

    async def run():
        async with hosted(JsonApplication([]), tls=TlsFiles(certificate=old.issue().write(own))) as server:
            blocking = HttpClient(server.host, server.port, is_tls=True, timeout_s=60, tls=context)

            async def statuses():
                first = await asyncio.to_thread(blocking.request, "GET", "/livez", None, {})
                async with httpx.AsyncClient(verify=context, trust_env=False, timeout=60) as client:
                    return first.status, (await client.get(f"{server.url}/livez")).status_code

            own.write_text("half written")
            assert await statuses() == (200, 200)
            new.issue().write(own)
            with pytest.raises(ssl.SSLCertVerificationError):
                await statuses()
            new.write(trusted)
            assert await statuses() == (200, 200)
            new.issue(host="127.0.0.9").write(own)
            with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
                await statuses()

    asyncio.run(run())
    assert caplog.messages.count("renewed certificate cannot be used; keeping the old one") == 1


class OneUser(Access):
    async def authenticate(self, authorization, address, owner=None):
        if authorization != "known":
            raise HttpRefusal(401, "unknown")
        return await super().authenticate(authorization, address)


def test_probes_need_no_credentials_but_their_reasons_do():
    async def run():
        transport = httpx.ASGITransport(host_of(JsonApplication([], problems=lambda: ["no brokers"]), OneUser()))
        async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as client:
            requests = ("/livez", ""), ("/readyz", ""), ("/readyz", "known")
            return [await client.get(path, headers={"Authorization": user}) for path, user in requests]

    assert [(one.status_code, one.json()) for one in asyncio.run(run())] == [
        (200, {"live": True}),
        (503, {"ready": False}),
        (503, {"ready": False, "problems": ["no brokers"]}),
    ]
