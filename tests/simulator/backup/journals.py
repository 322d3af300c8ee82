"""Topics whose every record is in a ledger, in addition to the standby scenario's applications.

`bulk` has large values, so that bases reuse its objects. `expiring` loses its records to retention. `flipped` has tombstones, and its
cleanup policy keeps changing.
"""

from __future__ import annotations

import asyncio
import random
from contextlib import suppress
from itertools import count
from typing import Final, NamedTuple

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import ClientError
from tests.simulator.machine.world import World
from tests.simulator.standby.region import Region, StoredRecord
from tests.simulator.standby.workload import COMPACTED, SMALL_SEGMENTS

BULK: Final = TopicPartition("bulk", 0)
EXPIRING: Final = TopicPartition("expiring", 0)
FLIPPED: Final = TopicPartition("flipped", 0)
JOURNALS: Final = (BULK, EXPIRING, FLIPPED)
TOPICS: Final = {
    BULK.topic: NewTopic(1, settings={"internal.segment.bytes": "8000"}),
    EXPIRING.topic: NewTopic(1, settings={**SMALL_SEGMENTS, "retention.bytes": "3500"}),
    FLIPPED.topic: NewTopic(1, settings=COMPACTED),
}


class Written(NamedTuple):
    """`acknowledged_ms` is None while the outcome is unknown."""

    record: StoredRecord
    sent_ms: int
    acknowledged_ms: int | None


class Journals:
    """One producer writes them in turn. So a record's offset is its index in `written`."""

    def __init__(self, world: World, region: Region, pause_ms_max: int) -> None:
        self._world = world
        self._region = region
        self._pause_ms_max = pause_ms_max
        self.written: dict[TopicPartition, list[Written]] = {partition: [] for partition in JOURNALS}
        self.policy_changes_count = 0
        self.is_over = False

    async def run(self) -> None:
        await asyncio.gather(self._write(self._world.rng_for("journals")), self._administer(self._world.rng_for("journal settings")))

    async def _write(self, rng: random.Random) -> None:
        clock = self._world.around.clock
        # After an error, the outcome of the last record is unknown, so no record may follow.
        with suppress(ClientError):
            async with self._region.producer() as producer:
                for number in count():
                    if self.is_over:
                        return
                    partition = rng.choice((*JOURNALS, FLIPPED, FLIPPED))
                    written = self.written[partition]
                    value = f"{number}@journal".ljust(60 if partition == FLIPPED else 450, ".")
                    is_tombstone = partition == FLIPPED and rng.random() < 0.35
                    # The keys in use keep changing, so no later record repairs a key that a point has wrong.
                    key = str(len(written) // 5 + rng.randrange(4))
                    record = StoredRecord(len(written), key, None if is_tombstone else value)
                    written.append(Written(record, clock.now_ms(), None))
                    result = await producer.send(partition.topic, record.value, key=record.key, partition=0)
                    assert result.offset == record.offset
                    written[-1] = written[-1]._replace(acknowledged_ms=clock.now_ms())
                    await asyncio.sleep(rng.randint(0, self._pause_ms_max) / 1000)

    async def _administer(self, rng: random.Random) -> None:
        while True:
            await asyncio.sleep(rng.uniform(0.5, 6 if self.policy_changes_count % 2 == 0 else 2))
            if self.is_over:
                return
            with suppress(ClientError):
                async with self._region.admin() as admin:
                    if rng.random() < 0.3:
                        await admin.delete_records({BULK: len(self.written[BULK]) // 3})
                    else:
                        policy = ("delete", "compact")[self.policy_changes_count % 2]
                        (await admin.alter_topic_settings([FLIPPED.topic], {"cleanup.policy": policy})).all()
                        self.policy_changes_count += 1
