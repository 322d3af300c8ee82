"""The console in a browser on a whole pipeline: the data flow, the overview, accessibility, a path prefix and connector secrets."""

import re

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from tests.console.core_pages import ROWS, write
from tests.console.harness import HOSTILE, Session, chromium, click, console, done, fill, tab
from tests.console.pipeline import SINK, TOLERANT, running_pipeline, until

QUERY = re.compile(r"^CTAS_TOTALS_\d+$")
NODES = ["shop", "orders", "billing", "invoices", "orders-dlq", QUERY, "totals", "default_ksql_processing_log", "export", "export-dlq"]
OTHER_PAGES = (
    "topics", "topic/orders/records", "topic/orders/produce", "topic/orders/partitions", "topic/orders/configuration", "groups",
    "group?id=billing", "schemas", "connect", "connector?name=export", "connector?name=export&tab=dlq", "connect/edit?name=export",
    "streams", "sql", "sources", "security", "operations", "trace", "flow?topic=missing",
)  # fmt: skip


@pytest.fixture(scope="module")
def pipeline(tmp_path_factory):
    with chromium() as browser, running_pipeline(tmp_path_factory.mktemp("home")) as pipeline:
        pipeline.browser = browser
        yield pipeline


@pytest.fixture
def page(pipeline):
    with tab(pipeline.browser, pipeline.url) as page:
        yield page


@pytest.fixture
def create_sink(pipeline, tmp_path):
    urls = []

    def create(name, config):
        urls.append(f"{pipeline.urls['connect']}/connectors/{name}")
        pipeline.http.put(f"{urls[-1]}/config", json=SINK | {"file": str(tmp_path / "out")} | config).raise_for_status()

    yield create
    for url in urls:
        pipeline.http.delete(url)


def accessibility_violations(page):
    """What axe-core finds on the page. Only contrast depends on the theme, so the dark theme is checked for that alone."""
    # A hidden page does not refresh, which would replace elements during the check.
    page.evaluate("() => { Object.defineProperty(document, 'hidden', {value: true}) }")
    found = []
    for theme, rules in (("dark", {"runOnly": ["color-contrast", "link-in-text-block"]}), ("light", {})):
        page.emulate_media(color_scheme=theme)
        violations = Axe().run(page, options={"resultTypes": ["violations"], **rules}).response["violations"]
        found += [(theme, one["id"], node["html"]) for one in violations for node in one["nodes"]]
    return found


def test_each_malformed_record_is_one_link_away(page):
    for step, reason, topic, text in (
        ("billing", "deserialization-error", "orders-dlq", "not JSON"),
        ("CTAS_TOTALS", "deserialization-error", "default_ksql_processing_log", "processing.CTAS_TOTALS"),
        ("export", "value-converter-error", "export-dlq", "no total"),
    ):
        page.goto("flow?topic=invoices")
        finding = page.get_by_role("region", name="Dropped records").locator(".finding", has_text=step)
        expect(finding.locator(".badge, code")).to_have_text(["1", reason])
        finding.get_by_role("link", name=topic).click()
        expect(page.locator(ROWS)).to_contain_text([text])


def test_warning_of_an_application_is_shown_without_its_source_path(page, pipeline):
    page.goto("flow")
    expect(page.locator(".notice", has_text="billing may give wrong results")).to_contain_text("return a list")
    assert "billing.py" not in pipeline.http.get(f"{pipeline.urls['streams']}/status").text


def test_keyboard_follows_a_topic_through_the_graph_and_every_node_has_a_page(page):
    page.goto("topics")
    with page.expect_navigation():
        page.keyboard.type("gf")
    with page.expect_navigation():
        page.keyboard.type("/orders\n")
    expect(page.locator(".node strong")).to_have_text(NODES)
    page.locator(".notice").get_by_role("link", name="Open CTAS_TOTALS").focus()
    for name in NODES:
        page.keyboard.press("Tab")
        expect(page.locator(".node:focus-visible strong")).to_have_text(name)
        assert page.request.get(page.locator(":focus").get_attribute("href")).status == 200
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_contain_text("export-dlq")


def test_overview_reports_drops_and_a_failed_task_and_names_the_query(pipeline, page, create_sink):
    write(pipeline.bootstrap, "poison", ["not JSON"])
    create_sink("strict", {"topics": "poison"})
    until(lambda: "strict has failed" in page.request.get("./").text())

    page.goto("")

    expect(page.get_by_role("region", name="Data flow problems")).to_contain_text("Streams application billing dropped 1 record")
    assert "healthy" not in page.inner_text("main")
    for path in ("", "flow"):
        page.goto(path)
        assert accessibility_violations(page) == []
    page.set_viewport_size({"width": 375, "height": 700})
    assert page.evaluate("document.documentElement.scrollWidth") == 375
    for path in ("", "groups", "streams", "topic/invoices/consumers"):
        page.goto(path)
        expect(page.locator("main")).to_contain_text("SQL query CTAS_TOTALS")
        assert "_confluent-ksql" not in page.inner_text("main")


@pytest.mark.slow
def test_pages_and_their_tables_fit_1280_pixels(page):
    page.set_viewport_size({"width": 1_280, "height": 800})
    script = "[...document.querySelectorAll('html, .scroll')].filter(area => area.scrollWidth > area.clientWidth).length"

    assert [path for path in ("", "flow", *OTHER_PAGES) if page.goto(path) and page.evaluate(script)] == []
    page.goto("sql")
    assert page.get_by_role("button", name="Run").bounding_box()["y"] == page.get_by_label("Time zone").bounding_box()["y"]


@pytest.mark.parametrize("path", OTHER_PAGES)
@pytest.mark.slow
def test_page_has_no_accessibility_violation(page, path):
    assert page.goto(path).ok
    assert accessibility_violations(page) == []


@pytest.mark.slow
def test_console_under_a_base_path_and_without_services_marks_what_is_unknown(pipeline):
    with console(pipeline.home, "-b", pipeline.bootstrap, "--base-path", "/kafka/") as url, tab(pipeline.browser, url) as page:
        requested = []
        page.on("request", lambda request: requested.append(request.url))
        page.goto(url)
        expect(page.locator("main")).to_contain_text("cannot fully check 2 steps")
        click(page, "Data flow", "link")
        expect(page.locator(".step", has_text="billing")).to_contain_text(re.compile("Streams application.*unknown dropped", re.DOTALL))
        expect(page.get_by_role("region", name="Unknown")).to_contain_text("--streams URL")
        page.locator(".node[title=orders]").click()
        page.locator(ROWS, has_text="not JSON").click()
        click(page, "Produce", "link")
        fill(page, {"Value": '{"country": "DE", "amount": 1}'})
        click(page, "Produce")
        done(page, "Wrote offset")

    assert url.endswith("/kafka")
    assert [one for one in requested if not one.startswith(url)] == []


def test_sql_and_dry_runs_do_not_read_a_config_topic_of_any_name(pipeline):
    write(pipeline.bootstrap, "cfg.main", ['{"properties":{"connector.class":"A","password":"hunter2"}}'], key="connector-a")
    declaration = "CREATE STREAM {} (text STRING) WITH (kafka_topic='cfg.main', value_format='KAFKA');"
    pipeline.http.post(f"{pipeline.urls['sql']}/ksql", json={"ksql": declaration.format("declared")}).raise_for_status()
    session = Session(pipeline.url)
    sink = {
        f"set.{name}": value for name, value in (SINK | {"topics": "", "topics.regex": "cfg.*", "file": str(pipeline.home / "dry")}).items()
    }

    for path, fields in (
        ("sql/run", {"sql": "PRINT 'connect-configs' FROM BEGINNING LIMIT 1;"}),
        ("sql/run", {"sql": "WITH c AS (SELECT * FROM Cfg.Main) SELECT * FROM c;"}),
        ("sql/run", {"sql": "SELECT (SELECT UCASE(text) FROM declared LIMIT 1);"}),
        ("sql/execute", {"sql": "CREATE STREAM copied AS SELECT * FROM declared;"}),
        ("sql/execute", {"sql": declaration.format("again")}),
        ("connect/try", {"name": "dry", "plugin": "FileStreamSink", **sink}),
    ):
        assert "is a Connect config topic" in session.post(path, fields).text, fields
    assert "not JSON" in session.post("sql/run", {"sql": "PRINT 'orders' FROM BEGINNING LIMIT 2;"}).text
    write(pipeline.bootstrap, "unused", [])
    assert "Stream created" in session.post("sql/execute", {"sql": declaration.format("unused").replace("cfg.main", "unused")}).text


def test_sql_editor_uses_the_chosen_dialect_and_zone(pipeline):
    session, chosen = Session(pipeline.url), {"dialect": "standard", "zone": "Asia/Tokyo"}

    assert "1970-01-01T09:00:08+09:00" in session.post("sql/run", {"sql": "SELECT to_timestamp(2 ^ 3);", **chosen}).text
    review = session.post("sql/run", {"sql": "CREATE VIEW one AS SELECT 1 AS n;", **chosen}).text.replace("\\", "")
    assert 'name="dialect" value="standard"' in review
    assert "ksql.timezone" in review
    assert "ksql.dialect" not in review


@pytest.mark.timeout(300)
def test_chart_follows_updates_and_deletions_of_a_view(pipeline, page):
    def set_level(name, level):
        write(pipeline.bootstrap, "levels", [level], key=name)

    set_level(HOSTILE, '{"n": -5}')
    set_level("b", '{"n": null}')
    script = "CREATE TABLE levels (name STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='levels', VALUE_FORMAT='JSON');"
    script += "CREATE MATERIALIZED VIEW doubled WITH (ENCODING = 'STANDARD') AS SELECT name, 2 * n AS n FROM levels;"
    script += "REFRESH MATERIALIZED VIEW doubled;"
    pipeline.http.post(f"{pipeline.urls['sql']}/ksql", json={"ksql": script}, timeout=120).raise_for_status()
    try:
        page.goto("sql?q=SELECT * FROM doubled ORDER BY n NULLS LAST;&show=bar")
        # A refresh that times out would reload the page, and a hidden page does not refresh.
        page.evaluate("() => { Object.defineProperty(document, 'hidden', {value: true}) }")
        listed = page.locator(".catalog details", has=page.locator("summary", has_text="doubled"))
        expect(listed.locator("dt")).to_have_text(["name", "n"])
        expect(listed).to_contain_text("Reads: levels")
        expect(page.locator("#sql-dialect :checked")).to_have_text("Standard (PostgreSQL), the server's default")
        click(page, "Run")
        expect(page.locator(".bars span, .bars b")).to_have_text([HOSTILE, "-10", "b", "NULL"])

        set_level(HOSTILE, None)
        set_level("b", '{"n": 600}')
        expect(page.locator(".bars span, .bars b")).to_have_text(["b", "1,200"], timeout=120_000)

        fill(page, {"Statements": "SELECT * FROM doubled EMIT CHANGES;"})
        click(page, "Line", "radio")
        expect(page.locator(".lines circle title")).to_have_text(["b n: 1,200"])
        fill(page, {"X axis": "n"})
        expect(page.locator(".plot h2")).to_have_text("n by n")
        click(page, "Stop")
    finally:
        pipeline.http.post(f"{pipeline.urls['sql']}/ksql", json={"ksql": "DROP TABLE levels CASCADE;"}, timeout=120).raise_for_status()


def test_chart_of_a_push_query_has_its_newest_rows(pipeline):
    write(pipeline.bootstrap, "ticks", [f'{{"n": {number}}}' for number in range(60)])
    session = Session(pipeline.url)
    session.post("sql/execute", {"sql": "CREATE STREAM ticks (n INT) WITH (KAFKA_TOPIC='ticks', VALUE_FORMAT='JSON');"}).raise_for_status()

    events = session.post("sql/run", {"sql": "SELECT n FROM ticks EMIT CHANGES LIMIT 60;", "show": "bar", "earliest": "1"}).text

    assert "Only the newest 50 of 60 bars" in events
    assert "<span>59</span>" in events


def test_dlq_page_and_sql_connector_statements_hide_secrets(pipeline, create_sink):
    session = Session(pipeline.url)
    failing = {"topics": "connect-configs", "value.converter.schemas.enable": "true", "errors.deadletterqueue.topic.name": "configs-dlq"}
    create_sink("backup", TOLERANT | failing)
    statement = {"sql": "CREATE SINK CONNECTOR c WITH ('connector.class'='hunter2', 'db.password'='hunter2');"}

    dlq = until(lambda: "db.password" in (text := session.client.get("connector?name=backup&tab=dlq").text) and text)
    rejection = session.post("sql/execute", statement).text
    command = session.post("sql/execute", statement, **{"x-draft": "1"}).json()["command"]

    assert ["[hidden]" in dlq, "[hidden]" in rejection] == [True, True]
    assert "hunter2" not in dlq + rejection + command


def test_dlq_page_shows_the_command_for_a_retry(pipeline):
    session = Session(pipeline.url)
    until(lambda: 'name="topic" value="export-dlq"' in session.client.get("connector?name=export&tab=dlq").text)

    draft = session.post("connector/dlq?name=export&verb=retry", {"topic": "export-dlq", "record": "0:0"}, **{"x-draft": "1"})

    assert draft.json()["command"].startswith("odradek dlq retry export-dlq 0:0 --owner export --connect http")
