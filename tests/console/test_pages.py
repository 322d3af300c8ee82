"""The console in a browser, on one node with a registry, a Connect worker, a SQL server and a Streams application."""

import json
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import httpx
import pytest
from playwright.sync_api import expect

from odradek.client.blocking import Consumer, ShareConsumer
from odradek.testing import Kafka
from tests.console.core_pages import ROWS, SCENARIOS, write
from tests.console.harness import HOSTILE, Session, check_command, chromium, click, console, done, fill, started, tab
from tests.support.odradek_node import free_port
from tests.support.shared_broker import NO_RETENTION

WORD_COUNT = Path(__file__).parents[2] / "examples/streams/word_count.py"
ORDER = {"type": "record", "name": "Order", "doc": HOSTILE, "fields": [{"name": "id", "type": "long"}]}


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    """A test starts the service that it needs at its port. The context `gone` has no broker."""
    home, ports = tmp_path_factory.mktemp("home"), {name: str(free_port()) for name in ("registry", "connect", "sql", "streams")}
    (home / "odradek").mkdir()
    (home / "odradek/contexts.properties").write_text(f"[gone]\nbootstrap.servers = 127.0.0.1:{free_port()}\n")
    with ExitStack() as stack:
        browser, kafka = stack.enter_context(chromium()), stack.enter_context(Kafka(NO_RETENTION))
        services = [word for name, port in ports.items() for word in (f"--{name}", f"127.0.0.1:{port}")]
        url = stack.enter_context(console(home, "-b", kafka.bootstrap, *services))
        yield SimpleNamespace(browser=browser, kafka=kafka, url=f"{url}/c/local/", home=home, ports=ports)


@pytest.fixture
def page(platform):
    with tab(platform.browser, platform.url) as page:
        yield page


def service(platform, name, *verb):
    return started(platform.home, name, *verb, "-b", platform.kafka.bootstrap, "--port", platform.ports[name])


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda one: one.__name__)
@pytest.mark.slow
def test_core_page(platform, page, scenario):
    # The produce and import forms look up the topic's schemas.
    with service(platform, "registry"):
        scenario(page, platform.kafka.bootstrap)


def test_keyboard_theme_and_narrow_screen(page):
    page.set_viewport_size({"width": 375, "height": 700})
    page.goto("")
    page.get_by_label("Switch between").click()
    for key, title in (("t", "Topics"), ("g", "Groups"), ("a", "Security"), ("p", "Operations"), ("o", "Overview")):
        with page.expect_navigation():
            page.keyboard.type(f"g{key}")
        expect(page.locator("h1")).to_have_text(title)
        assert page.evaluate("document.documentElement.scrollWidth") == 375
    expect(page.locator("html")).to_have_attribute("data-theme", "dark")


def test_other_context_explains_its_missing_services_and_its_outage(page):
    page.goto("topics")
    page.locator(".cluster summary").click()
    page.get_by_role("link", name="gone").click()
    expect(page.locator("main")).to_contain_text("The cluster is not responding")
    expect(page.locator("main code")).to_have_text("odradek doctor --context gone")
    for path in ("schemas", "connect", "connect/mirrors", "sql", "sources"):
        assert page.goto(f"/c/gone/{path}").status == 200
        expect(page.locator("main")).to_contain_text("is configured")
        check_command(page.locator("main code").text_content())


def test_large_record_is_cut_and_can_be_downloaded(platform, page):
    value = json.dumps(["x" * 90] * 110_000).encode()
    write(platform.kafka.bootstrap, "large", [value])

    page.goto("topic/large/record?partition=0&offset=0")

    expect(page.locator("main")).to_contain_text("Only the start is shown")
    assert len(page.content()) < 500_000
    assert page.request.get("topic/large/record?partition=0&offset=0&download=value").body() == value


def test_records_are_searched_by_sql_condition(platform, page):
    write(platform.kafka.bootstrap, "amounts", [json.dumps({"amount": number}) for number in range(10)])
    page.goto("topic/amounts/records")
    for condition, text in (("amount > 6", "3 matches"), ("amount >", "Failed")):
        fill(page, {"Filter": "sql", "Condition": condition})
        click(page, "Search")
        expect(page.locator("[data-slot=status]")).to_contain_text(text)


@pytest.mark.slow
def test_share_group_is_listed_with_its_member(platform, page):
    write(platform.kafka.bootstrap, "jobs", [])
    with ShareConsumer(platform.kafka.bootstrap, {"group.id": "workers"}) as consumer:
        consumer.subscribe("jobs")
        assert platform.kafka.wait_until(lambda: not consumer.poll(timeout_s=0.1) and "workers" in page.request.get("groups").text())
        page.goto("groups?type=Share")
        click(page, "workers", "link")
        expect(page.get_by_role("region", name="Members")).to_contain_text("jobs 0")


@pytest.mark.slow
def test_schemas_are_registered_compared_and_used_for_records(platform, page):
    write(platform.kafka.bootstrap, "orders", [])
    with service(platform, "registry"):
        for subject, kind, text in (
            ("orders-value", "AVRO", json.dumps(ORDER)),
            (
                "orders-value",
                "AVRO",
                json.dumps({**ORDER, "fields": [*ORDER["fields"], {"name": "note", "type": "string", "default": ""}]}),
            ),
            ("notes-value", "PROTOBUF", 'syntax = "proto3"; message Note { int32 id = 1; }'),
        ):
            page.goto("schema/new")
            fill(page, {"Subject": subject, "Format": kind, "Schema": text})
            click(page, "Register")
            done(page, "Registered schema")
        page.goto("schema?subject=orders-value&compare=1")
        expect(page.locator(".diff td.good", has_text='"note"')).to_have_count(1)

        write(platform.kafka.bootstrap, "notes", [])
        for topic, label in (("orders", "Avro"), ("notes", "Protobuf")):
            page.goto(f"topic/{topic}/produce")
            fill(page, {"Value format": "schema", "Value": '{"id": 7}'})
            click(page, "Produce")
            done(page, "Wrote offset 0")
            page.locator(ROWS, has_text='"id": 7').click()
            expect(page.locator(".expansion")).to_contain_text(f"{label} · schema")

        with Consumer(platform.kafka.bootstrap, {"group.id": "billing", "auto.offset.reset": "earliest"}) as consumer:
            consumer.subscribe("orders")
            assert consumer.get().value[0] == 0
            consumer.commit()
        page.goto("schema/new?subject=orders-value")
        fill(page, {"Schema": json.dumps({**ORDER, "fields": [{"name": "id", "type": "string"}]})})
        click(page, "Check compatibility")
        expect(page.locator("main .result")).to_contain_text("would reject")
        expect(page.get_by_role("region", name="Affected groups")).to_contain_text("billing")


@pytest.mark.slow
def test_connector_is_tried_created_and_its_dlq_retried_without_showing_secrets(platform, page, tmp_path):
    write(platform.kafka.bootstrap, "to-file", ['{"a": 1}', f"not JSON {HOSTILE}"])
    settings = "value.converter.schemas.enable=false\nerrors.tolerance=all\nerrors.deadletterqueue.topic.name=failed\n"
    settings += "errors.deadletterqueue.topic.replication.factor=1\nerrors.deadletterqueue.context.headers.enable=true\n"
    settings += "key.converter=StringConverter\nvalue.converter=JsonConverter\ndb.password=hunter2"
    with service(platform, "connect", "run") as worker:
        page.goto("connect/edit")
        with page.expect_navigation():
            click(page, "FileStreamSinkConnector", "link")
        page.locator("details.card").evaluate_all("all => all.forEach(one => one.open = true)")
        fill(page, {"Name": "out", "topics": "to-file", "file": str(tmp_path / "out"), "Other settings": settings})
        click(page, "Dry run")
        expect(page.get_by_role("region", name="Preview")).to_contain_text('{"a":1}')
        assert not (tmp_path / "out").exists()
        click(page, "Create")
        done(page, "Created the connector")
        expect(page.get_by_role("region", name="Tasks")).to_contain_text("Task 0")
        assert platform.kafka.wait_until(lambda: "onerror" in page.request.get("connector?name=out&tab=dlq").text())
        for path in ("connector?name=out", "connector?name=out&tab=logs", "connect/edit?name=out", "topic/connect-configs/export"):
            response = page.request.get(path)
            assert response.ok
            assert "hunter2" not in response.text()

        click(page, "Edit", "link")
        fill(page, {"value.converter": "StringConverter"})
        click(page, "Save")
        done(page, "Saved the connector")
        assert httpx.get(f"{worker}/connectors/out/config", trust_env=False).json()["db.password"] == "hunter2"
        click(page, "Dead letter queue", "link")
        assert "1 open dead letter" in page.inner_text("main")
        click(page, "Retry all")
        click(page, "Retry")
        done(page, "Delivered 1 of 1")
        click(page, "Pause")
        done(page, "Paused out")


@pytest.mark.slow
def test_sql_editor_confirms_changes_and_shows_live_rows(platform, page):
    write(platform.kafka.bootstrap, "notes-json", [json.dumps({"text": HOSTILE})])
    with service(platform, "sql", "serve"):
        page.goto("sql")
        fill(page, {"Statements": "CREATE STREAM notes (text STRING) WITH (kafka_topic='notes-json', value_format='JSON');"})
        click(page, "Run")
        click(page, "Execute 1 statement")
        done(page, "Stream created")
        click(page, "Query notes")
        expect(page.get_by_role("region", name="Rows")).to_contain_text(HOSTILE)
        write(platform.kafka.bootstrap, "notes-json", ['{"text": "just now"}'])
        expect(page.get_by_role("region", name="Rows")).to_contain_text("just now")
        click(page, "Stop")

        for sql, text in (
            ("SELECT COUNT(*) AS n FROM notes;", "1 row"),
            ("SHOW STREAMS;", "notes-json"),
            ("SELECT nope FROM notes EMIT CHANGES;", "Failed"),
            ("DROP STREAM notes;", "Type notes"),
        ):
            fill(page, {"Statements": sql})
            click(page, "Run")
            expect(page.locator("#results")).to_contain_text(text)


@pytest.mark.slow
def test_streams_topology_is_drawn(platform, page):
    for topic in ("lines", "counts"):
        write(platform.kafka.bootstrap, topic, [])
    options = ("-b", platform.kafka.bootstrap, "--listen", platform.ports["streams"], "--set", f"state.dir={platform.home / 'state'}")
    with started(platform.home, "streams", "run", str(WORD_COUNT), *options, ready=""):
        page.goto("streams")
        expect(page.get_by_role("region", name="Instances")).to_contain_text("Running")
        expect(page.get_by_role("region", name="Sub-topology 1")).to_contain_text("store word-counts")


@pytest.mark.parametrize(
    "headers",
    [
        {"x-csrf-token": ""},
        {"origin": "http://other.example"},
        {"origin": "null"},
        {"sec-fetch-site": "same-site"},
        {"host": "other.example"},
    ],
)
def test_change_from_another_site_is_rejected(platform, headers):
    session = Session(platform.url)

    assert session.post("topics/create", {"name": "forged"}, **headers).status_code == 403
    assert session.client.get("topic/forged/records").status_code == 404


def test_token_of_another_session_is_rejected_and_pages_have_a_strict_policy(platform):
    session = Session(platform.url)

    response = session.post("topics/create", {"name": "forged"}, **{"x-csrf-token": Session(platform.url).token})

    assert response.status_code == 403
    assert response.headers["content-security-policy"].startswith("default-src 'none'; script-src 'self';")
