"""What Odradek leaves on disk after a clean stop, read by Apache Kafka's dump tool. `test_handover` starts whole nodes on it."""

import re
import time
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.support import tool_server
from tests.support.odradek_node import OdradekNode
from tests.support.polling import Deadline
from tests.support.reference_kafka import ToolOutcome, missing_reason
from tests.system.conformance.clients.client import Codec, Message, Writing
from tests.system.conformance.clients.librdkafka import Librdkafka
from tests.system.conformance.corpus import BINARY_MESSAGES, TEXT_MESSAGES

_TOPIC = "left-on-disk"
_WRITTEN: Sequence[Message] = [*TEXT_MESSAGES, *BINARY_MESSAGES]
_COMPACTED = "compacted-on-disk"
_DUMP_LOG_SEGMENTS = "org.apache.kafka.tools.DumpLogSegments"


@pytest.fixture(scope="module", autouse=True)
def _kafka_is_here() -> None:
    reason = missing_reason()
    if reason:
        pytest.skip(reason)


@pytest.fixture(scope="module")
def stopped_node(tmp_path_factory: pytest.TempPathFactory) -> OdradekNode:
    """A node that took every codec, an idempotent producer and enough to roll segments, and was stopped."""
    node = OdradekNode(tmp_path_factory.mktemp("interop"))
    node.start()
    client = Librdkafka(node.bootstrap)
    client.create_topic(_TOPIC, partition_count=1, settings={"segment.bytes": "1048576", "index.interval.bytes": "100"})
    for codec in Codec:
        client.write(_TOPIC, 0, _WRITTEN, Writing(codec=codec))
    client.write(_TOPIC, 0, _WRITTEN, Writing(is_idempotent=True))
    for _ in range(4):
        client.write(_TOPIC, 0, [Message(key=b"large", value=bytes(400_000))])
    _compact(node, client)
    client.create_topic("deleted", partition_count=1)
    client.delete_topic("deleted")
    client.alter_topic_setting(_TOPIC, "retention.ms", "-1")
    node.stop()
    return node


def _compact(node: OdradekNode, client: Librdkafka) -> None:
    """Overwrite keys and delete some in batches of every codec, and wait until the node has compacted that."""
    client.create_topic(_COMPACTED, partition_count=1, settings={"cleanup.policy": "compact", "index.interval.bytes": "100"})
    for codec in Codec:
        values = [Message(key=b"%d" % (number % 7), value=None if number % 5 == 0 else b"%d" % number * 9) for number in range(40)]
        client.write(_COMPACTED, 0, values, Writing(codec=codec, is_idempotent=True))
    client.alter_topic_setting(_COMPACTED, "max.compaction.lag.ms", "1")
    checkpoint = node.data_directory / "cleaner-offset-checkpoint"
    deadline = Deadline()
    while not checkpoint.exists() or _COMPACTED not in checkpoint.read_text():
        assert deadline.is_ahead, "the topic was not compacted"
        time.sleep(0.05)


def _partition(node: OdradekNode) -> Path:
    return node.data_directory / f"{_TOPIC}-0"


def _dump(*arguments: str) -> ToolOutcome:
    outcome = tool_server.shared().run(_DUMP_LOG_SEGMENTS, arguments)
    assert outcome.exit_code == 0, outcome.text + outcome.errors
    return outcome


def _joined(files: Sequence[Path]) -> str:
    assert files, "there is no such file"
    return ",".join(str(file) for file in sorted(files))


def test_every_batch_is_dumped_as_valid(stopped_node: OdradekNode) -> None:
    segments = list(_partition(stopped_node).glob("*.log"))
    assert len(segments) > 1, "the scenario rolls"

    reported = _dump("--files", _joined(segments), "--deep-iteration", "--print-data-log").text

    assert "isvalid: false" not in reported
    assert reported.count("| offset:") == 6 * len(_WRITTEN) + 4
    assert "Found" not in reported
    assert {"compresscodec: " + name for name in ("none", "gzip", "snappy", "lz4", "zstd")} <= set(
        re.findall(r"compresscodec: \w+", reported)
    )


def test_compacted_batches_and_indexes_are_dumped_as_valid(stopped_node: OdradekNode) -> None:
    directory = stopped_node.data_directory / f"{_COMPACTED}-0"

    reported = _dump("--files", _joined(list(directory.glob("*.log"))), "--deep-iteration").text
    verified = _dump("--files", _joined([*directory.glob("*.index"), *directory.glob("*.timeindex")]), "--verify-index-only").text

    assert "isvalid: false" not in reported
    assert reported.count("| offset:") == 7
    assert "deleteHorizonMs: OptionalLong[" in reported
    for complaint in ("Mismatches in", "Non-secutive", "out of order", "Index offset"):
        assert complaint not in verified


def test_indexes_pass_their_checks(stopped_node: OdradekNode) -> None:
    indexes = [*_partition(stopped_node).glob("*.index"), *_partition(stopped_node).glob("*.timeindex")]

    checked = _dump("--files", _joined(indexes), "--index-sanity-check").text
    verified = _dump("--files", _joined(indexes), "--verify-index-only").text

    for index in indexes:
        assert f"{index} passed sanity check." in checked
    for complaint in ("Mismatches in", "Non-secutive", "out of order", "Index offset"):
        assert complaint not in verified


def test_producer_snapshot_is_read(stopped_node: OdradekNode) -> None:
    snapshots = list(_partition(stopped_node).glob("*.snapshot"))

    reported = _dump("--files", _joined(snapshots)).text

    assert re.search(rf"producerId: \d+ producerEpoch: 0 .*lastSequence: {len(_WRITTEN) - 1}", reported)


def test_metadata_log_is_decoded(stopped_node: OdradekNode) -> None:
    segments = list((stopped_node.data_directory / "__cluster_metadata-0").glob("*.log"))

    reported = _dump("--files", _joined(segments), "--cluster-metadata-decoder", "--skip-record-metadata").text

    for record in ("TOPIC_RECORD", "PARTITION_RECORD", "REMOVE_TOPIC_RECORD", "CONFIG_RECORD", "REGISTER_BROKER_RECORD"):
        assert f'"type":"{record}"' in reported
    assert "Could not" not in reported
    assert "Error" not in reported


def test_metadata_snapshots_are_decoded(stopped_node: OdradekNode) -> None:
    checkpoints = [
        *(stopped_node.data_directory / "__cluster_metadata-0").glob("*.checkpoint"),
        stopped_node.data_directory / "bootstrap.checkpoint",
    ]

    for checkpoint in checkpoints:
        reported = _dump("--files", str(checkpoint), "--cluster-metadata-decoder").text
        assert "isvalid: false" not in reported
        assert "baseOffset: 0" in reported
