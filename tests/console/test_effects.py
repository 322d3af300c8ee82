"""A change shows its effect first, applies to what was shown, and runs once."""

import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from odradek.changes.copy_config import CopiedView, copy_config
from odradek.cli.main import main
from odradek.client import AcknowledgeType, NewTopic
from odradek.client.blocking import Admin, ShareConsumer
from odradek.client.producer.core.partitioner import partition_of_key
from odradek.health.sql_connectors import sql_noun
from odradek.testing import Kafka
from tests.connect.worker_server import WorkerServer
from tests.console.core_pages import write
from tests.console.harness import Session, agreement, console
from tests.console.test_over_http import exported, read_by, write_dead_letters
from tests.support.polling import wait_until
from tests.support.shared_broker import NO_RETENTION


@pytest.fixture(scope="module")
def kafka():
    with Kafka(NO_RETENTION) as kafka:
        yield kafka


@pytest.fixture(scope="module")
def session(kafka, tmp_path_factory):
    with (
        WorkerServer(kafka.bootstrap) as worker,
        console(tmp_path_factory.mktemp("home"), "-b", kafka.bootstrap, "--connect", worker.url) as url,
    ):
        session = Session(f"{url}/c/local/")
        with closing(session.client):
            yield session


def setting(kafka, topic, name):
    with Admin(kafka.bootstrap) as admin:
        return admin.topic_settings([topic]).single()[name].value


def create_compacted(kafka, topic):
    with Admin(kafka.bootstrap) as admin:
        admin.create_topics({topic: NewTopic(settings={"cleanup.policy": "compact"})}).all()
    write(kafka.bootstrap, topic, ["a", "b"])


def test_short_retention_shows_the_records_that_it_deletes_as_the_command_does(kafka, session, capsys):
    write(kafka.bootstrap, "history", ["a", "b", "c"], timestamp_ms=1_000)
    before = setting(kafka, "history", "retention.ms")
    fields = {"setting": "retention.ms", "value": "7"}

    effect = session.post("topic/history/configure", fields)
    unconfirmed = session.post("topic/history/configure", fields | agreement(effect.text) | {"confirm": ""})
    other_value = session.post("topic/history/configure", fields | agreement(effect.text) | {"value": "8"})
    assert main(["topic", "alter", "history", "--set", "retention.ms=1d", "--dry-run", "-b", kafka.bootstrap]) == 0

    assert [effect.status_code, unconfirmed.status_code, other_value.status_code] == [428, 400, 409]
    assert "to 7 milliseconds" in effect.text
    assert "Deletes up to 3 of 3 records" in effect.text
    assert "deletes up to 3 of 3 records" in capsys.readouterr().err
    assert setting(kafka, "history", "retention.ms") == before


@pytest.mark.parametrize(
    ("name", "typed", "stored", "words"),
    [("retention.ms", "7d", "604800000", "7 days"), ("retention.bytes", "1GiB", "1073741824", "1.0 GiB")],
)
def test_units_are_read_and_shown(kafka, session, name, typed, stored, words):
    write(kafka.bootstrap, "units", [])

    assert f"to {words}." in session.agree("topic/units/configure", {"setting": name, "value": typed}).json()["message"]
    wait_until(lambda: setting(kafka, "units", name) == stored)
    assert "is invalid" in session.post("topic/units/configure", {"setting": name, "value": "7 apples"}).text


def test_compacted_topic_asks_before_retention_applies_and_explains_truncation(kafka, session):
    create_compacted(kafka, "prices")

    assert "no longer kept" in session.post("topic/prices/configure", {"setting": "cleanup.policy", "value": "delete"}).text
    assert "compacted topic cannot be truncated" in session.post("topic/prices/truncate").text
    write(kafka.bootstrap, "plain", [])
    for tab in ("records", "partitions", "consumers", "validation", "configuration"):
        assert ['data-open="truncate"' in session.client.get(f"topic/{topic}/{tab}").text for topic in ("prices", "plain")] == [False, True]


@pytest.mark.parametrize("tab", ["configuration", "validation"])
def test_page_of_settings_reads_them_once(kafka, session, tab):
    write(kafka.bootstrap, tab, [])

    def reads_twice():
        with kafka.faults.delay("DescribeConfigs", 0, times=2) as fault:
            session.client.get(f"topic/{tab}/{tab}").raise_for_status()
            return fault.is_over

    # The console's background sample can add a request to one visit.
    assert not all(reads_twice() for _ in range(3))


def test_truncation_keeps_the_records_that_arrive_after_its_effect(kafka, session):
    write(kafka.bootstrap, "arriving", ["a", "b"])
    effect = session.post("topic/arriving/truncate")
    write(kafka.bootstrap, "arriving", ["later"])

    session.post("topic/arriving/truncate", agreement(effect.text)).raise_for_status()

    assert "up to 2 records" in effect.text
    assert [record["value"] for record in exported(session, "arriving")] == ["later"]


def test_deletion_does_not_apply_to_a_recreated_topic(kafka, session):
    write(kafka.bootstrap, "reborn", ["a"])
    effect = session.post("topic/reborn/delete")
    session.agree("topic/reborn/delete").raise_for_status()
    write(kafka.bootstrap, "reborn", ["b"])

    assert session.post("topic/reborn/delete", agreement(effect.text)).status_code == 409


def test_repeated_submission_runs_once(kafka, session):
    write(kafka.bootstrap, "clicked", [])

    def produce(_):
        return session.post("topic/clicked/produce", {"value": "a"}, **{"x-submission": "same"}).json()["message"]

    with ThreadPoolExecutor(3) as threads:
        messages = {*threads.map(produce, range(3)), produce(None)}

    assert (len(messages), len(exported(session, "clicked"))) == (1, 1)
    assert session.post("topic/clicked/produce", {"value": "a"}, **{"x-submission": ""}).status_code == 400


def test_deleting_the_group_of_a_failed_sink_names_its_connector(kafka, session, tmp_path):
    write(kafka.bootstrap, "copied", ["1", "not JSON"])
    fields = {"name": "copier", "plugin": "FileStreamSink", "set.topics": "copied", "set.file": str(tmp_path / "copy")}
    session.post("connect/save", fields).raise_for_status()

    review = wait_until(lambda: session.post("group/delete?id=connect-copier").text, accept=lambda text: "deletes the offsets" in text)

    assert "position of connector copier" in review
    session.agree("connector/delete?name=copier").raise_for_status()


def test_second_editor_of_a_connector_is_told(kafka, session, tmp_path):
    write(kafka.bootstrap, "edited", [])
    fields = {"name": "out ", "plugin": "FileStreamSink", "set.topics": "edited", "set.file": str(tmp_path / "a")}
    assert session.post("connect/save", fields).json()["message"] == "Created the connector out."
    version = re.search(r'name="version" value="(\w+)"', session.client.get("connect/edit?name=out").text)[1]
    fields |= {"name": "out", "exists": "1", "version": version}

    first = session.post("connect/save", fields | {"set.file": str(tmp_path / "b")})
    second = session.post("connect/save", fields | {"set.tasks.max": "2"})

    assert first.json()["message"] == "Saved the connector out, and changed file."
    assert (second.status_code, "has changed since" in second.text) == (409, True)
    assert session.client.get("connector?name=out").status_code == session.client.get("connect").status_code == 200
    session.agree("connector/delete?name=out").raise_for_status()


def test_connector_of_sql_is_recognized_by_its_name_and_configuration():
    sink = copy_config("0a1b2c3d", CopiedView("total", "TOTAL"))

    assert sql_noun("team-copy-sink-0a1b2c3d", sink) == "sink"
    assert sql_noun("shop-source-0a1b2c3d", {"topic.prefix": "shop"}) == "source"
    assert sql_noun("kitchen-sink-0a1b2c3d", {}) is None
    assert sql_noun("shop-source-0a1b2c3d", {"topic.prefix": "other"}) is None


@pytest.mark.parametrize("extension", ["jsonl", "csv"])
def test_import_keeps_the_partitions_and_asks_if_keys_belong_elsewhere(kafka, session, extension):
    def keys_by_partition(topic):
        return sorted((record["partition"], record["key"]) for record in exported(session, topic))

    source, same, narrow, keyed = (f"{name}-{extension}" for name in ("source", "same", "narrow", "keyed"))
    write(kafka.bootstrap, source, "abcdef", partitions=3)
    for topic, partition_count in ((same, 3), (narrow, 2), (keyed, 3)):
        write(kafka.bootstrap, topic, [], partitions=partition_count)
    fields = {"file": session.client.get(f"topic/{source}/export?format={extension}").text, "file.name": f"a.{extension}"}

    session.agree(f"topic/{same}/import", fields).raise_for_status()
    message = session.post(f"topic/{narrow}/import", fields).json()["message"]
    session.post(f"topic/{keyed}/import", fields | {"partitions": "key"}).raise_for_status()

    assert keys_by_partition(same) == keys_by_partition(source)
    assert "the keys chose the partitions" in message
    for topic, partition_count in ((narrow, 2), (keyed, 3)):
        assert keys_by_partition(topic) == sorted((partition_of_key(f"k{n}".encode(), partition_count), f"k{n}") for n in range(6))


def test_group_of_resolved_dead_letters_has_no_lag_and_is_protected(kafka, session, capsys):
    write_dead_letters(kafka, "bills", ["biller"] * 1_100)
    session.agree("topic/bills.dead/dead-letters/discard?group=biller", {"records": "0:0"}).raise_for_status()
    own = "biller.dead-letters"

    main(["status", "-o", "json", "--timeout", "30s", "-b", kafka.bootstrap])
    assert own not in capsys.readouterr().out
    assert own not in session.client.get("").text
    assert "belongs to the platform" in session.client.get(f"group?id={own}").text
    assert session.post(f"group/delete?id={own}").status_code == 409
    assert main(["group", "delete", own, "--yes", "-b", kafka.bootstrap]) == 1
    assert "discarded dead letters of biller" in capsys.readouterr().err


def test_group_is_not_deleted_after_it_has_committed_more(kafka, session):
    read_by(kafka, "returning", "first")
    effect = session.post("group/delete?id=returning")
    read_by(kafka, "returning", "second")

    assert "first-0 at offset 0" in effect.text
    assert session.post("group/delete?id=returning", agreement(effect.text)).status_code == 409


def test_dead_letters_of_a_share_group_in_its_chosen_topic_are_retried_and_discarded(kafka, session):
    write(kafka.bootstrap, "crates", ["a", "b"])
    with Admin(kafka.bootstrap) as admin:
        admin.create_topics({"dlq.crates": NewTopic(settings={"errors.deadletterqueue.group.enable": "true"})}).all()
    option = "errors.deadletterqueue.topic.name=dlq.crates"
    assert main(["config", "alter", "group", "loaders", "--set", option, "--yes", "-b", kafka.bootstrap]) == 0
    with ShareConsumer(kafka.bootstrap, group_id="loaders") as consumer:
        consumer.subscribe("crates")
        rejected_count = 0
        while rejected_count < 2:
            for job in consumer.poll(timeout_s=60):
                consumer.acknowledge(job, AcknowledgeType.REJECT)
                rejected_count += 1
        wait_until(lambda: "loaders has 2 dead letters" in session.client.get("").text)
        path = "topic/dlq.crates/dead-letters"

        session.agree(f"{path}/discard?group=loaders", {"records": "0:0"}).raise_for_status()
        session.agree(f"{path}/retry?group=loaders", {"records": "0:1"}).raise_for_status()

        assert len(consumer.poll(timeout_s=60)) == 1
        assert "No dead letters are waiting" in session.client.get(f"{path}?group=loaders").text


def test_command_with_an_address_assumes_no_service_on_a_default_port(kafka, tmp_path, capsys):
    (tmp_path / "a.avsc").write_text('"long"')

    assert main(["sql", "-b", kafka.bootstrap, "-e", "SHOW CONNECTORS;"]) == 1
    assert "worker is not known" in capsys.readouterr().err
    assert main(["schema", "breaks", str(tmp_path / "a.avsc"), "--subject", "a-value", "-b", kafka.bootstrap]) == 2
    assert "is not known" in capsys.readouterr().err
