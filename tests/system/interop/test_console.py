"""The console's core pages against Apache Kafka and its Connect worker."""

import re

import httpx
import pytest
from playwright.sync_api import expect

from tests.console.core_pages import SCENARIOS, write
from tests.console.harness import chromium, click, console, done, fill, tab
from tests.support import reference_kafka
from tests.system.conformance.connect_workers import java_worker


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    if reason := reference_kafka.missing_reason():
        pytest.skip(reason)
    node = reference_kafka.ReferenceNode(tmp_path_factory.mktemp("kafka"))
    with chromium() as browser:
        node.start()
        try:
            with console(tmp_path_factory.mktemp("home"), "-b", node.bootstrap) as url:
                yield browser, f"{url}/c/local/", node.bootstrap
        finally:
            node.kill()


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda one: one.__name__)
def test_core_page(served, scenario):
    browser, url, bootstrap = served
    with tab(browser, url) as page:
        scenario(page, bootstrap)


@pytest.mark.slow
def test_connector_is_managed_on_a_java_worker(served, tmp_path):
    browser, _, bootstrap = served
    write(bootstrap, "lines", ["a", "b"])
    with (
        java_worker(bootstrap, tmp_path, {}) as worker,
        console(tmp_path, "-b", bootstrap, "--connect", worker) as url,
        tab(browser, f"{url}/c/local/") as page,
    ):
        page.goto("connect/edit")
        with page.expect_navigation():
            click(page, "FileStreamSinkConnector", "link")
        page.locator("details.card").evaluate_all("sections => sections.forEach(section => section.open = true)")
        fill(page, {"Name": "out", "topics": "lines", "file": str(tmp_path / "out")})
        click(page, "Dry run")
        expect(page.locator("main .result")).to_contain_text("valid")
        click(page, "Create")
        done(page, "Created the connector")
        expect(page.get_by_role("region", name="Tasks")).to_contain_text(re.compile(r"Task 0\s*Running"))

        click(page, "Edit", "link")
        fill(page, {"file": str(tmp_path / "other")})
        click(page, "Save")
        done(page, "and changed file.")
        for verb, message, state in (("Pause", "Paused", "Paused"), ("Resume", "Resumed", "Running"), ("Restart", "Restarted", "Running")):
            click(page, verb)
            done(page, f"{message} out")
            expect(page.locator("h1")).to_contain_text(state)
        for path in ("connect", "connector?name=out&tab=logs", "connector?name=out&tab=dlq", "topic/lines/consumers", "groups"):
            assert page.goto(path).status == 200, path
        page.goto("flow")
        expect(page.locator("a.node strong")).to_contain_text(["lines", "out"])
        page.goto("")
        expect(page.get_by_role("region", name="Status").get_by_role("row", name="Connectors")).to_contain_text("OK")

        page.goto("connector?name=out")
        click(page, "Delete")
        fill(page, {"confirm": "out"})
        click(page, "Delete connector")
        done(page, "Deleted the connector")
        assert httpx.get(f"{worker}/connectors", trust_env=False).json() == []
