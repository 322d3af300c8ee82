"""What a page shows is what runs, and the browser keeps no secret."""

from contextlib import ExitStack, contextmanager
from types import SimpleNamespace
from urllib.parse import parse_qs, urlencode, urlsplit

import pytest
from playwright.sync_api import expect

from odradek.client.blocking import Consumer
from odradek.testing import Kafka
from tests.console.core_pages import write
from tests.console.harness import Session, chromium, click, console, done, fill, started, tab
from tests.support.shared_broker import NO_RETENTION

SINK = "CREATE SINK copy FROM amounts INTO 'postgresql://app:hunter2@127.0.0.1/shop';"
STREAM = "CREATE STREAM {} (n INT) WITH (kafka_topic='amounts', value_format='JSON');"
QUERY = "SELECT n FROM amounts WHERE n > 9"


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    with ExitStack() as stack:
        browser, kafka = stack.enter_context(chromium()), stack.enter_context(Kafka(NO_RETENTION))
        write(kafka.bootstrap, "amounts", ['{"n": 10}', '{"n": 100}'])
        sql = stack.enter_context(started(home, "sql", "serve", "-b", kafka.bootstrap, "--port", "0"))
        url = stack.enter_context(console(home, "-b", kafka.bootstrap, "--sql", sql))
        yield SimpleNamespace(browser=browser, kafka=kafka, url=f"{url}/c/local/")


@pytest.fixture
def page(platform):
    with tab(platform.browser, platform.url) as page:
        yield page


@contextmanager
def delayed(page, pattern):
    """Hold the block's one request to `pattern` until the block ends."""
    held = []
    page.route(pattern, lambda route: held.append(route), times=1)
    with page.expect_request(pattern):
        yield
    while not held:
        page.evaluate("0")
    held[0].continue_()


def run(page, text):
    fill(page, {"Statements": text})
    with page.expect_response("**/sql/run"):
        click(page, "Run")
    expect(page.locator("#results [data-running]:visible")).to_have_count(0)


def shared_text(page):
    return parse_qs(urlsplit(page.url).query).get("q", [None])[0]


def leave_and_return(page):
    with page.expect_navigation():
        click(page, "Topics", "link")
    page.go_back()


def execute_buttons(page):
    return page.get_by_role("button", name="Execute").count()


def test_visible_text_runs_after_back_and_reload(page):
    page.goto("sql")
    run(page, QUERY)
    fill(page, {"Statements": f"{QUERY}0"})

    for navigate in (lambda: leave_and_return(page), page.reload):
        navigate()
        expect(page.locator(".editor > pre")).to_have_text(f"{QUERY}0")
        with page.expect_request("**/sql/run") as request:
            click(page, "Run")
        assert dict(request.value.post_data_json)["sql"] == f"{QUERY}0"


def test_edit_ends_the_review_of_a_script(page):
    page.goto("sql")
    editor = page.get_by_label("Statements")
    for edit in (
        lambda: editor.press_sequentially(" "),
        lambda: fill(page, {"Time zone": "Asia/Tokyo"}),
        lambda: page.get_by_label("Start continuous queries").uncheck(),
    ):
        run(page, STREAM.format("mistyped"))
        assert execute_buttons(page) == 1
        edit()
        assert execute_buttons(page) == 0

    run(page, STREAM.format("mistyped"))
    # An extension or the browser can change a field without an event.
    page.get_by_label("Start continuous queries").evaluate("field => field.checked = true")
    click(page, "Execute 1 statement")
    expect(page.locator("#results")).to_contain_text("changed since")

    run(page, STREAM.format("corrected"))
    click(page, "Execute 1 statement")
    assert "corrected" in done(page, "Stream created")
    assert "mistyped" not in page.locator(".catalog").text_content().lower()


def test_review_of_a_selection_ends_with_the_selection(page):
    page.goto("sql")
    fill(page, {"Statements": f"DROP STREAM IF EXISTS selected;\n{SINK}"})
    for key in ("Control+Home", "Shift+End"):
        page.keyboard.press(key)

    page.get_by_role("button", name="Run").click()

    expect(page.locator("#results")).to_contain_text("Type selected")
    assert shared_text(page) is None
    expect(page.get_by_role("button", name="Run selection")).to_be_visible()
    page.get_by_label("Statements").press("Control+End")
    expect(page.get_by_role("button", name="Execute")).to_have_count(0)


def test_review_that_arrives_after_an_edit_cannot_be_executed(page):
    page.goto("sql")
    fill(page, {"Statements": STREAM.format("early")})

    with delayed(page, "**/sql/run"):
        click(page, "Run")
        fill(page, {"Statements": STREAM.format("late")})

    expect(page.locator("[data-slot=footer]")).not_to_be_empty()
    assert execute_buttons(page) == 0


def test_preview_that_arrives_after_an_edit_is_not_shown(platform, page):
    with Consumer(platform.kafka.bootstrap, {"group.id": "billing", "auto.offset.reset": "earliest"}) as consumer:
        consumer.subscribe("amounts")
        consumer.get()
        consumer.commit()
    page.goto("group?id=billing")
    click(page, "Reset offsets")
    fill(page, {"Reset to": "offset", "Offset": "0"})

    with delayed(page, "**/group/reset/preview*"):
        click(page, "Preview")
        fill(page, {"Offset": "2"})

    expect(page.locator("dialog[open] .result")).not_to_be_empty()
    assert page.get_by_role("region", name="Preview").count() == 0
    click(page, "Preview")
    fill(page, {"confirm": "billing"})
    click(page, "Reset 1 partition")
    assert "--to-offset 2" in done(page, "Reset 1 partition")


def test_address_has_only_a_script_without_secrets(page):
    page.goto("sql")
    harmless = "SELECT 'secretary';"
    for text, shared in ((SINK, None), (harmless, harmless), (SINK.replace("CREATE", "CRATE"), None), (f"{harmless} -- {SINK}", harmless)):
        run(page, text)
        assert shared_text(page) == shared


def test_link_with_a_secret_fills_the_editor_and_leaves_the_history(page):
    page.goto(f"sql?{urlencode({'q': SINK, 'dialect': 'standard'})}")

    assert page.get_by_label("Statements").input_value() == SINK
    history = page.context.new_cdp_session(page).send("Page.getNavigationHistory")
    assert not [entry for entry in history["entries"] if "hunter2" in entry["url"]]


def test_message_that_the_browser_stores_has_no_secret(platform):
    session = Session(platform.url)
    script = "DEFINE pw = 'hunter2'; " + STREAM.format("${pw}")

    draft = session.post("sql/execute", {"sql": script}, **{"x-draft": "1"})
    produced = session.post("topic/amounts/produce", {"value": '{"n": 1, "password": "hunter2"}'})

    assert "hunter2" not in draft.raise_for_status().text + produced.raise_for_status().text
