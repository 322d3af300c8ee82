"""The same batches are compacted to the same files: which records stay, in which segments, and what stands in their indexes.

`compacted_files.txt` holds what Apache Kafka left behind; `--record-reference` refreshes it. Where the moment of the cleaning is in a
batch, as the time at which its tombstones may go, the batch is described instead of its bytes being compared.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from odradek.records.batch import decode_records, iterate_batches
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Header, Record
from odradek.wire.checksum import crc32c
from tests.support.polling import Deadline
from tests.system.conformance.differential.scripts import MOMENT_MS, fill, make_topic
from tests.system.conformance.differential.wire import Exchange
from tests.system.conformance.nodes import APACHE_KAFKA, HOUSEKEEPING, Node

_RECORD: Final = Path(__file__).with_name("compacted_files.txt")
_CHECKPOINT: Final = "cleaner-offset-checkpoint"
_SMALL: Final = {"internal_segment_bytes": "1500", "index_interval_bytes": "200", "retention_ms": "-1"}
_KEYS: Final = 12


def overwritten(count: int, *, seed: int, codec: Codec = Codec.NONE, tombstones: bool = False, producers: bool = False) -> list[bytes]:
    """Batches of one to five records, whose keys come again and again, and whose times and sizes differ."""
    rng = random.Random(seed)
    sequences = [0, 0]
    made = []
    for number in range(count):
        records = [
            Record(
                timestamp=MOMENT_MS + number * 10 + rng.randrange(-30, 30),
                key=b"%d" % rng.randrange(_KEYS),
                value=None if tombstones and rng.random() < 0.3 else rng.randbytes(rng.randrange(100)),
                headers=[Header("origin", b"here")] if number % 5 == 0 else (),
            )
            for _ in range(rng.randrange(1, 6))
        ]
        who = number % 2
        if producers:
            made.append(encode_batch(records, producer_id=8_000 + who, producer_epoch=0, base_sequence=sequences[who]))
            sequences[who] += len(records)
        else:
            made.append(encode_batch(records, compression=codec))
    return made


CASES: Final = {
    "plain": overwritten(80, seed=1),
    "once_each": [encode_batch([Record(timestamp=MOMENT_MS, key=b"%d" % number, value=b"v" * 90)]) for number in range(40)],
    "tombstones": overwritten(80, seed=2, tombstones=True),
    "producers": overwritten(80, seed=3, producers=True),
    "gzip": overwritten(60, seed=4, codec=Codec.GZIP),
    "grouped": overwritten(120, seed=5),
}
# What a segment may be from the cleaning on, so that neighbours become one.
_LARGER: Final = {"grouped": "5000"}


def active_segment(directory: Path) -> int:
    return max(int(path.stem) for path in directory.glob("*.log"))


def compact(exchange: Exchange, topic: str, segment_bytes: str) -> None:
    settings = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "internal.segment.bytes": segment_bytes}
    configs = [AlterableConfig(name=name, value=value) for name, value in settings.items()]
    resource = AlterConfigsResource(resource_type=ResourceType.TOPIC, resource_name=topic, configs=configs)
    response = exchange.quietly(IncrementalAlterConfigsRequest(resources=[resource]), 1)
    assert isinstance(response, IncrementalAlterConfigsResponse)
    assert response.responses[0].error_code == 0


def await_clean(data: Path, topics: Sequence[str]) -> None:
    """Wait until the node has written down that every topic is clean up to its active segment."""
    wanted = {f"{topic} 0 {active_segment(data / f'{topic}-0')}" for topic in topics}
    deadline = Deadline()
    path = data / _CHECKPOINT
    while missing := wanted - set(path.read_text().splitlines() if path.exists() else ()):
        assert deadline.is_ahead, missing
        time.sleep(0.05)


def described(directory: Path) -> list[str]:
    """The segments with what is in them, and the checksums of their files where these do not depend on the moment."""
    lines = []
    for path in sorted(directory.glob("*.log")):
        data = path.read_bytes()
        has_moment = False
        lines.append(f"  {path.name}")
        for position, header in iterate_batches(data):
            has_moment = has_moment or header.has_delete_horizon()
            offsets = " ".join(f"{record.offset}{'' if record.value is not None else '-'}" for record in decode_records(data, position))
            lines.append(f"    {header.base_offset}..{header.last_offset()} {header.attributes:#x} {header.base_sequence}: {offsets}")
        if not has_moment and "gzip" not in directory.name:
            lines += [
                f"  {file.name} {file.stat().st_size} {crc32c(file.read_bytes()):08x}"
                for file in (path, path.with_suffix(".index"), path.with_suffix(".timeindex"))
            ]
    return lines


def test_same_batches_are_compacted_to_the_same_files(start_node: Callable[[str], Node], target: str, record_reference: bool) -> None:
    node = start_node(HOUSEKEEPING)
    with Exchange(node.bootstrap, "compacted") as exchange:
        topics = {name: make_topic(exchange, f"-{name}", partition_count=1, **_SMALL) for name in CASES}
        for name, batches in CASES.items():
            fill(exchange, topics[name], batches)
        for name, topic in topics.items():
            compact(exchange, topic, _LARGER.get(name, _SMALL["internal_segment_bytes"]))
        await_clean(node.data_directory, list(topics.values()))
    node.stop()

    reported = "".join("\n".join([name, *described(node.data_directory / f"{topic}-0")]) + "\n" for name, topic in topics.items())
    if record_reference and target == APACHE_KAFKA:
        _RECORD.write_text(reported)
    assert reported == _RECORD.read_text()
