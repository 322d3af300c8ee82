"""The ends of transactions, found from generated logs that a reader sees in any order."""

import random
from types import SimpleNamespace

import pytest

from odradek.sql.serving.subscriptions.commits import KafkaCommits
from tests.sampling import random_seed


def header(offset, producer_id, epoch, *, is_marker, transaction):
    return SimpleNamespace(
        producer_id=producer_id,
        producer_epoch=epoch,
        record_count=1,
        max_timestamp=transaction,
        transaction=transaction,
        is_control=lambda: is_marker,
        is_transactional=lambda: True,
        next_offset=lambda: offset + 1,
    )


class Logs:
    """Two producers write transactions to shared partitions. Each `step` appends one batch or one marker."""

    def __init__(self, rng, partition_count, bumps_epochs):
        self.logs = [[] for _ in range(partition_count)]
        self.transaction_count = 0
        self.is_stopping = False
        self._rng, self._bumps_epochs = rng, bumps_epochs
        self.producers = [self._produce(producer_id) for producer_id in range(rng.choice((1, 2)))]

    def _produce(self, producer_id):
        epoch = 0
        while not self.is_stopping:
            self.transaction_count += 1
            transaction = self.transaction_count
            written = self._rng.choices(self.logs, k=self._rng.randint(1, 4))
            for log in written:
                yield log.append(header(len(log), producer_id, epoch, is_marker=False, transaction=transaction))
            epoch += self._bumps_epochs
            for log in {id(log): log for log in reversed(written)}.values():
                yield log.append(header(len(log), producer_id, epoch, is_marker=True, transaction=transaction))

    def step(self):
        next(self._rng.choice(self.producers), None)

    def stable_end(self, number):
        log = self.logs[number]
        ended = {batch.transaction for batch in log if batch.is_control()}
        return next((offset for offset, batch in enumerate(log) if batch.transaction not in ended), len(log))


@pytest.mark.parametrize("bumps_epochs", [True, False])
def test_cuts_split_no_kafka_transaction_and_reach_the_end(bumps_epochs):
    first_seed = random_seed()
    for seed in range(first_seed, first_seed + 60):
        rng = random.Random(seed)
        logs = Logs(rng, rng.randint(1, 4), bumps_epochs)
        numbers, floor = range(len(logs.logs)), []
        for number in numbers:
            for _ in range(rng.randrange(8)):
                logs.step()
            floor.append(logs.stable_end(number))
        commits, positions, cuts = KafkaCommits(tuple(floor)), [0] * len(floor), []
        for turn in range(260):
            logs.is_stopping = turn > 120
            logs.step()
            number = rng.choice(numbers)
            end = rng.randint(positions[number], logs.stable_end(number)) if turn < 200 else logs.stable_end(number)
            commits.on_batches(number, logs.logs[number][positions[number] : end])
            positions[number] = end
            if commits.needs_watermarks(tuple(positions)):
                commits.on_watermarks(tuple(positions), tuple(map(len, logs.logs)))
            cuts += commits.take_cuts(tuple(positions))

        assert cuts[-1] == tuple(map(len, logs.logs)), f"seed {seed}"
        assert all(offset >= least for offset, least in zip(cuts[0], floor, strict=True)), f"seed {seed}"
        for cut in cuts:
            before = {batch.transaction for log, offset in zip(logs.logs, cut, strict=True) for batch in log[:offset]}
            after = {batch.transaction for log, offset in zip(logs.logs, cut, strict=True) for batch in log[offset:]}
            assert not before & after, f"seed {seed}"
        if bumps_epochs and len(logs.producers) == 1:
            in_snapshot = max((log[offset - 1].transaction for log, offset in zip(logs.logs, cuts[0], strict=True) if offset), default=0)
            assert len(cuts) - 1 == logs.transaction_count - in_snapshot, f"seed {seed}"
