"""Secrets and record copies, over plain HTTP and without a browser."""

import asyncio
import html
import json
import re
from contextlib import closing
from html import unescape
from unittest.mock import AsyncMock, Mock

import httpx
import pytest

from odradek.cli.main import main
from odradek.client import AcknowledgeType, ConsumerRecord, Header, TopicPartition
from odradek.client.blocking import Admin, Consumer, Producer, ShareConsumer
from odradek.client.processing.core.dead_letter import Stage, dead_letter_headers
from odradek.config.redaction import redacted_config, redacted_text, secrets_of
from odradek.console.dead_letters.backlog import LETTERS_MAX
from odradek.console.errors import Failure
from odradek.console.http.fields import Fields
from odradek.console.pages import connect, groups
from odradek.console.pages.schemas import _indented
from odradek.testing import Kafka
from tests.connect.worker_server import WorkerServer
from tests.console.core_pages import write
from tests.console.harness import HOSTILE, Session, agreement, console
from tests.support.polling import wait_until
from tests.support.shared_broker import NO_RETENTION


@pytest.fixture(scope="module")
def kafka():
    with Kafka(NO_RETENTION) as kafka:
        yield kafka


@pytest.fixture(scope="module")
def session(kafka, tmp_path_factory):
    with console(tmp_path_factory.mktemp("home"), "-b", kafka.bootstrap) as url:
        session = Session(f"{url}/c/local/")
        yield session
        session.client.close()


def test_record_that_only_resembles_a_task_configuration_is_exported_unchanged(kafka, session):
    value = {"properties": {"name": "wash up", "private": True}}
    write(kafka.bootstrap, "chores", [json.dumps(value)], key="task-7")

    assert session.client.get("topic/chores/export").json()["value"] == value


@pytest.mark.parametrize("path", ["/nope", "/topics/orders", "/c/local/nope"])
def test_unknown_address_gets_a_page_with_the_navigation(session, path):
    response = session.client.get(session.client.base_url.copy_with(path=path))

    assert response.status_code == 404
    assert "Page not found" in response.text
    assert 'href="/c/local/topics"' in response.text


def test_search_shows_its_matches_and_the_record_that_it_cannot_evaluate(kafka, session):
    write(kafka.bootstrap, "mixed", ['{"amount":"many"}', '{"amount":4711}'], key="k")

    rows, _, failure = session.client.get("topic/mixed/search", params={"mode": "sql", "q": "amount > 1"}).text.partition("event: failure")

    assert "4711" in rows
    assert "cannot be evaluated for 1 record, first for offset 0" in failure


def test_redacted_configuration_is_not_written_back(kafka, session):
    write(kafka.bootstrap, "configs", ['{"properties":{"connector.class":"A","password":"hunter2"}}'], key="connector-a")
    exported = session.client.get("topic/configs/export")
    resent = {"key": "connector-a", "value": json.dumps(exported.json()["value"])}

    assert "hunter2" not in exported.text
    assert "nothing was written" in session.post("topic/configs/import", {"format": "records", "file": exported.text}).text
    assert "nothing was written" in session.post("topic/configs/produce", resent).text


def test_topic_that_a_worker_reports_is_shown_and_protected(kafka, tmp_path):
    changes = {"delete": {}, "truncate": {}, "grow": {"partitions": "99"}, "configure": {"setting": "cleanup.policy", "value": "delete"}}
    with (
        WorkerServer(kafka.bootstrap, config={"offset.storage.topic": "positions"}) as worker,
        console(tmp_path, "-b", kafka.bootstrap, "--connect", worker.url) as url,
    ):
        session = Session(f"{url}/c/local/")
        with closing(session.client):
            assert "holds the state of Kafka Connect" in session.client.get("topic/positions/consumers").text
            for action, fields in changes.items():
                response = session.post(f"topic/positions/{action}", fields | {"confirm": "positions"})
                assert (response.status_code, "--force" in response.text) == (409, True), response.text


def test_unknown_query_parameters_are_ignored(kafka, session):
    write(kafka.bootstrap, "plain", [])

    assert session.client.get("topic/plain/records?cluster=a&self=b").status_code == 200


def test_dry_run_returns_the_reference_instead_of_a_secret(kafka, tmp_path):
    (tmp_path / "secrets").write_text("password=hunter2\n")
    reference = f"${{file:{tmp_path / 'secrets'}:password}}"
    write(kafka.bootstrap, "tried", ['{"a": 1}'] * 10)
    config = {
        "name": "tried", "topics": "tried", "file": str(tmp_path / "out"), "key.converter": "StringConverter",
        "value.converter": "JsonConverter", "value.converter.schemas.enable": "false", "transforms": "t",
        "transforms.t.type": "org.apache.kafka.connect.transforms.InsertField$Value",
        "transforms.t.static.field": "b", "transforms.t.static.value": reference,
    }  # fmt: skip
    with WorkerServer(kafka.bootstrap, {"config.providers": "file", "config.providers.file.param.allowed.paths": str(tmp_path)}) as worker:
        status, rows = worker("POST /connector-plugins/FileStreamSinkConnector/config/try", config)

    assert status == 200, rows
    assert rows[0]["value"] == {"a": 1, "b": reference}


@pytest.mark.parametrize("name", ["http.headers.additional", "s3.sse.customer.key", "query.masked"])
def test_secrets_of_the_built_in_connectors_are_hidden_by_name(name):
    assert redacted_config({name: "X-Key:hunter2"}) == {name: "[hidden]"}


@pytest.mark.parametrize(
    "text",
    [
        "jdbc:oracle:thin:scott/hunter2@db:1521/shop",
        'jdbc:oracle:thin:scott/"a hunter2"@db',
        "postgresql://scott:hunter2@db/shop",
        "host=db password = 'a hunter2'",
        "jdbc:sqlserver://db;password={a;hunter2};user=scott",
        "Endpoint=sb://db/;SharedAccessKey=hunter2",
        '{"host": "db", "client_secret": "a hunter2"}',
    ],
)
def test_password_in_a_connection_string_is_hidden_there_and_in_messages(text):
    shown = redacted_config({"url": text})["url"]

    assert "hunter2" not in shown
    assert "db" in shown
    assert redacted_text(re.search("(a.)?hunter2", text)[0], secrets_of({"url": text})) == "[hidden]"


def test_connection_strings_are_hidden_in_status_records_and_dlq_headers(kafka, session):
    trace = "cannot reach postgresql://scott:hunter2@db/shop"
    with Producer(kafka.bootstrap) as producer:
        headers = [Header("__connect.errors.exception.message", trace.encode())]
        producer.send("statuses", json.dumps({"worker_id": "w", "trace": trace}).encode(), key=b"status-task-a-0", headers=headers)

    assert session.client.get("topic/statuses/export").text.count("scott:[hidden]@db") == 2


@pytest.mark.parametrize("kept", ["", "/tools/kafka"], ids=["stripped", "kept"])
def test_urls_and_cookies_stay_under_the_prefix_of_a_proxy(session, kept):
    root = str(session.client.base_url.join("/")).rstrip("/") + kept
    start, bare, page = (
        httpx.get(root + path, headers={"x-forwarded-prefix": "/tools/kafka/"}, trust_env=False)
        for path in ("/", "/c/local", "/c/local/topics")
    )

    assert start.headers["location"] == bare.headers["location"] == "/tools/kafka/c/local/"
    assert "Path=/tools/kafka;" in page.headers["set-cookie"]
    assert {one[:13] for one in re.findall(r'(?:href|src|action)="([^"#]+)', page.text)} == {"/tools/kafka/"}


@pytest.mark.parametrize("prefix", ["//other.example", "/a/../b", '/a"b', "kafka", "/static", "/a;b", "/" + "a" * 200])
def test_invalid_prefix_is_rejected(session, prefix):
    assert session.client.get("topics", headers={"x-forwarded-prefix": prefix}).status_code == 400


def test_form_works_behind_a_proxy_that_replaces_the_host_header(session):
    def status(site):
        return session.post("topics/create", {"name": site}, **{"origin": "https://console.example", "sec-fetch-site": site}).status_code

    assert [status(site) for site in ("same-origin", "same-site", "cross-site")] == [200, 403, 403]


def test_reset_rejects_the_preview_of_other_fields(kafka, session):
    write(kafka.bootstrap, "stale", ["a", "b"])
    partition = TopicPartition("stale", 0)
    with Consumer(kafka.bootstrap, {"group.id": "stale"}) as consumer:
        consumer.assign([partition])
        consumer.commit({partition: 1})
    preview = session.post("group/reset/preview?id=stale", {"target": "latest"}).text
    fields = {name: unescape(value) for name, value in re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', preview)}
    fields["confirm"] = "stale"

    assert "Preview the reset again" in session.post("group/reset?id=stale", {**fields, "target": "earliest"}).text
    assert "--to-latest" in session.post("group/reset?id=stale", {**fields, "target": "latest"}).json()["command"]


@pytest.mark.parametrize("number", ["12345678901234567.5", "1e400", "1e-400", "0.12345678901234567890"])
def test_schema_editor_keeps_numbers(number):
    assert number in _indented("JSON", f'{{"maximum":{number}}}')
    assert _indented("JSON", '{"maximum":1.5}') == '{\n  "maximum": 1.5\n}'


@pytest.mark.parametrize("handler", [connect.dry_run, lambda page: connect.save(page).run()], ids=["dry run", "save"])
def test_worker_errors_hide_a_password_setting_with_an_ordinary_name(handler):
    async def call(method, *path, **_):
        if method == "GET":
            return [{"name": "pin", "type": "PASSWORD"}]
        if path[-1] == "validate":
            return {"configs": [{"value": {"name": "pin", "errors": ["hunter2 is wrong"]}}]}
        raise Failure("Connect rejected the request", "hunter2 is wrong")

    page = Mock(form=Fields({"name": "a", "plugin": "A", "set.pin": "hunter2"}.items()))
    page.access.service.return_value.call = call
    page.render = lambda _, errors, hide, **__: hide(errors[0])
    try:
        shown = asyncio.run(handler(page))
    except Failure as failure:
        shown = failure.detail

    assert "[hidden] is wrong" in shown


@pytest.mark.parametrize(("target", "include_unstarted"), [("earliest", True), ("shift", False)])
def test_share_group_reset_selects_the_partitions_of_the_command_line(monkeypatch, target, include_unstarted):
    partition = TopicPartition("jobs", 0)
    starts = AsyncMock(return_value={"a": {partition: Mock(offset=-1)}})
    monkeypatch.setattr(groups.any_type, "share_starts", starts)
    monkeypatch.setattr(groups, "_described", AsyncMock(return_value=Mock(type=groups.SHARE, group_id="a")))
    page = Mock(form=Fields({"target": target, "shift": "1"}.items()), command=lambda *_: "", render=lambda _, rows, **__: rows)
    page.admin.describe_topics = AsyncMock(return_value=Mock())
    page.admin.plan_offsets = AsyncMock(return_value=Mock(offsets={partition: 0}))

    assert asyncio.run(groups.preview_reset(page)) == [(partition, None, 0)]
    assert starts.call_args.kwargs == {"include_unstarted": include_unstarted, "require_all": True}


def test_fields_of_values_are_columns_and_nothing_is_omitted_silently(kafka, session):
    wide = {f"f{number}": number for number in range(20)}
    values = ['{"n": 0.12345678901234567890, "note": null}', json.dumps({HOSTILE: HOSTILE}), "plain text", json.dumps(wide)]
    write(kafka.bootstrap, "shapes", values)

    text = session.client.get("topic/shapes/search?columns=1&start=oldest").text
    events = {name: json.loads(data) for name, data in re.findall(r"event: (.*)\ndata: (.*)", text)}

    assert [html.unescape(name) for name in re.findall(r'"c-field">(.*?)<', events["head"])[:3]] == ["n", "note", HOSTILE]
    for shown in ("0.12345678901234567890", ">null<", "plain text", "3 more fields"):
        assert shown in events["rows"]
    assert "<img" not in text


def test_change_event_is_shown_as_its_operation_and_columns(kafka, session):
    def event(operation, before, after):
        return {"before": before, "after": after, "source": {"table": "orders"}, "op": operation}

    old, new = {"id": 1, "item": "tea"}, {"id": 1, "item": "milk"}
    values = [event("c", None, old), {"schema": {}, "payload": event("u", old, new)}, event("d", {"id": 1}, None), event("t", None, None)]
    write(kafka.bootstrap, "changes", list(map(json.dumps, values)))

    text = session.client.get("topic/changes/search?columns=1&start=oldest").text
    events = {name: json.loads(data) for name, data in re.findall(r"event: (.*)\ndata: (.*)", text)}

    assert re.findall(r'"c-field">(.*?)<', events["head"]) == ["(operation)", "id", "item"]
    rows = [re.sub(r"<[^>]*>", " ", row).partition(" k")[2].split()[1:] for row in events["rows"].split("</tr>")[:-1]]
    assert rows == [["insert", "1", "tea"], ["update", "1", "milk"], ["delete", "1"], ["truncate"]]


def read_by(kafka, group_id, topic):
    write(kafka.bootstrap, topic, [])
    with Admin(kafka.bootstrap) as admin:
        wait_until(lambda: not any(admin.commit_offsets(group_id, {TopicPartition(topic, 0): 0}).values()))


def test_topics_of_the_platform_are_hidden_until_requested(kafka, session):
    names = ["connect-offsets", "default_ksql_processing_log", "my-app-totals-changelog", "price-changelog"]
    for name in names:
        read_by(kafka, "my-app", name)

    def listed(path):
        page = session.client.get(path).text
        return [name for name in names if name in page]

    wait_until(lambda: listed("topics?internal=1") == names and listed("topics") == ["price-changelog"])


def write_dead_letters(kafka, source, group_ids):
    write(kafka.bootstrap, f"{source}.dead", [])
    with Producer(kafka.bootstrap) as producer:
        for offset, group_id in enumerate(group_ids):
            record = ConsumerRecord(source, 0, offset, 0, b"key", b"value %d" % offset, (Header("trace", b"7"),))
            error = ValueError(HOSTILE)
            headers = dead_letter_headers(record, error, stage=Stage.HANDLER, attempts=1, group_id=group_id, text_bytes_max=100)
            producer.send(f"{source}.dead", record.value, key=record.key, headers=headers)


def waiting(session, source, group_id):
    page = session.client.get(f"topic/{source}.dead/dead-letters", params={"group": group_id}).raise_for_status().text
    assert "<img" not in page
    return re.findall(r'aria-label="Retry (\d+:\d+)"', page)


def exported(session, topic):
    return [json.loads(line) for line in session.client.get(f"topic/{topic}/export").text.splitlines()]


def test_dead_letter_is_retried_once_and_the_others_keep_waiting(kafka, session):
    read_by(kafka, "mailer", "mails")
    write_dead_letters(kafka, "mails", ["mailer", "printer", "mailer", "mailer"])

    retry, fields = "topic/mails.dead/dead-letters/retry?group=mailer", {"records": "0:2"}
    effect = session.post(retry, fields)
    assert "retries 1 dead letter of mailer" in effect.text
    assert "mails-0@2: ValueError" in effect.text

    statuses = [session.post(retry, fields | agreement(effect.text)).status_code for _ in range(2)]

    assert statuses == [200, 409]
    (record,) = exported(session, "mails")
    assert (record["key"], record["value"], record["headers"]) == ("key", "value 2", {"trace": "7"})
    assert waiting(session, "mails", "mailer") == ["0:0", "0:3"]
    assert waiting(session, "mails", "printer") == ["0:1"]
    wait_until(lambda: "mailer has 2 dead letters" in session.client.get("").text)


def test_retry_reaches_other_groups_only_with_consent(kafka, session):
    write(kafka.bootstrap, "fees", [])
    write_dead_letters(kafka, "fees", ["charger"] * 2)
    retry = "topic/fees.dead/dead-letters/retry?group=charger"

    assert "does not read fees" in session.post(retry, {"records": "0:0"}).text
    read_by(kafka, "charger", "fees")
    agreed_alone = agreement(session.post(retry, {"records": "0:0"}).text)
    read_by(kafka, "reports", "fees")
    outdated = session.post(retry, {"records": "0:0"} | agreed_alone)
    assert (outdated.status_code, "a second time: reports" in outdated.text) == (409, True)
    session.agree(retry, {"records": "0:0"}).raise_for_status()
    read_by(kafka, "charger", "fees.dead.retry")
    session.agree(retry, {"records": "0:1"}).raise_for_status()

    assert [record["value"] for record in exported(session, "fees")] == ["value 0"]
    assert [record["value"] for record in exported(session, "fees.dead.retry")] == ["value 1"]


def test_job_of_a_share_group_is_returned_to_its_queue(kafka, session):
    write(kafka.bootstrap, "parcels", ["heavy"])
    with ShareConsumer(kafka.bootstrap, group_id="packers") as consumer:
        consumer.subscribe("parcels")
        consumer.acknowledge(*consumer.poll(timeout_s=60), AcknowledgeType.REJECT)
        wait_until(lambda: "packers has 1 dead letter" in session.client.get("").text)
        path = "topic/__dlq.packers.parcels/dead-letters"
        assert "No other group receives them again" in session.post(f"{path}/retry?group=packers", {"records": "0:0"}).text

        session.agree(f"{path}/retry?group=packers", {"records": "0:0"}).raise_for_status()

        assert [(job.offset, job.delivery_count) for job in consumer.poll(timeout_s=60)] == [(0, 1)]


def test_discarding_a_full_list_reveals_the_next_dead_letters(kafka, session):
    write_dead_letters(kafka, "scans", ["scanner"] * (LETTERS_MAX + 1))
    oldest, *others = waiting(session, "scans", "scanner")

    session.agree("topic/scans.dead/dead-letters/discard?group=scanner", {"records": ",".join(others)})

    assert waiting(session, "scans", "scanner") == [oldest, f"0:{LETTERS_MAX}"]


def test_page_counts_all_open_dead_letters_by_error_and_agrees_with_the_command(kafka, session, capsys):
    write_dead_letters(kafka, "faxes", ["faxer"] * 1_200)

    def page():
        return session.client.get("topic/faxes.dead/dead-letters", params={"group": "faxer"}).text

    text = wait_until(page, accept=lambda text: "<h2>1,200 open dead letters" in text)
    assert "faxes.dead deletes open dead letters after 7 days" in text
    assert "<img" not in text
    assert main(["dlq", "discard", "faxes.dead", "0:1-100", "--yes", "-b", kafka.bootstrap]) == 0
    session.agree("topic/faxes.dead/dead-letters/discard?group=faxer", {"records": "0:101"}).raise_for_status()
    write_dead_letters(kafka, "faxes", ["faxer"])
    capsys.readouterr()

    assert main(["dlq", "errors", "faxes.dead", "-o", "json", "-b", kafka.bootstrap]) == 0
    counted = json.loads(capsys.readouterr().out)
    assert counted["records"] == 1_100
    assert counted["kind"] in wait_until(page, accept=lambda text: "<h2>1,100 open dead letters" in text)
    read_by(kafka, "faxer", "faxes")
    wait_until(lambda: "faxer has 1,100 dead letters" in session.client.get("").text)
