"""Dead letters that come back: sorted by reason, sent through the connector again, exactly those and once."""

from __future__ import annotations

import json
import random
from collections.abc import Iterator, Sequence

import pytest

from odradek.cli.main import main
from odradek.connect.core.letters import OffsetRanges
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.settings import NoSettings
from odradek.testing import Kafka
from tests.connect.worker_server import WorkerServer
from tests.sampling import random_seed
from tests.support.polling import wait_until

SEEN: list[int] = []
LARGEST = [3]


class Small(SinkConnector[NoSettings]):
    """Takes numbers up to LARGEST."""

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        for record in records:
            if record.value > LARGEST[0]:
                await self.context.report(record, ValueError(f"{record.value} is too large"))
            else:
                SEEN.append(record.value)


@pytest.fixture(scope="module")
def worker(broker: Kafka) -> Iterator[WorkerServer]:
    with WorkerServer(broker.bootstrap, connectors=[Small]) as worker:
        yield worker


def test_letters_are_written_once_after_the_reason_has_gone(
    worker: WorkerServer, broker: Kafka, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Also when there is no time for more than one letter at once."""
    monkeypatch.setattr("odradek.connect.worker.letter_trial.BEGINNING_S", -1.0)
    monkeypatch.setenv("ODRADEK_CONNECT", worker.url)
    for value in (b"1", b"8", b"no number", b"9", b"10", b"2"):
        broker.topic("numbers").send(value)
    settings = {
        "connector.class": "Small",
        "topics": "numbers",
        "errors.tolerance": "all",
        "errors.deadletterqueue.topic.name": "unmoved",
        "errors.deadletterqueue.context.headers.enable": "true",
    }
    worker("PUT /connectors/small/config", settings)
    wait_until(lambda: SEEN == [1, 2])

    def dlq(words: str, code: int = 0) -> list[str]:
        assert main(["dlq", *words.split(), "--owner", "small", "-b", broker.bootstrap]) == code
        return capsys.readouterr().out.splitlines()

    wait_until(lambda: len(dlq("show unmoved -o json")) == 4)
    kinds = [json.loads(line) for line in dlq("errors unmoved -o json")]
    too_large = kinds[0]["kind"]
    shown = [json.loads(line) for line in dlq(f"show unmoved --error {too_large} -o json")]
    assert ([kind["records"] for kind in kinds], [record["value"] for record in shown]) == ([3, 1], [8, 9, 10])

    LARGEST[0] = 9
    assert "2 records" in dlq(f"retry unmoved --error {too_large} --yes", code=3)[0]
    assert SEEN == [1, 2, 8, 9]
    assert "2 records" in dlq("discard unmoved --all --dry-run")[0]
    assert "2 records" in dlq("discard unmoved --all --yes")[0]
    assert worker("GET /connectors/small/dlq") == (200, [])
    assert len(broker.topic("unmoved").records(at_least=4)) == 4
    assert dlq(f"retry unmoved {shown[0]['id']} --yes", code=1) == []


def test_letters_belong_to_the_connector_that_wrote_them_when_several_share_a_topic(
    worker: WorkerServer, broker: Kafka, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also behind more letters than are shown at once, and in a topic that was made anew."""
    monkeypatch.setattr("odradek.connect.worker.letters.LETTERS_MAX", 2)
    for name in ("one", "other"):
        for value in (b"a", b"b", b"c"):
            broker.topic(name).send(value)
        settings = {
            "connector.class": "Small",
            "topics": name,
            "errors.tolerance": "all",
            "errors.deadletterqueue.topic.name": "shared",
            "errors.deadletterqueue.context.headers.enable": "true",
        }
        worker(f"PUT /connectors/{name}/config", settings)

    def places() -> list[tuple[str, int]]:
        return [(one["topic"], one["offset"]) for one in worker("GET /connectors/other/dlq")[1]]

    wait_until(lambda: len(broker.topic("shared").records(at_least=6)) == 6)
    assert places() == [("other", 0), ("other", 1)]
    ids = [one["id"] for one in worker("GET /connectors/other/dlq")[1]]
    assert worker("POST /connectors/other/dlq/discard", {"ids": ids}) == (200, {"discarded": 2})
    assert places() == [("other", 2)]

    # A restart is asynchronous, so the former task could still get the record. Only a new task creates the DLQ again.
    worker("PUT /connectors/other/stop")
    worker.wait_for("other", "STOPPED")
    assert main(["topic", "delete", "shared", "--yes", "-b", broker.bootstrap]) == 0
    worker("PUT /connectors/other/resume")
    broker.topic("other").send(b"d")
    wait_until(lambda: places() == [("other", 3)])


def test_ranges_hold_what_was_put_in_and_not_taken_out() -> None:
    seed = random_seed()
    print(f"seed {seed}")
    rng = random.Random(seed)
    held: set[int] = set()
    ranges = OffsetRanges()

    for _ in range(100):
        some = rng.sample(range(60), 5)
        if rng.random() < 0.6:
            held, ranges = held | set(some), ranges.joined(OffsetRanges.of(some))
        else:
            held, ranges = held - set(some), ranges.without(some)
        assert {offset for offset in range(60) if offset in ranges} == held
        assert OffsetRanges.read(str(ranges)) == ranges == OffsetRanges.of(held)


def test_a_dlq_record_without_context_headers_has_no_position(worker, broker, monkeypatch):
    broker.topic("bare").send(b"1000")
    settings = {"connector.class": "Small", "topics": "bare", "errors.tolerance": "all", "errors.deadletterqueue.topic.name": "bare-dlq"}
    worker("PUT /connectors/bare/config", settings)
    (listed,) = wait_until(lambda: worker("GET /connectors/bare/dlq")[1])
    retried = []

    async def write(self, records):
        retried.extend((one.topic, one.partition, one.offset) for one in records)

    monkeypatch.setattr(Small, "write", write)
    worker("POST /connectors/bare/dlq/retry", {"ids": [listed["id"]]})
    assert [(listed["topic"], listed["partition"], listed["offset"]), *retried] == [("bare", None, None)] * 2
