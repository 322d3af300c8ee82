"""SQL results, reviews of DROP, pages of records, downloads, drafts and live tabs, on one platform with one browser."""

import csv
import html
import io
import json
import re
import threading
from contextlib import ExitStack
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace
from urllib.parse import urlencode

import httpx
import pytest
from playwright.sync_api import expect
from pyarrow import parquet

from odradek.client import NewTopic
from odradek.client.blocking import Admin, Producer
from odradek.sql import connect
from odradek.testing import Kafka
from tests.console.core_pages import ROWS, write
from tests.console.harness import Session, chromium, click, console, done, fill, tab
from tests.registry.asking import record
from tests.registry.registry_server import RegistryServer
from tests.support.polling import wait_until
from tests.support.shared_broker import NO_RETENTION
from tests.support.shell_line import run_line
from tests.support.sql_server import sql_server

STANDARD = {"ksql.dialect": "standard"}
SECRET = "CREATE SINK copy FROM amounts INTO 'postgresql://app:hunter2@127.0.0.1/shop';"


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    with ExitStack() as stack:
        browser, kafka = stack.enter_context(chromium()), stack.enter_context(Kafka(NO_RETENTION))
        write(kafka.bootstrap, "amounts", [json.dumps({"n": number}) for number in range(1_500)])
        server = stack.enter_context(sql_server(kafka.bootstrap, home / "sql", STANDARD))
        registry = stack.enter_context(RegistryServer(kafka.bootstrap))
        url = stack.enter_context(console(home, "-b", kafka.bootstrap, "--sql", server.url, "--registry", registry.url))
        yield SimpleNamespace(browser=browser, kafka=kafka, url=f"{url}/c/local/", sql=server.url, registry=registry.url)


@pytest.fixture
def page(platform):
    with tab(platform.browser, platform.url) as page:
        yield page


@pytest.fixture
def session(platform):
    session = Session(platform.url)
    yield session
    session.client.close()


def events_of(response):
    """The data of each kind of event, joined."""
    found = {}
    for name, data in re.findall(r"event: (\w+)\ndata: (.*)", response.text):
        found[name] = found.get(name, "") + str(json.loads(data))
    return found


def run(session, text):
    return events_of(session.post("sql/run", {"sql": text, "dialect": "standard"}))


def text_of(markup):
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", markup)).split())


def test_result_has_the_digits_of_the_command_line(session):
    rows = run(session, "SELECT ARRAY[12345678901234567890.123456789::numeric] AS a, ARRAY[1.10] AS b")["append"]

    assert text_of(rows) == "[12345678901234567890.123456789] [1.10]"


def test_show_and_explain_have_the_tables_of_the_command_line(session):
    assert text_of(run(session, "SHOW VIEWS")["footer"]).startswith("NAME TOPIC STATE")
    assert text_of(run(session, "EXPLAIN SELECT 1")["footer"]).startswith("Columns:")


def test_result_downloads_whole_in_each_format(platform, session):
    query = "SELECT n, -n * 1.10::numeric AS d, '=1+' || n AS t, NULL::text AS nothing, ARRAY[n] AS list FROM amounts ORDER BY n"

    def download(name):
        return session.post("sql/download", {"sql": query, "dialect": "standard", "format": name})

    assert download("jsonl").text == run_line(f'odradek sql --server {platform.sql} -o json -e "{query}"').out
    lines = download("csv").text.splitlines()
    assert (len(lines), lines[0], lines[2]) == (1_501, '"n","d","t","nothing","list"', '1,-1.10,"\'=1+1",,"[1]"')
    rows = parquet.read_table(io.BytesIO(download("parquet").content)).to_pylist()
    assert (len(rows), rows[1]) == (1_500, {"n": 1, "d": Decimal("-1.10"), "t": "=1+1", "nothing": None, "list": [1]})

    query = "SELECT n FROM amounts WHERE n < 0"
    assert (download("csv").text, parquet.read_table(io.BytesIO(download("parquet").content)).column_names) == ('"n"\r\n', ["n"])
    query = "DROP STREAM amounts"
    assert download("csv").status_code == 400
    query = "SELECT missing FROM amounts"
    assert "missing" in download("csv").text


def test_browser_downloads_the_shown_result_and_expands_a_long_cell(page):
    page.goto("sql")
    fill(page, {"Statements": "SELECT n, CASE WHEN n = 0 THEN repeat('ab ', 200) || 'END' END AS t FROM amounts ORDER BY n"})
    click(page, "Run")
    expect(page.locator("#results")).to_contain_text("The first 1,000 rows")
    page.get_by_text("603 characters").click()
    assert "END" in page.locator("#results tbody td").nth(1).inner_text()
    fill(page, {"Statements": "SELECT 1"})

    with page.expect_download() as download:
        click(page, "Download as CSV")

    assert len(list(csv.reader(download.value.path().read_text().splitlines()))) == 1_501
    expect(page.locator("#download")).to_contain_text("Downloaded result.csv")


def test_export_that_meets_an_unsuitable_record_reports_it(platform, page):
    write(platform.kafka.bootstrap, "mixed", ['{"amount": 2}', b"\xff\x00"])
    page.goto(f"topic/mixed/records?{urlencode({'mode': 'sql', 'q': 'amount > 1'})}")
    page.get_by_text("Export", exact=True).click()

    click(page, "All matches as CSV", "link")

    expect(page.locator("#download")).to_contain_text("offset 1 of mixed-0")


def test_cascade_names_its_dependents_in_the_review_and_the_result(platform, page):
    with connect(platform.sql) as sql:
        sql.execute("CREATE MATERIALIZED VIEW by_city AS SELECT count(*) AS n FROM amounts")
        sql.execute("CREATE VIEW doubled AS SELECT 2 * n AS n FROM by_city")
        page.goto("sources")
        click(page, "by_city", "link")
        expect(page.locator("main")).to_contain_text("Reads: the topic amounts")
        expect(page.locator("main")).to_contain_text("Read by: doubled")
        click(page, "Drop by_city", "link")
        click(page, "Run")
        expect(page.locator("#results")).to_contain_text("CASCADE drops them too")

        fill(page, {"Statements": "DROP MATERIALIZED VIEW by_city CASCADE"})
        click(page, "Run")
        plan = sql.execute("EXPLAIN DROP MATERIALIZED VIEW by_city CASCADE").fetchall()
        assert plan[:2] == [("drop", "materialized view", "by_city"), ("drop", "view", "doubled")]
        expect(page.locator(".effects li")).to_have_text([f"{action.capitalize()} the {kind} {name}" for action, kind, name in plan])

        sql.execute("CREATE VIEW late AS SELECT n FROM doubled")
    fill(page, {"confirm": "by_city"})
    click(page, "Execute 1 statement")
    expect(page.locator("#results")).to_contain_text("The dependents have changed")
    click(page, "Run")
    expect(page.locator(".effects")).to_contain_text("late")
    fill(page, {"confirm": "by_city"})
    click(page, "Execute 1 statement")
    done(page, "CASCADE dropped the view doubled. CASCADE dropped the view late.")


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers.get("content-length", 0)))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        """Requests are not logged."""


@pytest.mark.slow
def test_sink_is_named_by_its_view_by_its_connector_and_by_a_cascade(tmp_path):
    with ExitStack() as stack:
        kafka, webhook = stack.enter_context(Kafka(NO_RETENTION)), stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Webhook))
        threading.Thread(target=webhook.serve_forever, daemon=True).start()
        stack.callback(webhook.shutdown)
        write(kafka.bootstrap, "visits", ['{"n": 1}'])
        server = stack.enter_context(sql_server(kafka.bootstrap, tmp_path / "sql", STANDARD | {"ksql.connect.url": kafka.connect_url}))
        sql = stack.enter_context(connect(server.url))
        sql.execute("CREATE MATERIALIZED VIEW total AS SELECT n, count(*) AS visits FROM visits GROUP BY n")
        sql.execute(f"CREATE SINK hook FROM total INTO 'http://127.0.0.1:{webhook.server_port}/'")
        url = stack.enter_context(console(tmp_path, "-b", kafka.bootstrap, "--sql", server.url, "--connect", kafka.connect_url))
        session = Session(f"{url}/c/local/")
        stack.callback(session.client.close)
        query_id = sql.execute("SHOW VIEWS").entity["views"][0]["queryId"]
        assert "Read by: the sink hook" in text_of(session.client.get("sql/query", params={"id": query_id}).text)

        connector = sql.execute("SHOW SINKS").entity["sinks"][0]["connector"]
        assert "DROP SINK hook;" in session.post(f"connector/delete?name={connector}").text
        assert "DROP SINK deletes both" in run_line(f"odradek connect delete {connector} --dry-run --url {kafka.connect_url}").err
        url = stack.enter_context(console(tmp_path, "-b", kafka.bootstrap, "--connect", kafka.connect_url))
        without_sql = Session(f"{url}/c/local/")
        stack.callback(without_sql.client.close)
        assert "DROP SINK deletes both" in without_sql.post(f"connector/delete?name={connector}").text

        script = "DROP MATERIALIZED VIEW total CASCADE"
        review = run(session, script)["footer"]
        fields = {"sql": script, "dialect": "standard", "confirm": "total", "plan": re.search(r'name="plan" value="(\w+)"', review)[1]}

        assert "Drop the sink hook" in review
        assert "dropped the sink hook" in session.post("sql/execute", fields).json()["message"]


def page_of(session, url):
    """The keys on a page of records, and its links by their first word."""
    events = events_of(session.client.get(url.removeprefix("/c/local/").replace("/records", "/search")))
    links = {word: html.unescape(href) for href, word in re.findall(r'href="([^"]*)">(Older|Newer) records', events["footer"])}
    return [int(key) for key in re.findall(r">k(\d+)<", events["rows"])], links


def test_records_page_in_both_directions_and_from_a_time(platform, session):
    with Admin(platform.kafka.bootstrap) as admin, Producer(platform.kafka.bootstrap) as producer:
        admin.create_topics({"paged": NewTopic(partition_count=3)})
        for number in range(40):
            value = "match" if number < 10 or number == 20 else "other"
            producer.send("paged", value, key=f"k{number}", partition=0 if number < 10 else 1, timestamp_ms=1_000 * number)

    assert page_of(session, "topic/paged/records?limit=3&q=match")[0] == [20, 9, 8]

    for start, first_keys in (("start=newest", range(39, 31, -1)), ("start=time&time=1970-01-01T00:00:16", range(16, 24))):
        keys, links = page_of(session, f"topic/paged/records?limit=8&{start}")
        assert keys == list(first_keys)
        for word in ("Older", "Newer", "Older"):
            while word in links:
                expected = [key + (8 if word == "Newer" else -8) for key in keys]
                keys, links = page_of(session, links[word])
                assert keys == expected
            assert (39 if word == "Newer" else 0) in keys


def test_long_header_is_shown_whole(platform, session):
    write(platform.kafka.bootstrap, "headed", ["a"], headers=[("trace", b"x" * 400 + b"END"), ("huge", b"y" * 20_000)])

    assert "x" * 400 + "END" in session.client.get("topic/headed/record?partition=0&offset=0").text
    assert session.client.get("topic/headed/record?partition=0&offset=0&download=json").json()["headers"]["huge"] == "y" * 20_000


@pytest.mark.parametrize("extension", ["jsonl", "csv"])
def test_export_imports_with_the_default_format(platform, session, extension):
    write(platform.kafka.bootstrap, f"from-{extension}", ["=1", '{"a": 1.10}', None], headers=[("h", b"\xfe")])
    write(platform.kafka.bootstrap, f"to-{extension}", [])
    exported = session.client.get(f"topic/from-{extension}/export?format={extension}").text

    session.post(f"topic/to-{extension}/import", {"file": exported, "file.name": f"a.{extension}"}).raise_for_status()

    assert session.client.get(f"topic/to-{extension}/export?format={extension}").text == exported.replace("from-", "to-")


def test_schema_messages_report_what_changed(platform, session):
    def register(schema):
        return session.post("schema/register", {"subject": "s ", "schema": json.dumps(schema)}).json()["message"]

    def change(level, version=""):
        return session.post("schema/compatibility?subject=s", {"level": level, "version": version})

    first, second = record("A", x="int"), record("A", x="int", y=("int", 0))
    assert [register(schema).partition(" of s")[0] for schema in (first, second, first)] == [
        "Registered schema 1 as version 1",
        "Registered schema 2 as version 2",
        "This is already version 1",
    ]
    httpx.put(f"{platform.registry}/config/s", json={"normalize": True}, trust_env=False).raise_for_status()
    shown = re.search(r'type="hidden" name="version" value="(\w+)"', session.client.get("schema?subject=s").text)[1]
    assert change("NONE", shown).json()["message"].endswith("from BACKWARD (inherited) to NONE.")
    assert change("FULL", shown).status_code == 409
    assert change("").json()["message"].endswith("from NONE to BACKWARD (inherited).")
    assert httpx.get(f"{platform.registry}/config/s", trust_env=False).json() == {"normalize": True}


def visit(page, name):
    with page.expect_navigation():
        click(page, name, "link")


def test_editor_keeps_its_text_but_the_browser_stores_none(page):
    page.goto("sql")
    editor = page.get_by_label("Statements")
    for number, navigate in enumerate(
        (page.reload, lambda: (visit(page, "Topics"), page.go_back()), lambda: (visit(page, "Topics"), visit(page, "SQL")))
    ):
        editor.fill(SECRET)
        editor.press_sequentially(f" -- {number}")
        navigate()
        expect(editor).to_have_value(f"{SECRET} -- {number}")
    assert "hunter2" not in page.evaluate("JSON.stringify([{...sessionStorage}, {...localStorage}, history.state, location.href])")

    page.goto("sql?q=SELECT 1;")
    expect(editor).to_have_value("SELECT 1;")
    page.go_back()
    expect(editor).to_have_value(f"{SECRET} -- 2")


@pytest.mark.slow
def test_forms_keep_their_drafts_until_they_succeed(page):
    schema = json.dumps(record("B", x="int"))
    page.goto("schema/new")
    fill(page, {"Subject": "drafted", "Schema": schema})
    page.reload()
    expect(page.get_by_label("Schema", exact=True)).to_have_value(schema)
    click(page, "Register")
    done(page, "Registered schema")
    click(page, "Change compatibility")
    fill(page, {"Level": "FULL"})
    click(page, "Change level")
    assert "--level FULL" in done(page, "to FULL")
    page.goto("schema/new", wait_until="networkidle")
    expect(page.get_by_label("Subject")).to_have_value("")

    page.goto("topic/amounts/records")
    fill(page, {"Search for": "n > 5", "Filter": "sql"})
    expect(page.get_by_label("Condition")).to_have_value("n > 5")


@pytest.mark.slow
def test_twenty_live_tabs_follow_a_topic(platform, page):
    write(platform.kafka.bootstrap, "followed", [])
    tabs = [page.context.new_page() for _ in range(20)]
    for live in tabs:
        live.goto("topic/followed/records?live=1")
        expect(live.locator("[data-slot=status]")).to_contain_text("Live")

    write(platform.kafka.bootstrap, "followed", ["two  spaces"])

    for live in tabs:
        expect(live.locator(ROWS)).to_have_count(1)
    assert "two  spaces" in tabs[-1].locator(ROWS).inner_text()
    assert page.goto("topics").ok


@pytest.mark.slow
def test_more_live_charts_than_connections_follow_their_query(platform, page):
    write(platform.kafka.bootstrap, "charted", ['{"n": 1}'])
    query = urlencode({"q": "SELECT 'all' AS name, count(*) AS n FROM charted", "show": "bar"})
    tabs = [page.context.new_page() for _ in range(8)]
    for live in tabs:
        live.goto(f"sql?{query}")
        click(live, "Run")
        expect(live.locator(".bars b")).to_have_text("1")

    write(platform.kafka.bootstrap, "charted", ['{"n": 2}'])

    for live in tabs:
        expect(live.locator(".bars b")).to_have_text("2")
    assert page.goto("topics").ok


@pytest.mark.slow
@pytest.mark.parametrize(("name", "label"), [("by_town", "by_town"), ('"By-City"', "By-City")])
def test_view_is_opened_from_the_data_flow_and_dropped_as_it_is_spelled(platform, page, name, label):
    with connect(platform.sql) as sql:
        sql.execute(f"CREATE MATERIALIZED VIEW {name} AS SELECT count(*) AS n FROM amounts")
    page.goto("flow?topic=amounts")

    with page.expect_navigation():
        page.locator("a.node.step", has_text=label).click()

    expect(page.locator("h1")).to_have_text(label)
    visit(page, f"Drop {label}")
    click(page, "Run")
    fill(page, {"confirm": label})
    click(page, "Execute 1 statement")
    assert "DROP MATERIALIZED VIEW" in done(page, "")
    expect(page.locator(".catalog")).not_to_contain_text(label)


def test_dialog_keeps_its_text_until_it_is_closed(page):
    page.goto("")
    visit(page, "Topics")
    click(page, "Create topic")
    fill(page, {"Name": "unsent", "Cleanup policy": "compact", "Other settings": "sasl.password=hunter2"})

    for navigate in (page.reload, lambda: (page.go_back(), page.go_forward())):
        navigate()
        expect(page.locator("dialog[open] [name=name]")).to_have_value("unsent")
        expect(page.locator("dialog[open] [data-command]")).to_contain_text("cleanup.policy=compact")
    assert "hunter2" not in page.evaluate("JSON.stringify([{...sessionStorage}, history.state])")
    click(page, "Cancel")
    page.reload(wait_until="networkidle")
    expect(page.locator("dialog[open]")).to_have_count(0)


def test_live_stream_leaves_its_connection_and_ends_on_request(platform, session):
    write(platform.kafka.bootstrap, "polled", [])
    first = session.client.get("topic/polled/search?live=1", headers={"x-polls": "1"})
    mailbox = {"mailbox": first.headers["x-mailbox"]}
    wait_until(lambda: "Live" in first.text + session.post("events", mailbox).text)

    write(platform.kafka.bootstrap, "polled", ["just now"])

    wait_until(lambda: "just now" in session.post("events", mailbox).text)
    session.post("events", {**mailbox, "stop": "1"}).raise_for_status()
    wait_until(lambda: session.post("events", mailbox).status_code == 404)
