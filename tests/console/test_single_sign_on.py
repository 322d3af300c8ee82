"""Sign-in at npm's oidc-provider, with a broker that verifies the signature of its access tokens."""

import asyncio
import json
import re
import subprocess
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import httpx
import httpx2
import pytest
from anyio.from_thread import start_blocking_portal
from joserfc.jwk import ECKey
from playwright.sync_api import expect

from odradek.base.errors import SettingError
from odradek.cli.console.oidc_options import SECRET_VARIABLE, oidc_settings
from odradek.client import NewTopic
from odradek.console import serving
from odradek.console.errors import Failure
from odradek.console.http import oidc
from odradek.console.settings import ClusterSettings, ConsoleSettings
from odradek.web.serving import ServerAddress
from tests.access.cluster import acl, secured_cluster
from tests.console.harness import Session, chromium, click, console, tab
from tests.support.npm_cache import install, package_home
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until

PACKAGE = "oidc-provider", "8.8.1"
ALICE = "alice@example.com"


@contextmanager
def identity_provider(consoles):
    if reason := install(*PACKAGE):
        pytest.skip(reason)
    command = ["node", "--input-type=module", "-e", Path(__file__).with_name("identity_provider.mjs").read_text(), *consoles]
    with subprocess.Popen(command, cwd=package_home(*PACKAGE), stdout=subprocess.PIPE, text=True) as process:
        try:
            yield next(line.strip() for line in process.stdout if line.startswith("http://"))
        finally:
            process.kill()


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    site = SimpleNamespace(home=tmp_path_factory.mktemp("home"), ports=[free_port(), free_port()])
    with ExitStack() as stack:
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(serving, "VERIFY_S", 0.2)
        patch.setattr(oidc, "RENEWAL_S_MAX", 0)
        site.issuer = stack.enter_context(identity_provider(f"http://127.0.0.1:{port}/kafka" for port in site.ports))
        (site.home / "secret").write_text("console-secret\r\n")
        site.given = {"oidc.issuer": site.issuer, "oidc.client.id": "console", "oidc.scope": "kafka"}
        site.oidc = oidc_settings(site.given, {SECRET_VARIABLE: "console-secret"})
        validation = {
            "sasl.oauthbearer.jwks.endpoint.url": f"{site.issuer}/jwks",
            "sasl.oauthbearer.expected.issuer": site.issuer,
            "sasl.oauthbearer.expected.audience": "kafka",
        }
        site.cluster = stack.enter_context(secured_cluster(tmp_path_factory.mktemp("node"), settings=validation))
        site.cluster.admin.create_topics({"orders": NewTopic(), "payroll": NewTopic()}).all()
        site.cluster.set_acls(ALICE, acl(ALICE, "READ", "orders"))
        cluster = ClusterSettings(
            name="local",
            bootstrap=site.cluster.bootstrap,
            client={"security.protocol": "SASL_PLAINTEXT"},
            oidc=site.oidc,
            registry=f"{site.issuer}/test",
        )
        settings = ConsoleSettings(clusters=[cluster], address=ServerAddress("127.0.0.1", site.ports[1]), base_path="/kafka")
        portal = stack.enter_context(start_blocking_portal())
        site.url = stack.enter_context(portal.wrap_async_context_manager(serving.serving_console(settings))).url + "/kafka/c/local/"
        yield site


def test_user_signs_in_and_out_in_a_browser(site):
    given = site.given | {"oidc.client.secret.file": site.home / "secret", "security.protocol": "SASL_PLAINTEXT"}
    words = "-b", site.cluster.bootstrap, f"--port={site.ports[0]}", "--base-path=/kafka", f"--audit-file={site.home}/audit"
    with (
        chromium() as browser,
        console(site.home, *words, *(f"--set={name}={one}" for name, one in given.items())) as url,
        tab(browser, url) as page,
    ):
        page.goto(f"{url}/c/local/topics?sort=name")
        click(page, "Continue with single sign-on")
        page.locator("[name=login]").fill("alice")
        page.locator("[name=password]").fill("any")
        click(page, "Sign-in")
        click(page, "Continue")
        expect(page.locator("main td.name")).to_have_text(["orders"])
        expect(page.locator("form.user span")).to_have_text(ALICE)
        assert page.url == f"{url}/c/local/topics?sort=name"
        click(page, "Sign out")
        click(page, "Yes, sign me out")
        expect(page.locator("h1")).to_contain_text("Sign in")
    assert httpx.get(f"{site.issuer}/test/revocations", trust_env=False).json() == {"revocations": 1}
    entries = map(json.loads, (site.home / "audit").read_text().splitlines())
    assert [(one["principal"], one["operation"]) for one in entries] == [(f"User:{ALICE}", "AUTHENTICATE"), (f"User:{ALICE}", "SIGN_OUT")]


def callback(session, user, **changes):
    url = httpx.URL(session.post("sign-in/oidc", {"next": "//other.example/"}).json()["location"]).copy_merge_params(changes)
    with httpx.Client(trust_env=False) as browser:
        while url.path != "/kafka/oidc/callback":
            if (response := browser.get(url)).is_success:
                response = browser.post(url, data={"prompt": "login" if 'name="login"' in response.text else "consent", "login": user})
            url = url.join(response.headers["location"])
    return url


@pytest.mark.parametrize(
    ("name", "reason"), [("state", "not started"), ("nonce", "nonce"), ("prompt", "provider reports"), ("code_challenge", "invalid_grant")]
)
def test_altered_or_denied_sign_in_fails(site, name, reason):
    session = Session(site.url)
    response = session.client.get(callback(session, "alice", **{name: "x" * 43}))
    assert (response.status_code, session.client.get("topics").status_code) == (403, 401)
    assert reason in response.text


def test_callback_works_once_in_its_own_browser_and_stays_on_the_console(site):
    own, other = Session(site.url), Session(site.url)
    url = callback(own, "alice")
    responses = [one.client.get(url) for one in (other, own, own)]
    assert [(one.status_code, one.headers.get("location")) for one in responses] == [(403, None), (303, "/kafka/c/local/"), (403, None)]


@pytest.mark.parametrize(("script", "query"), [("SELECT 1", "?q=SELECT+1"), ("DEFINE pw = 'hunter2'", "")])
def test_sign_in_returns_only_to_a_script_without_secrets(site, script, query):
    response = Session(site.url).client.get("sql", params={"q": script})
    assert f'name="next" value="/kafka/c/local/sql{query}"' in response.text
    assert "hunter2" not in response.text


@pytest.mark.parametrize("user", ["disabled", "renamed"])
def test_token_is_renewed_until_the_provider_ends_or_changes_the_identity(site, user):
    session = Session(site.url)
    session.client.get(callback(session, user))
    tokens = set()
    wait_until(lambda: tokens.update(re.findall(r"token-[\w-]{20}", session.client.get("schemas").text)) or len(tokens) >= 3)
    httpx.get(f"{site.issuer}/test/change", params={user: "admin" if user == "renamed" else user}, trust_env=False).raise_for_status()
    wait_until(lambda: session.client.get("topics").status_code == 401)


def test_provider_that_is_down_is_reported(site):
    provider = oidc.Provider(replace(site.oidc, issuer=f"http://127.0.0.1:{free_port()}"))
    with pytest.raises(Failure, match="The identity provider failed"):
        asyncio.run(provider.start("session", "", site.url, "/"))


@pytest.mark.parametrize("name", ["oidc.issuer", "oidc.client.secret", "oidc.scopes", "oidc.ca.location"])
def test_unsafe_or_unknown_setting_stops_the_start(name):
    with pytest.raises(SettingError, match=name):
        oidc_settings({"oidc.issuer": "https://id.example", "oidc.client.id": "console", name: "http://id.example"}, {})


def test_discovery_document_of_another_issuer_is_rejected(site):
    provider = oidc.Provider(replace(site.oidc, issuer=site.issuer.replace("127.0.0.1", "localhost")))
    with pytest.raises(Failure, match="mismatching_issuer"):
        asyncio.run(provider.start("session", "", site.url, "/"))


@pytest.mark.parametrize("is_withdrawn", [False, True])
def test_each_sign_in_uses_the_current_keys_and_skips_unusable_ones(site, monkeypatch, is_withdrawn):
    first, second = Session(site.url), Session(site.url)
    assert first.client.get(callback(first, "alice")).status_code == 303
    parse = httpx2.Response.json

    def changed(response, **options):
        document = parse(response, **options)
        if response.url.path != "/jwks":
            return document
        kept = [ECKey.generate_key("P-256").as_dict(private=False)] if is_withdrawn else document["keys"]
        return {"keys": [{"kty": "EC", "crv": "BP-256", "x": "AQ", "y": "AQ"}, *kept]}

    monkeypatch.setattr(httpx2.Response, "json", changed)
    assert second.client.get(callback(second, "alice")).status_code == (403 if is_withdrawn else 303)
