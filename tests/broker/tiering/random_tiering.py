"""A topic whose segments are copied, read, expired and deleted while the store, the metadata topic and the leadership fail by a seed.

After every step each record between the log start and the highest remote offset, which is what the local disk may forget, has to be in the
store as it was written. When all faults have ended, the store has to have all closed segments, and nothing else.
`python -m tests.broker.tiering.random_tiering SEEDS` runs more seeds than CI does.
"""

from __future__ import annotations

import random
import sys
from collections.abc import Callable

from odradek.buckets.object_names import LOG, object_name
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.records.batch import decode_records, iterate_batches
from odradek.storage.log.log import Log
from odradek.storage.tiered.copying import candidates
from odradek.storage.tiered.remote_segment import SegmentState
from tests.broker.small_node import partition_record
from tests.broker.tiering.small_tiering import TOPIC, SmallTiering

STEPS = 60
SEGMENT_VALUES_MAX = 4
# Segments of the log that may stay when a size is the limit.
RETENTION_BYTES = 1_500
HEALING_MS = 120_000


class RandomTiering:
    """One run."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.rng = random.Random(seed)
        retention_bytes = self.rng.choice([-1, RETENTION_BYTES])
        self.small = SmallTiering(seed, LogConfiguration(remote_storage_enable=True, retention_bytes=retention_bytes))
        self.values: list[bytes] = []
        self.leader_epoch = 0

    @property
    def log(self) -> Log:
        return self.small.node.partition(TOPIC).log

    def run(self) -> None:
        steps: list[Callable[[], None]] = [
            self.add_segment,
            self.add_segment,
            self.wait,
            self.wait,
            self.fail,
            self.lead_anew,
            self.delete_records,
        ]
        for _ in range(STEPS):
            self.rng.choice(steps)()
            self.check_store()
        self.small.bucket.fault_ratio = self.small.metadata.fault_ratio = 0.0
        self.small.bucket.refusal = None
        self.small.run_for(HEALING_MS)
        self.check_store()
        self.check_nothing_else()
        self.small.close()

    def add_segment(self) -> None:
        values = [b"%d" % (len(self.values) + index) for index in range(self.rng.randint(1, SEGMENT_VALUES_MAX))]
        self.values += values
        self.small.add_segment(*values)

    def wait(self) -> None:
        self.small.run_for(self.rng.choice([1, 10, 300, 3_000, 30_000]))

    def fail(self) -> None:
        self.small.bucket.fault_ratio = self.rng.choice([0.0, 0.1, 0.5])
        self.small.metadata.fault_ratio = self.rng.choice([0.0, 0.0, 0.3])
        self.small.bucket.refusal = self.rng.choice([None, None, "404: no such bucket"])

    def lead_anew(self) -> None:
        """Another broker leads for a while, or none."""
        for leader in (2, 1):
            self.leader_epoch += 1
            self.small.node.replay(
                partition_record(
                    self.small.topic_id, leader=leader, replicas=(1,) if leader == 1 else (1, 2), leader_epoch=self.leader_epoch
                )
            )
            self.small.run_for(self.rng.choice([1, 2_000]))

    def delete_records(self) -> None:
        if self.rng.random() < 0.2:
            self.small.node.partition(TOPIC).delete_records_before(self.rng.randint(self.log.log_start_offset, self.log.high_watermark))

    def check_store(self) -> None:
        """All that may have left the local disk can be read."""
        offset = self.log.log_start_offset
        while offset <= self.log.highest_remote_offset:
            segment = self.small.remote.segment_at(self.log.leader_epochs.epoch_for_offset(offset), offset)
            assert segment is not None, f"offset {offset} has no remote segment"
            data = self.small.bucket.content[object_name(segment, LOG)]
            records = {record.offset: record.value for position, _ in iterate_batches(data) for record in decode_records(data, position)}
            for found in range(offset, segment.end_offset + 1):
                assert records[found] == self.values[found], f"offset {found} is not what was written"
            offset = segment.end_offset + 1

    def check_nothing_else(self) -> None:
        assert candidates(self.log, now_ms=0) == [], "closed segments were not copied"
        segments = self.small.remote.segments()
        assert {segment.state for segment in segments} <= {SegmentState.COPY_FINISHED}
        logs = [name for name in self.small.bucket.content if name.endswith(".log")]
        assert len(logs) == len(segments), f"{len(logs)} logs are stored of {len(segments)} segments"
        assert len(self.small.bucket.content) == 5 * len(segments)


def main() -> None:
    """Run so many seeds as the command line says, from a random one on."""
    first = random.SystemRandom().randrange(1 << 30)
    for seed in range(first, first + int(sys.argv[1])):
        try:
            RandomTiering(seed).run()
        except BaseException:
            print(f"seed {seed} failed", flush=True)
            raise
    print(f"{sys.argv[1]} seeds from {first} on")


if __name__ == "__main__":
    main()
