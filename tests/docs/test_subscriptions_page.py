"""The guide's program and script, and examples/live_page in a browser."""

import os
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress
from types import SimpleNamespace

import httpx
import pytest
from playwright.sync_api import expect

from odradek.sql import connect
from odradek.testing import Kafka
from tests.console.harness import HOSTILE, chromium, click, tab
from tests.docs.code_blocks import DOCS, code_blocks
from tests.sql.serving.subscriptions.proxy import running_proxy
from tests.sql.serving.subscriptions.support import metric
from tests.support.odradek_node import free_port
from tests.support.polling import eventually, wait_until
from tests.support.sql_server import BROKER_SETTINGS, sql_server

EXAMPLE = DOCS.parent / "examples/live_page"
URL_IN_GUIDE = "http://127.0.0.1:8088"

pytestmark = pytest.mark.timeout(300)


@contextmanager
def running(*words, **options):
    with subprocess.Popen([sys.executable, *words], text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def responds(url):
    with suppress(httpx.TransportError):
        return httpx.get(url, trust_env=False).is_success


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    port = free_port()
    page_url = f"http://127.0.0.1:{port}"
    with ExitStack() as stack:
        kafka = stack.enter_context(Kafka(BROKER_SETTINGS))
        settings = {"access.control.allow.origin": page_url}
        server = stack.enter_context(sql_server(kafka.bootstrap, tmp_path_factory.mktemp("sql"), settings))
        sql = stack.enter_context(connect(server.url))
        sql.execute(code_blocks("views.md", "sql")[0])
        sql.execute((EXAMPLE / "votes.sql").read_text())
        environment = os.environ | {"BOOTSTRAP": kafka.bootstrap, "SQL_URL": server.url, "PYTHONDONTWRITEBYTECODE": "1"}
        stack.enter_context(running("-m", "uvicorn", "app:app", "--port", str(port), cwd=EXAMPLE, env=environment))
        wait_until(lambda: responds(page_url))
        yield SimpleNamespace(sql=sql, sql_url=server.url, page_url=page_url)


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@contextmanager
def another_order(sql):
    sql.execute("INSERT INTO orders VALUES (13, 1, 100)")
    yield
    sql.execute("INSERT INTO orders VALUES (13, 3, 100); REFRESH MATERIALIZED VIEW by_country")


def test_program_prints_the_rows_and_a_change(platform):
    program = code_blocks("subscriptions.md", "python")[0].replace(URL_IN_GUIDE, platform.sql_url)
    with running("-u", "-c", program, stdout=subprocess.PIPE) as process:
        assert sorted(process.stdout.readline() for _ in range(3)) == ["DE 750\n", "FR 900\n", "The view has these rows:\n"]
        with another_order(platform.sql):
            assert process.stdout.readline() == "DE changed by 100\n"


def test_script_follows_the_view_from_another_origin_and_resumes(platform, browser):
    with running_proxy(lambda: platform.sql_url) as proxy, tab(browser, platform.page_url) as page:
        page.goto("/openapi.json")
        script = code_blocks("subscriptions.md", "js")[0].replace(URL_IN_GUIDE, proxy.url)
        counter = 'window.snapshots = 0; events.addEventListener("snapshot", () => window.snapshots++);'
        page.evaluate(f"() => {{ {script} {counter} }}")
        expect(page.locator("body")).to_have_text("DE: 750, FR: 900")
        proxy.cut()
        with another_order(platform.sql):
            expect(page.locator("body")).to_have_text("DE: 850, FR: 900")
        assert (page.evaluate("window.snapshots"), proxy.connection_count > 1) == (1, True)


def test_live_page_shows_votes_as_text_and_forgets_departed_visitors(platform, browser):
    with running_proxy(lambda: platform.page_url) as proxy, tab(browser, platform.page_url) as voter, tab(browser, proxy.url) as watcher:
        for page in (voter, watcher):
            page.goto("/")
            expect(page.get_by_role("status")).to_have_text("Live")
        for idea in (HOSTILE, "tea", "tea"):
            voter.get_by_label("Your idea").fill(idea)
            click(voter, "Vote")
            expect(voter.get_by_label("Your idea")).to_be_empty()
            proxy.cut()
        for page in (voter, watcher):
            expect(page.get_by_role("listitem")).to_have_text(["tea: 2", f"{HOSTILE}: 1"])
            expect(page.locator("img")).to_have_count(0)

    # There are more visitors than FastAPI has threads.
    with httpx.Client(base_url=platform.page_url, trust_env=False, timeout=60) as http:
        for _ in range(50):
            with http.stream("GET", "/ideas") as response:
                assert any("tea" in line for line in response.iter_lines())
        eventually(lambda: metric(platform.sql_url, "subscriptions"), 0)
        assert http.get("/").is_success
