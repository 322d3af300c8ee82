"""The checks that the host applies to every service, with users files and the audit log."""

import asyncio
import hashlib
import json

import httpx
import pytest
from starlette.responses import PlainTextResponse
from starlette.routing import Route

from odradek.base.errors import SettingError, StartRefused
from odradek.net.audit_log import AuditLog
from odradek.web.access.access import Access
from odradek.web.access.audit import Audit
from odradek.web.access.caller import Need
from odradek.web.access.file_access import FileAccess
from odradek.web.access.settings import AccessSettings, open_access
from odradek.web.application import JsonApplication, json_route
from odradek.web.refusal import HttpRefusal
from odradek.web.security_settings import reject_unenforced
from odradek.web.serving import ServerAddress
from tests.support.polling import TIMEOUT_S, until
from tests.web.hosted import LOOPBACK, host_of, hosted, users_file
from tests.web.test_json_application import ask

NETWORK = ServerAddress("0.0.0.0", 0)
BROWSER = {"user-agent": "Mozilla/5.0", "accept-language": "en"}


async def succeed(_):
    return {}


APPLICATION = JsonApplication(
    [json_route("GET", "/", succeed, Need.READ), json_route("POST", "/", succeed, Need.WRITE), Route("/bare", PlainTextResponse("secret"))],
    known=lambda target, _: b"{}" if target == "/" else None,
)


def users(**grants):
    """Each user's token is their name."""
    return {
        "tokens": [{"username": name, "sha256": hashlib.sha256(name.encode()).hexdigest()} for name in grants],
        "permissions": [{"username": name, "operation": operation, "resource": resource} for name, (operation, resource) in grants.items()],
    }


def bearer(name):
    return {"authorization": f"Bearer {name}"}


def test_route_that_declares_nothing_is_denied():
    assert ask(host_of(APPLICATION), "GET", "/bare").status_code == 403


@pytest.mark.parametrize(
    ("address", "headers", "status"),
    [
        (LOOPBACK, {"host": "127.0.0.1:1"}, 200),
        (LOOPBACK, {"host": "Listed.example:1"}, 200),
        (LOOPBACK, {"host": "other.example"}, 403),
        (LOOPBACK, {"host": "localhost", "origin": "http://other.example"}, 403),
        (LOOPBACK, {"host": "localhost", "origin": "null"}, 403),
        (LOOPBACK, {"host": "localhost", "sec-fetch-site": "cross-site"}, 403),
        (LOOPBACK, {"host": "localhost", "sec-fetch-site": "cross-site", "sec-fetch-dest": "document"}, 200),
        (NETWORK, {"host": "schema-registry:8081"}, 200),
        (NETWORK, {"host": "schema-registry:8081", "user-agent": "Mozilla/5.0 PowerShell/7"}, 200),
        (NETWORK, {"host": "rebound.example", **BROWSER}, 403),
        (NETWORK, {"host": "rebound.example", "origin": "http://rebound.example"}, 403),
        (NETWORK, {"host": "listed.example", **BROWSER}, 200),
    ],
)
def test_programs_are_served_and_other_web_pages_are_not(address, headers, status):
    host = host_of(APPLICATION, address=address, allowed_hosts=["listed.example"])
    assert ask(host, "GET", "/", headers=headers).status_code == status
    if status == 403:
        assert host.answer(APPLICATION.at_once, "/", [(name.encode(), text.encode()) for name, text in headers.items()]) is None


@pytest.mark.parametrize(("listed", "credentials"), [("http://app.example", "true"), ("*", None)])
def test_only_a_named_origin_may_use_saved_credentials(listed, credentials):
    for method, status in (("OPTIONS", 204), ("POST", 200)):
        response = ask(host_of(APPLICATION, origins=[listed]), method, "/", headers={"origin": "http://app.example"})
        assert (response.status_code, response.headers["access-control-allow-origin"]) == (status, "http://app.example")
        assert response.headers.get("access-control-allow-credentials") == credentials


@pytest.mark.parametrize(("content_type", "status"), [("application/json", 200), ("", 403), ("text/plain; a=json", 403)])
def test_wildcard_origin_cannot_post_with_a_saved_password(content_type, status):
    headers = {"origin": "http://app.example", "authorization": "Basic YTpi", "content-type": content_type}
    assert ask(host_of(APPLICATION, origins=["*"]), "POST", "/", headers=headers).status_code == status


def test_kafka_passwords_need_tls_beyond_loopback():
    access = Access()
    access.has_acls = True
    with pytest.raises(StartRefused, match="TLS or loopback"):
        host_of(APPLICATION, access, address=NETWORK)


@pytest.mark.parametrize("resource", ["Subject:.*", "^Subject:.*$", "Subject:payments-", "(Subject|Config):.*"])
def test_grant_for_subjects_opens_no_other_service(tmp_path, resource):
    host = host_of(APPLICATION, FileAccess(users_file(tmp_path, users(build=("Write", resource)))))
    assert [ask(host, method, "/", headers=bearer("build")).status_code for method in ("GET", "POST")] == [403, 403]


def test_removed_user_loses_access_without_a_restart(tmp_path):
    async def run():
        settings = AccessSettings(users=users_file(tmp_path, users(leaver=("Read", ".*"))))
        async with open_access("test", settings, {}) as access, hosted(APPLICATION, access) as served:

            async def status(name):
                async with httpx.AsyncClient(trust_env=False, timeout=TIMEOUT_S) as client:
                    return (await client.get(served.url, headers=bearer(name))).status_code

            streaming = await access.authenticate("Bearer leaver", "")
            assert [await status("leaver"), await status("joiner")] == [200, 401]
            settings.users.write_text(json.dumps(users(joiner=("Read", ".*"))), encoding="utf-8-sig")
            await until(lambda: status("joiner"), accept=lambda found: found == 200)
            assert await status("leaver") == 401
            with pytest.raises(HttpRefusal, match="removed"):
                streaming.check_login()

    asyncio.run(run())


def test_users_file_that_stays_invalid_closes_the_service(tmp_path):
    now_s, path = [0], users_file(tmp_path, users(ops=("Read", ".*")))
    access = FileAccess(path, now_s=lambda: now_s[0])

    def statuses():
        asyncio.run(access.refresh())
        return {ask(host_of(APPLICATION, access), "GET", one, headers=bearer("ops")).status_code for one in ("/", "/readyz")}

    path.write_text("{")
    assert statuses() == {200}
    now_s[0] = 21
    assert (statuses(), access.cached("Bearer ops")) == ({503}, None)
    users_file(tmp_path, users(ops=("Read", ".*")))
    assert statuses() == {200}


def test_audit_log_has_every_change_and_denial(tmp_path):
    file, path = tmp_path / "audit.jsonl", users_file(tmp_path, users(ops=("Write", ".*"), analyst=("Read", ".*")))

    async def run():
        async with open_access("test", AccessSettings(users=path, audit_file=str(file)), {}) as access:
            client = httpx.AsyncClient(transport=httpx.ASGITransport(host_of(APPLICATION, access)), base_url="http://localhost")
            for method, user in (("GET", "ops"), ("POST", "ops"), ("POST", "analyst")):
                await client.request(method, "/", headers=bearer(user))
            await client.get("/", auth=("new\nline", "wrong-password"))
            await client.get("/", headers={"origin": "http://other.example"})

    asyncio.run(run())
    assert [
        (one["principal"], one["operation"], one["name"], one["allowed"]) for one in map(json.loads, file.read_text().splitlines())
    ] == [
        ("User:ops", "POST", "/", True),
        ("User:analyst", "POST", "/", False),
        ("User:ANONYMOUS", "AUTHENTICATE", "new\nline", False),
        ("User:ANONYMOUS", "GET", "/", False),
    ]
    assert "wrong-password" not in file.read_text()


def test_flood_of_denials_does_not_hide_a_change(tmp_path):
    lines = AuditLog({}, str(tmp_path / "audit"), "", None, lambda: 0)
    audit = Audit(lines, now_s=lambda: 0.0)
    for allowed in [False] * 11_000 + [True]:
        audit.record({}, allowed=allowed)
    asyncio.run(lines.flush())
    *_, change, dropped = map(json.loads, (tmp_path / "audit").read_text().splitlines())
    assert (change["allowed"], dropped["left_out"]) == (True, 10_000)


@pytest.mark.parametrize(
    "name", ["ssl.client.auth", "authentication.method", "resource.extension.class", "kafkastore.sasl.jaas.config", "SSL.Cipher.Suites"]
)
def test_unenforced_security_setting_is_named_without_its_value(name):
    harmless = {"group.id": "a", "ssl.client.authentication": "NONE", "rest.extension.classes": "", "sasl.mechanism": "PLAIN"}
    with pytest.raises(SettingError, match=f"^{name}: ") as raised:
        reject_unenforced({**harmless, name: "marker"}, {"sasl.mechanism"}.__contains__)
    assert "marker" not in str(raised.value)


def test_custom_login_class_of_a_client_is_never_enforced():
    settings = {"producer.sasl.login.callback.handler.class": "x.Y", "sasl.login.callback.handler.class": "org.apache.kafka.Handler"}
    with pytest.raises(SettingError, match=r"^producer\.sasl\.login\.callback\.handler\.class: "):
        reject_unenforced(settings, lambda _: True)
