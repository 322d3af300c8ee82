"""The console lists the materialized views with their costs, and the queries of clients."""

import re

import httpx
import psycopg
import pytest
from playwright.sync_api import expect

from odradek.sql import connect
from odradek.testing import Kafka
from tests.console.harness import chromium, click, console, done, tab
from tests.support.polling import wait_until
from tests.support.sql_server import sql_server


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """A SQL server whose view TOTAL is paused with a lag of 3, and the URL of its console."""
    home = tmp_path_factory.mktemp("home")
    with Kafka() as kafka, sql_server(kafka.bootstrap, home / "sql", postgres_port=0) as server, connect(server.url) as sql:
        sql.execute("CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='s', FORMAT='JSON', PARTITIONS=1)")
        sql.execute("CREATE MATERIALIZED VIEW total AS SELECT SUM(n) AS n FROM s")
        sql.execute("REFRESH MATERIALIZED VIEW total")
        sql.execute("PAUSE total")
        sql.execute("INSERT INTO s VALUES (1), (2), (3)")
        with console(home, "-b", kafka.bootstrap, "--sql", server.url) as url:
            yield server, f"{url}/c/local/"


def test_sources_page_shows_the_lag_and_cost_of_a_view(site):
    def views():
        section = httpx.get(f"{site[1]}sources?sort=cpu", timeout=60).text.partition("<h2>Materialized views")[2].partition("</section>")[0]
        return " ".join(re.sub(r"<[^>]*>", " ", section.partition("<tbody>")[2]).split())

    wait_until(views, accept=lambda row: re.fullmatch(r"total Paused 3 [\d.]+ s [\d.]+ m?s [\d.]+ ([KM]i)?B Topic Resume… Drop…", row))


def test_new_editor_is_in_the_standard_dialect_and_cancels_a_query(site):
    server, url = site
    client = psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="finance", autocommit=True)
    with client, chromium() as browser, tab(browser, url) as page:
        client.execute("DECLARE c CURSOR WITH HOLD FOR SELECT * FROM s")
        page.goto("sql")
        expect(page.locator("#sql-dialect :checked")).to_have_text("Standard (PostgreSQL)")
        page.get_by_role("row", name="finance").get_by_role("button").click()
        click(page, "Cancel the query")
        assert "TERMINATE" in done(page, "Cancelled ")
        with pytest.raises(psycopg.errors.QueryCanceled):
            client.execute("FETCH c")

        click(page, "Sources and views", "link")
        click(page, "total", "link")
        click(page, "Resume total", "link")
        click(page, "Run")
        expect(page.get_by_role("button", name="Execute 1 statement")).to_be_visible()
