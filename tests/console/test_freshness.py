"""A page is current or says that it is not, and a slow or foreign service affects only its own part."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import httpx
import pytest
from playwright.sync_api import expect

from odradek.cli.connect import client as connect_client
from odradek.cli.main import main
from odradek.cli.status import addresses
from odradek.health.relations import relation_condition
from odradek.testing import Kafka
from tests.console.core_pages import ROWS, write
from tests.console.harness import chromium, click, console, done, fill, tab
from tests.support.shared_broker import NO_RETENTION
from tests.support.silent_server import silent_server


@contextmanager
def service(respond):
    """`respond` gets a request's path and body, and returns JSON."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            body = json.dumps(respond(self.path, self.rfile.read(int(self.headers.get("content-length", 0))).decode())).encode()
            self.send_response(200)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_POST(self):
            self.do_GET()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.handle_error = lambda *_: None
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    """Its Connect worker reports `tasks`, and its SQL server lists no sinks until `sinks_listed` is set."""
    tasks, sinks_listed = {}, threading.Event()

    def worker(path, _):
        if path == "/readyz":
            return {"ready": True}
        if path == "/":
            return {"kafka_cluster_id": "another"}
        statuses = {name: {"type": "sink", "connector": {"state": "RUNNING"}, "tasks": [task]} for name, task in tasks.items()}
        config = {"topics": "a", "errors.deadletterqueue.topic.name": "parked"}
        return {name: {"status": status, "info": {"config": config}} for name, status in statuses.items()}

    def sql(_, body):
        if "SINKS" in body:
            sinks_listed.wait()
        return [{"sources": [], "views": [], "sinks": []}]

    with ExitStack() as stack:
        browser, kafka = stack.enter_context(chromium()), stack.enter_context(Kafka(NO_RETENTION))
        worker_url, sql_url = stack.enter_context(service(worker)), stack.enter_context(service(sql))
        stack.callback(sinks_listed.set)
        url = stack.enter_context(
            console(tmp_path_factory.mktemp("home"), "-b", kafka.bootstrap, "--connect", worker_url, "--sql", sql_url)
        )
        yield SimpleNamespace(browser=browser, kafka=kafka, url=f"{url}/c/local/", tasks=tasks, worker_url=worker_url)


@pytest.fixture
def page(platform):
    with tab(platform.browser, platform.url) as page:
        yield page


def test_refresh_keeps_the_focus_the_selection_and_typed_text(platform, page):
    platform.tasks["middle"] = {"state": "RUNNING"}
    page.goto("connect")
    page.get_by_label("Search connectors").fill("unsent")
    page.get_by_role("link", name="middle").evaluate("link => { link.focus(); getSelection().selectAllChildren(link) }")

    platform.tasks["first"] = {"state": "FAILED"}
    platform.tasks["middle"] = {"state": "RUNNING", "trace": "the task makes no progress"}

    expect(page.locator("tbody .badge.dot")).to_have_text(["Failed", "Retrying"])
    assert page.evaluate("[document.activeElement.textContent, `${getSelection()}`]") == ["middle", "middle"]
    expect(page.get_by_label("Search connectors")).to_have_value("unsent")


def test_page_says_that_it_is_outdated_until_a_refresh_succeeds(page):
    page.goto("connect")
    page.route("**/connect", lambda route: route.abort())
    page.evaluate("refresh()")
    expect(page.locator("#freshness")).to_contain_text("This page is outdated")

    page.unroute("**/connect")
    page.evaluate("refresh()")
    expect(page.locator("#freshness")).to_be_hidden()


def test_hanging_list_delays_only_its_own_panel(platform):
    text = httpx.get(f"{platform.url}sources", timeout=60, trust_env=False).raise_for_status().text

    assert "Waiting for the list of sinks" in text


@pytest.mark.slow
def test_every_page_responds_while_the_sql_server_and_the_registry_hang(platform, tmp_path):
    write(platform.kafka.bootstrap, "waited", ["a"])
    paths = "", "flow", "sql", "sources", "schemas", "topic/waited/records", "topic/waited/consumers", "topic/waited/produce"
    with silent_server() as port, ThreadPoolExecutor(len(paths)) as threads:
        services = [f"--{name}=http://127.0.0.1:{port}" for name in ("sql", "registry")]
        with console(tmp_path, "-b", platform.kafka.bootstrap, *services) as url:
            # Without a timeout in the console, these requests would never end.
            responses = threads.map(lambda path: httpx.get(f"{url}/c/local/{path}", timeout=25, trust_env=False), paths)
            by_path = dict(zip(paths, responses, strict=True))

    assert {response.status_code for response in by_path.values()} == {200, 503}
    assert ('id="editor"' in by_path["sql"].text, "is not responding" in by_path["sql"].text) == (True, True)


def test_connector_that_makes_no_progress_has_one_state_on_every_page(platform, page):
    platform.tasks["stuck"] = {"state": "RUNNING", "trace": "the task makes no progress"}

    for path in ("connect", "flow"):
        page.goto(path)
        expect(page.get_by_role("row", name="stuck").locator(".badge.dot")).to_have_text("Retrying")
    del platform.tasks["stuck"]


def test_click_after_a_lost_response_writes_no_second_record(platform, page):
    write(platform.kafka.bootstrap, "once", [])
    page.goto("topic/once/produce")
    fill(page, {"Value": "a"})
    page.route("**/produce", lambda route: route.continue_() if "x-draft" in route.request.headers else (route.fetch(), route.abort()))
    click(page, "Produce")
    expect(page.locator("main .result")).to_contain_text("not responding")
    page.unroute("**/produce")

    click(page, "Produce")

    done(page, "Wrote offset 0")
    expect(page.locator(ROWS)).to_have_count(1)


def test_commands_ignore_the_worker_of_another_cluster_at_the_default_address(platform, monkeypatch, capsys):
    platform.tasks["foreign"] = {"state": "FAILED"}
    write(platform.kafka.bootstrap, "parked", ["a"])
    monkeypatch.setattr(addresses, "default_url", lambda _, name: platform.worker_url if name == "connect" else None)
    monkeypatch.setattr(connect_client, "URL_DEFAULT", platform.worker_url)

    # Playwright occupies this thread's event loop.
    with ThreadPoolExecutor() as pool:
        for words in (["status", "-o", "json", "--timeout", "30s"], ["dlq", "list"]):
            pool.submit(main, [*words, "-b", platform.kafka.bootstrap]).result()
    del platform.tasks["foreign"]

    output = capsys.readouterr()
    assert "connectors" in output.out
    assert "foreign" not in output.out
    assert "serves another cluster" in output.err


@pytest.mark.parametrize(
    ("entry", "state", "level"),
    [
        ({"state": "RUNNING"}, "RUNNING", "ok"),
        ({"state": "RUNNING", "fault": "rows are missing"}, "FAULTY", "failing"),
        ({"state": "RUNNING", "stalenessSeconds": 90, "stalenessLimitSeconds": 60}, "STALE", "failing"),
        ({"state": "PAUSED", "stalenessSeconds": 90, "stalenessLimitSeconds": 60}, "PAUSED", "failing"),
    ],
)
def test_view_with_old_or_wrong_rows_is_not_called_running(entry, state, level):
    assert relation_condition(entry)[:2] == (state, level)
