"""The console on a node with TLS, SCRAM and ACLs, and the read-only and exposure rules."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack
from types import SimpleNamespace

import pytest
from playwright.sync_api import expect

from odradek.client import NewTopic
from odradek.client.blocking import Admin
from odradek.config.properties import parse_properties
from odradek.console.http.sessions import Sessions
from odradek.console.navigation import AREAS
from odradek.console.settings import ClusterSettings
from odradek.web.kafka_credentials import Credentials
from tests.console.harness import Session, check_command, chromium, click, console, done, fill, started, tab
from tests.console.pipeline import until
from tests.support.odradek_node import free_port


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    """The saved context has the super user's password, which the console must not use."""
    home = tmp_path_factory.mktemp("home")
    with ExitStack() as stack:
        browser = stack.enter_context(chromium())
        port = str(free_port())
        stack.enter_context(started(home, "up", "--secure", "--data", str(home / "data"), "--port", port, ready="Ctrl-C"))
        text = f"bootstrap.servers = localhost:{port}\n" + (home / "data.security/client.properties").read_text()
        (home / "odradek").mkdir(exist_ok=True)
        (home / "odradek/contexts.properties").write_text(f"current = safe\n[safe]\n{text}")
        settings = parse_properties(text)
        with Admin(settings=settings) as admin:
            admin.create_topics({"public": NewTopic(), "payroll": NewTopic()}).all()
        password = settings.get("sasl.password") or settings["sasl.jaas.config"].split('password="')[1].split('"')[0]
        url = stack.enter_context(console(home))
        yield SimpleNamespace(browser=browser, url=f"{url}/c/safe/", password=password, home=home, settings=settings)


def sign_in(page, path, user, password):
    assert page.goto(path).status == 401
    fill(page, {"User": user, "Password": password})
    click(page, "Sign in")


def test_every_action_runs_as_the_signed_in_user(secured):
    with tab(secured.browser, secured.url) as admin, tab(secured.browser, secured.url) as alice:
        sign_in(admin, "security", "admin", secured.password)
        click(admin, "Create user")
        fill(admin, {"Name": "alice", "Password": "wonderland"})
        click(admin, "Create")
        assert "wonderland" not in done(admin, "Created the user alice")
        click(admin, "ACLs", "link")
        click(admin, "Create ACL")
        fill(admin, {"User": "alice", "Operation": "read", "Pattern": "prefixed", "Resource name": "pub"})
        click(admin, "Create")
        assert "--read 'pub*'" in done(admin, "Created the ACL")
        for topic, answer in (("public", "Yes"), ("payroll", "No")):
            fill(admin, {"User": "alice", "Resource name": topic})
            click(admin, "Test")
            expect(admin.locator("main [role=status]")).to_contain_text(f"{answer}, alice")
        click(admin, "Quotas", "link")
        click(admin, "Set quota")
        fill(admin, {"User": "alice", "Limit": "1000000"})
        click(admin, "Save")
        done(admin, "Set producer_byte_rate")
        expect(admin.get_by_role("region", name="Quotas")).to_contain_text("1,000,000")

        sign_in(alice, "topics", "alice", "wrong")
        expect(alice.locator(".result")).to_contain_text("Sign-in failed")
        before = alice.context.cookies()[0]["value"]
        sign_in(alice, "topics", "alice", "wonderland")
        expect(alice.locator("main td.name")).to_have_text(["public"])
        assert alice.context.cookies()[0]["value"] != before
        assert "payroll" not in alice.request.get("./").text()
        assert alice.request.get("topic/payroll/export").status == 403
        alice.goto("topic/public/produce")
        click(alice, "Produce")
        expect(alice.locator("main .result")).to_contain_text("alice needs the Write permission on the topic public")
        check_command(alice.locator("main .result code").text_content())

        admin.goto("security/acls")
        click(admin, "Delete this ACL of User:alice")
        fill(admin, {"confirm": "User:alice"})
        click(admin, "Delete ACL")
        done(admin, "Deleted the ACL")
        click(alice, "Sign out")
        expect(alice.locator("h1")).to_contain_text("Sign in")


def signed_in(url, user, password):
    session = Session(url)
    until(lambda: session.post("sign-in", {"user": user, "password": password}).is_success)
    session.reload()
    return session


def test_concurrent_sign_ins_of_one_address_are_not_failures(secured):
    sessions = [Session(secured.url) for _ in range(20)]
    with ThreadPoolExecutor(len(sessions)) as threads:
        responses = threads.map(lambda session: session.post("sign-in", {"user": "admin", "password": secured.password}), sessions)

    assert {response.status_code for response in responses} == {200}


@pytest.mark.parametrize(("principal", "error"), [("Team:temps", "would match no client"), ("Role:temps", "does not exist")])
def test_acl_that_matches_nobody_is_rejected(secured, principal, error):
    admin = signed_in(secured.url, "admin", secured.password)
    acl = {"principal": principal, "permission": "deny", "operation": "read", "resource": "topic", "pattern": "literal", "name": "a"}

    response = admin.post("security/acls/create", acl)

    assert (response.status_code, error in response.text) == (400, True)


def test_acl_test_knows_the_super_user_and_reports_an_empty_name_in_place(secured):
    admin = signed_in(secured.url, "admin", secured.password)

    def answer(resource, name):
        query = {"principal": "admin", "operation": "read", "resource": resource, "name": name}
        return admin.client.get("security/acls", params=query).raise_for_status().text

    assert "Yes, admin can" in answer("topic", "payroll")
    assert "Yes, admin can" in answer("group", "any")
    assert "The name is required" in answer("topic", " ")


def test_typed_names_are_trimmed_and_a_user_sees_only_its_own_acls(secured):
    admin = signed_in(secured.url, "admin", secured.password)
    admin.post("security/users/save", {"name": "bob ", "password": "builder"}).raise_for_status()
    bob = signed_in(secured.url, "bob", "builder")
    assert "No topics that you may see" in bob.client.get("topics").text
    assert "bob needs the Create permission on the topic mine" in bob.post("topics/create", {"name": "mine"}).text
    for principal in (" bob ", "bob2"):
        admin.post("security/acls/create", {"principal": principal, "resource": "group", "name": "own "}).raise_for_status()
    until(lambda: "User:bob2" in admin.client.get("security/acls").text)

    listed = admin.client.get("security/acls?of=User:bob").text

    assert ["<code>own</code>" in listed, "bob2" in listed] == [True, False]


def test_role_is_created_assigned_and_deleted(secured):
    admin = signed_in(secured.url, "admin", secured.password)

    def shows(text):
        return text in admin.client.get("security/roles").text

    admin.post("security/roles/create", {"name": "<auditors>"}).raise_for_status()
    until(lambda: shows("&lt;auditors&gt;"))
    admin.post("security/roles/assign", {"name": "<auditors>", "member": "Group:audit"}).raise_for_status()
    until(lambda: shows("<code>Group:audit</code>"))
    assert "Group:audit" not in admin.client.get("security/acls").text
    member = {"name": "<auditors>", "member": "Group:audit"}
    assert admin.post("security/roles/unassign", member).status_code == 400
    admin.post("security/roles/unassign", member | {"confirm": "Group:audit"}).raise_for_status()
    until(lambda: not shows("<code>Group:audit</code>"))
    admin.post("security/roles/delete", {"name": "<auditors>", "confirm": "<auditors>"}).raise_for_status()
    until(lambda: shows("No roles yet"))


def test_acl_page_warns_of_write_on_all_topics(secured):
    admin = signed_in(secured.url, "admin", secured.password)
    acl = {"principal": "User:loader", "permission": "allow", "operation": "write", "resource": "topic", "pattern": "literal", "name": "*"}
    admin.post("security/acls/create", acl).raise_for_status()
    until(lambda: "odradek acl create --principal User:loader --deny" in admin.client.get("security/acls").text)

    admin.post("security/acls/delete", acl | {"confirm": "User:loader"}).raise_for_status()
    until(lambda: "may write to every topic" not in admin.client.get("security/acls").text)


@pytest.mark.parametrize("verb", ["save", "delete"])
def test_sessions_end_when_the_console_changes_the_password_or_deletes_the_user(secured, verb):
    admin, name = signed_in(secured.url, "admin", secured.password), f"user-to-{verb}"
    admin.post("security/users/save", {"name": name, "password": "first"}).raise_for_status()
    sessions = [signed_in(secured.url, name, "first") for _ in range(2)]

    admin.post(f"security/users/{verb}", {"name": name, "password": "second", "exists": "1", "confirm": name}).raise_for_status()

    assert [one.client.get("topics").status_code for one in (*sessions, admin)] == [401, 401, 200]


def test_reauthentication_ends_only_the_session_whose_password_was_changed_elsewhere(secured):
    cluster = ClusterSettings(name="safe", bootstrap=secured.settings["bootstrap.servers"], client=secured.settings)

    async def scenario(admin):
        async with AsyncExitStack() as stack:
            stack.push_async_callback((sessions := Sessions()).close)
            ids = [
                (await sessions.sign_in("", cluster, [Credentials("SCRAM-SHA-512", name, "first")], ""))[0] for name in ("changed", "kept")
            ]
            accesses = [await sessions.access(one, cluster) for one in ids]
            admin.post("security/users/save", {"name": "changed", "password": "second", "exists": "1"}).raise_for_status()
            signed_in(secured.url, "changed", "second")
            await sessions.reauthenticate()
            assert [one.closed.is_set() for one in accesses] == [True, False]
            assert [await sessions.access(one, cluster) for one in ids] == [None, accesses[1]]

    admin = signed_in(secured.url, "admin", secured.password)
    for name in ("changed", "kept"):
        admin.post("security/users/save", {"name": name, "password": "first"}).raise_for_status()
    signed_in(secured.url, "kept", "first")
    # Playwright occupies this thread's event loop.
    with ThreadPoolExecutor() as pool:
        pool.submit(asyncio.run, scenario(admin)).result()


def endpoints():
    found = [endpoint for area in AREAS for routes in area.routes for endpoint in routes.endpoints]
    return [(one, one.path[1:].replace("{topic}", "public").replace("{broker_id:int}", "1")) for one in found]


def test_every_route_requires_a_sign_in(secured):
    session = Session(secured.url)

    statuses = {path: (session.post(path) if one.method == "POST" else session.client.get(path)).status_code for one, path in endpoints()}

    assert statuses == dict.fromkeys(statuses, 401)


def test_read_only_console_rejects_every_change_and_limits_failed_sign_ins(secured):
    with console(secured.home, "--read-only", "--sql", f"127.0.0.1:{free_port()}") as url:
        session = Session(f"{url}/c/safe/")
        assert session.post("sign-in", {"user": "admin", "password": secured.password}).status_code == 200
        session.reload()

        changes = [path for one, path in endpoints() if one.action is not None]
        assert [path for path in [*changes, "connect/try"] if "read-only" not in session.post(path).text] == []
        assert "read-only" in session.post("sql/run", {"sql": "SHOW STREAMS; DROP STREAM s;"}).text
        assert "Create topic" not in session.client.get("topics").text

        statuses = [session.post("sign-in", {"user": "admin", "password": "guess", "mechanism": "PLAIN"}).status_code for _ in range(11)]
        assert statuses == [403] * 10 + [429]
