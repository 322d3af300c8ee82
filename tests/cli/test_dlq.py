"""`odradek dlq` on the dead letters of workers, connectors, Streams applications and share groups."""

import io
import json
import shlex
import signal
import socket
import tracemalloc
from uuid import uuid4

import pytest

from odradek.cli.dlq import COMMAND
from odradek.cli.main import main
from odradek.client import Acl, AclOperation, BrokerError, ErrorCode, Header, NewTopic, ResourceKind, TopicPartition
from odradek.client.blocking import Admin, Consumer, Producer
from odradek.client.processing.core.dead_letter import HEADER_PREFIX
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.settings import NoSettings
from odradek.testing import Kafka
from odradek.toolkit.dead_letters.counter import OpenCount, QueueCounter
from odradek.toolkit.dead_letters.resending import Resender
from tests.cli.conftest import CommandResult
from tests.connect.worker_server import WorkerServer
from tests.support.polling import wait_until

WRITTEN = []
LARGEST = [0]


class SmallNumbers(SinkConnector[NoSettings]):
    async def write(self, records):
        for record in records:
            if record.value > LARGEST[0]:
                await self.context.report(record, ValueError(f"{record.value} is too large"))
            else:
                WRITTEN.append(record.value)


@pytest.fixture(scope="module")
def cluster():
    with Kafka({"group.initial.rebalance.delay.ms": 0}) as kafka:
        yield kafka


@pytest.fixture(scope="module")
def connect(cluster):
    with WorkerServer(cluster.bootstrap, connectors=[SmallNumbers]) as worker:
        yield worker


@pytest.fixture
def odradek(cluster, connect, capsys, monkeypatch):
    monkeypatch.setenv("ODRADEK_CONNECT", connect.url)

    def run(line, code=0):
        result = CommandResult(main([*shlex.split(line), "-b", cluster.bootstrap]), *capsys.readouterr())
        assert result.code == code, result.err
        return result

    return run


def create(kafka, name, partition_count=1, **settings):
    with Admin(kafka.bootstrap) as admin:
        admin.create_topics({name: NewTopic(partition_count, settings={key.replace("_", "."): text for key, text in settings.items()})})


def reads(kafka, group_id, topic):
    create(kafka, topic)
    with Consumer(kafka.bootstrap, group_id=group_id) as consumer:
        consumer.assign([TopicPartition(topic, 0)])
        consumer.commit({TopicPartition(topic, 0): 0})


def write_dead_letters(kafka, group_id, errors, *, topic=None, origin=None, key=lambda number: f"key-{number}", value=str):
    """The worker of `group_id` reads `GROUP-in`, and its DLQ is `GROUP.dlq`."""
    topic = topic or f"{group_id}.dlq"
    create(kafka, topic, retention_ms="-1")
    reads(kafka, group_id, f"{group_id}-in")
    with Producer(kafka.bootstrap, {"max.request.size": 8 << 20}, compression_type="gzip") as producer:
        for number, error in enumerate(errors):
            details = {"topic": origin or f"{group_id}-in", "partition": 0, "offset": number, "connector.name": f"group:{group_id}"}
            details |= {"exception.class.name": f"builtins.{type(error).__name__}", "exception.message": error}
            headers = [Header("trace", b"7"), *(Header(HEADER_PREFIX + name, str(text).encode()) for name, text in details.items())]
            producer.send(topic, value(number), key=key(number), headers=headers)


def open_ids(odradek, words):
    return [row["id"] for row in odradek(f"dlq show {words} -o json").rows]


def values(kafka, topic):
    return [record.value.decode() for record in kafka.topic(topic).records()]


def test_status_counts_the_open_dead_letters_of_each_group_in_a_chosen_dlq(capsys, monkeypatch):
    with Kafka() as kafka:

        def queues():
            main(["status", "--timeout", "60s", "-o", "json", "-b", kafka.bootstrap])
            line = json.loads(capsys.readouterr().out.splitlines()[-1])["parts"]["queues"]
            return line["summary"], [problem["title"] for problem in line["problems"]]

        kafka.topic("errors").send("not a dead letter")
        assert queues() == ("none", [])

        write_dead_letters(kafka, "mailer", [KeyError("to")] * 2, topic="failed")
        write_dead_letters(kafka, "printer", [KeyError("ink")], topic="failed")
        of_printer = "The DLQ failed has 1 dead letter of the group printer"
        assert queues() == ("3 dead letters in 1 DLQ", ["The DLQ failed has 2 dead letters of the group mailer", of_printer])

        assert main(["dlq", "discard", "failed", "--owner", "mailer", "--all", "--yes", "-b", kafka.bootstrap]) == 0
        assert queues() == ("1 dead letter in 1 DLQ", [of_printer])

        async def unfinished_count(*_arguments, **_options):
            return OpenCount()

        monkeypatch.setattr(QueueCounter, "count", unfinished_count)
        assert queues() == ("at least 1 dead letter in 1 DLQ", [of_printer.replace("has", "has at least")])

        with kafka.faults.fail("Fetch", ErrorCode.UNKNOWN_SERVER_ERROR):
            assert queues() == ("the search for dead letters did not finish", [])


def test_dead_letters_of_a_real_worker_are_counted_retried_discarded_and_purged(cluster, odradek):
    for value in ("{}", "not JSON", '{"id": 1}', '{"amount": 3}'):
        cluster.topic("payments").send(value, key="anna", headers={"trace": "7"})
    options = {"group_id": "payer", "auto_offset_reset": "earliest", "value_deserializer": json.loads}
    with Consumer(cluster.bootstrap, **options) as consumer:
        consumer.subscribe("payments")
        consumer.process(lambda record: record.value["amount"] and consumer.stop(), retry=None, dead_letter="payer.dlq")

    listed = odradek("dlq list -o json")
    (queue,) = (row for row in listed.rows if row["topic"] == "payer.dlq")
    assert (queue["owner"], queue["open"], queue["error_kinds"], queue["expires"]) == ("group:payer", 3, 2, False)
    errors = odradek("dlq errors payer.dlq -o json").rows
    assert [(row["records"], row["error"].partition(":")[0]) for row in errors] == [(2, "KeyError"), (1, "JSONDecodeError")]
    (shown,) = odradek("dlq show payer.dlq 0:2 -o json").rows
    assert (shown["origin"], shown["key"], shown["value"], shown["headers"]) == ("payments-0@2", "anna", {"id": 1}, {"trace": "7"})
    assert "Traceback" in shown["traceback"]

    retried = odradek(f"dlq retry payer.dlq --error {errors[0]['kind']} --yes")
    assert (retried.out, "after any newer records with the same key" in retried.err) == ("2 records retried\n", True)
    copies = cluster.topic("payments").records()[4:]
    assert [(record.key, record.value, dict(record.headers)) for record in copies] == [
        (b"anna", value, {"trace": b"7"}) for value in (b"{}", b'{"id": 1}')
    ]
    assert [row["begins_at"] for row in odradek("dlq purge payer.dlq --yes -o json").rows] == [1]
    assert open_ids(odradek, "payer.dlq") == ["0:1"]
    assert "no such open record 0:2" in odradek("dlq retry payer.dlq 0:2 --yes", code=1).err
    assert odradek("dlq discard payer.dlq --all --yes -o json").rows == [
        {"topic": "payer.dlq", "owner": "group:payer", "records": 1, "result": "discarded"}
    ]
    odradek("dlq purge payer.dlq --yes")
    assert values(cluster, "payer.dlq") == []


def test_records_are_selected_by_position_error_origin_and_time(cluster, odradek):
    write_dead_letters(cluster, "picker", [KeyError("a"), OSError(f"order {uuid4()}"), OSError(f"order {uuid4()}"), KeyError("b")])
    write_dead_letters(cluster, "picker", [KeyError("c")], origin="refunds")

    assert [row["records"] for row in odradek("dlq errors picker.dlq -o json").rows] == [3, 2]
    assert open_ids(odradek, "picker.dlq 0:0 0:2-3") == ["0:0", "0:2", "0:3"]
    assert open_ids(odradek, "picker.dlq 0:2-99 --error KeyError") == ["0:3", "0:4"]
    assert open_ids(odradek, "picker.dlq --origin refunds:0") == ["0:4"]
    assert open_ids(odradek, "picker.dlq --origin refunds:1") == open_ids(odradek, "picker.dlq --until 1h") == []
    assert open_ids(odradek, "picker.dlq --from 1h -n 2") == ["0:0", "0:1"]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("discard a.dlq --yes", "no records are selected"),
        ("discard a.dlq --all", "needs confirmation"),
        ("discard a.dlq --all --error KeyError --yes", "cannot be combined"),
        ("retry a.dlq 0:9-5 --yes", "is not PARTITION:OFFSET"),
        ("show a.dlq --from 5", "is not a time"),
        ("show a.dlq -n 0", "--limit must be"),
    ],
)
def test_wrong_usage_is_rejected(odradek, words, message):
    assert message in odradek(f"dlq {words}", code=2).err


def test_discard_changes_nothing_when_the_prompt_is_declined(cluster, odradek, monkeypatch):
    write_dead_letters(cluster, "doubter", [KeyError("\x1b[2J"), OSError("\x1b[2J")])
    terminal = io.StringIO("n\n")
    terminal.isatty = lambda: True
    monkeypatch.setattr("sys.stdin", terminal)

    assert "Discard 2 records of group:doubter?" in odradek("dlq discard doubter.dlq --all", code=1).err
    table = odradek("dlq show doubter.dlq").out
    assert (len(table.splitlines()), "\x1b" in table) == (3, False)


def test_retry_reaches_other_groups_and_compacted_topics_only_when_allowed(cluster, odradek):
    create(cluster, "sharer-in", cleanup_policy="compact")
    write_dead_letters(cluster, "sharer", [KeyError()] * 2)
    reads(cluster, "reports", "sharer-in")

    assert "a second time: reports" in odradek("dlq retry sharer.dlq 0:0 --yes", code=1).err
    assert "is compacted" in odradek("dlq retry sharer.dlq 0:0 --yes --allow-other-groups", code=1).err
    odradek("dlq retry sharer.dlq 0:0 --yes --allow-other-groups --allow-compacted")
    reads(cluster, "sharer", "sharer.dlq.retry")
    odradek("dlq retry sharer.dlq 0:1 --yes")

    assert (values(cluster, "sharer-in"), values(cluster, "sharer.dlq.retry")) == (["0"], ["1"])


def test_retry_writes_nothing_when_the_headers_name_a_topic_that_the_group_does_not_read(cluster, odradek):
    create(cluster, "salaries")
    write_dead_letters(cluster, "forger", [KeyError()], origin="salaries")

    assert "does not read salaries" in odradek("dlq retry forger.dlq --all --yes", code=1).err
    assert values(cluster, "salaries") == []


def test_rejected_record_stays_open_and_is_not_overtaken_by_its_key(cluster, odradek):
    create(cluster, "strict-in", max_message_bytes="1000")
    large = "".join(uuid4().hex for _ in range(200))
    write_dead_letters(
        cluster, "strict", [KeyError()] * 3, key=lambda _: "anna", value=lambda number: large if number == 1 else str(number)
    )

    assert odradek("dlq retry strict.dlq --all --yes", code=3).out == "1 record retried\n"
    assert (values(cluster, "strict-in"), open_ids(odradek, "strict.dlq")) == (["0"], ["0:1", "0:2"])


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_interrupted_retry_continues_without_losing_or_repeating_a_record(cluster, odradek, monkeypatch, number):
    group_id = number.name.lower()
    write_dead_letters(cluster, group_id, [KeyError()] * 25)
    monkeypatch.setattr("odradek.cli.dlq.retry.STEP_RECORDS", 10)
    send = Resender.send

    async def send_after_signal(self, letters):
        signal.raise_signal(number)
        await send(self, letters)

    with monkeypatch.context() as patch:
        patch.setattr(Resender, "send", send_after_signal)
        assert odradek(f"dlq retry {group_id}.dlq --all --yes", code=130).out == "10 records retried\n"
    odradek(f"dlq retry {group_id}.dlq --all --yes")

    assert values(cluster, f"{group_id}-in") == [str(number) for number in range(25)]


def test_retry_leaves_records_open_when_their_outcome_cannot_be_stored(cluster, odradek, monkeypatch):
    async def denied(*_):
        raise BrokerError(ErrorCode.GROUP_AUTHORIZATION_FAILED, "denied")

    write_dead_letters(cluster, "forgetful", [KeyError()] * 2)
    monkeypatch.setattr("odradek.cli.dlq.resolving.store_queue", denied)

    assert "last 2 records was not stored" in odradek("dlq retry forgetful.dlq --all --yes", code=1).err
    assert open_ids(odradek, "forgetful.dlq") == ["0:0", "0:1"]


def test_owners_of_a_shared_topic_resolve_only_their_own_records(cluster, odradek):
    for group_id in ("left", "right"):
        write_dead_letters(cluster, group_id, [KeyError()], topic="both.dlq")
    cluster.topic("both.dlq").send("s", headers={"__streams.errors.exception": "ValueError", "__streams.errors.message": "odd"})
    cluster.topic("both.dlq").send("q", headers={"__dlq.errors.group": "packers", "__dlq.errors.message": "rejected"})
    cluster.topic("both.dlq").send("no headers")

    assert "several owners" in odradek("dlq discard both.dlq --all --yes", code=2).err
    assert "cannot be retried" in odradek("dlq retry both.dlq --all --owner streams --yes", code=1).err
    assert "has no such records" in odradek("dlq show both.dlq --owner typo", code=1).err
    for owner in ("left", "streams", "unknown"):
        odradek(f"dlq discard both.dlq --all --owner {owner} --yes")

    counts = {row["owner"]: row["open"] for row in odradek("dlq list both.dlq -o json").rows}
    assert counts == {"group:left": 0, "group:right": 1, "share-group:packers": 1, "streams": 0, "unknown": 0}
    assert [row["begins_at"] for row in odradek("dlq purge both.dlq --yes -o json").rows] == [1]


def test_scattered_state_that_exceeds_a_commit_is_stored_completely(cluster, odradek, monkeypatch):
    monkeypatch.setattr("odradek.toolkit.dead_letters.resolution._METADATA_CHARACTERS_MAX", 100)
    write_dead_letters(cluster, "scatterer", [KeyError(), OSError(), ValueError()] * 400)

    odradek("dlq discard scatterer.dlq --error OSError --yes")
    odradek("dlq retry scatterer.dlq --error ValueError --yes")

    assert values(cluster, "scatterer.dlq.resolved") != []
    assert open_ids(odradek, "scatterer.dlq") == [f"0:{offset}" for offset in range(0, 1200, 3)]


def test_memory_does_not_grow_with_the_number_of_records(cluster, odradek, monkeypatch):
    monkeypatch.setattr("odradek.toolkit.dead_letters.reading._FETCH_BYTES_MAX", 1)
    write_dead_letters(cluster, "hoarder", [KeyError()] * 200, value=lambda _: "x" * 100_000)

    tracemalloc.start()
    try:
        assert odradek("dlq discard hoarder.dlq --all --yes").out == "200 records discarded\n"
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 200 * 100_000 / 2


def test_existing_topic_keeps_its_retention_and_gets_a_warning_whose_command_works(cluster, odradek):
    create(cluster, "old.dlq", retention_bytes="1048576")
    write_dead_letters(cluster, "old", [KeyError()])

    warning = odradek("dlq list old.dlq").err
    assert "old.dlq deletes open dead letters after 7 days, and when a partition exceeds 1.0 MiB" in warning
    odradek(warning.split("`")[1].removeprefix("odradek ") + " --yes")
    wait_until(lambda: odradek("dlq list old.dlq").err == "")


def test_resolved_records_stay_resolved_when_other_offsets_expire(capsys):
    with Kafka({"offsets.retention.minutes": 1, "offsets.retention.check.interval.ms": 100}) as kafka:
        write_dead_letters(kafka, "patient", [KeyError()])
        assert main(["dlq", "discard", "patient.dlq", "--all", "--yes", "-b", kafka.bootstrap]) == 0
        reads(kafka, "later", "patient-in")
        kafka.advance(minutes=2)
        with Admin(kafka.bootstrap) as admin:
            wait_until(lambda: not admin.committed_offsets(["later"]).single())
        capsys.readouterr()

        assert main(["dlq", "show", "patient.dlq", "-o", "json", "-b", kafka.bootstrap]) == 0
        assert capsys.readouterr().out == ""


@pytest.mark.parametrize("has_headers", [True, False])
def test_connector_records_past_the_workers_list_are_resolved_and_the_worker_agrees(cluster, connect, odradek, monkeypatch, has_headers):
    monkeypatch.setattr("odradek.connect.worker.letters.LETTERS_MAX", 2)
    monkeypatch.setattr("odradek.connect.core.letters.RANGES_MAX", 1)
    name = f"numbers-{has_headers}".lower()
    topic = f"{name}-rejects"
    LARGEST[0], WRITTEN[:] = 0, []
    for value in ("1", "2", "3", "9", "4"):
        cluster.topic(name).send(value)
    config = {"connector.class": "SmallNumbers", "topics": name, "errors.tolerance": "all", "errors.deadletterqueue.topic.name": topic}
    connect(f"PUT /connectors/{name}/config", config | {"errors.deadletterqueue.context.headers.enable": str(has_headers).lower()})
    wait_until(lambda: any(row["topic"] == topic and row["open"] == 5 for row in odradek("dlq list -o json").rows))

    LARGEST[0] = 5
    assert "record 0:3 failed again" in odradek(f"dlq retry {topic} 0:3-4 --yes", code=3).err
    connect(f"POST /connectors/{name}/dlq/discard", {"ids": ["0:0"]})
    odradek(f"dlq discard {topic} 0:2 --yes")

    assert WRITTEN == [4]
    ours, theirs = odradek(f"dlq show {topic} -o json"), connect(f"GET /connectors/{name}/dlq")[1]
    assert [(row["id"], row["kind"]) for row in ours.rows] == [(row["id"], row["kind"]) for row in theirs]
    assert ([row["id"] for row in ours.rows], ours.err) == (["0:1", "0:3"], "")
    assert [row["begins_at"] for row in odradek(f"dlq purge {topic} --yes -o json").rows] == [1]
    assert [row["id"] for row in connect(f"GET /connectors/{name}/dlq")[1]] == ["0:1", "0:3"]

    connect(f"DELETE /connectors/{name}")
    odradek(f"dlq discard {topic} --all --yes")
    assert open_ids(odradek, topic) == []


def test_connect_worker_that_is_down_fails_the_command_instead_of_reopening_records(cluster, odradek):
    cluster.topic("orphan-rejects").send("1", headers={f"{HEADER_PREFIX}connector.name": "orphan"})
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        result = odradek(f"dlq show orphan-rejects --connect http://127.0.0.1:{unused.getsockname()[1]}", code=1)

    assert (result.out, "cannot reach a worker" in result.err) == ("", True)


def test_examples_of_the_help_run(cluster, odradek):
    write_dead_letters(cluster, "billing", [KeyError()] * 5 + [OSError()] * 5)

    for entry in COMMAND.verbs.values():
        for example in entry.examples:
            odradek(example.removeprefix("odradek "))

    assert open_ids(odradek, "billing.dlq") == ["0:6"]


def test_retry_writes_nothing_when_the_user_may_not_store_its_outcome(capsys):
    acls = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": True}
    with Kafka(acls) as kafka:
        write_dead_letters(kafka, "guest", [KeyError()])
        describe = Acl(resource=ResourceKind.GROUP, name="guest.dead-letters", principal="User:*", operation=AclOperation.DESCRIBE)
        with Admin(kafka.bootstrap) as admin:
            admin.acls.create([describe])

        assert main(["dlq", "errors", "guest.dlq", "-b", kafka.bootstrap]) == 0
        assert main(["dlq", "retry", "guest.dlq", "--all", "--yes", "-b", kafka.bootstrap]) == 1
        assert "guest.dead-letters" in capsys.readouterr().err
        assert values(kafka, "guest-in") == []
