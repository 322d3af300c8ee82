"""Recovery keeps the intact batches after an invalid one: in the log after bit rot, and otherwise in `.truncated` files."""

import json
import random

import pytest

from odradek.records.batch import iterate_batches
from odradek.records.control import ControlType
from odradek.records.end_marker import encode_end_marker
from odradek.records.header import HEADER_SIZE, MAGIC_POSITION
from odradek.storage.directories.log_copy import LogCopy
from odradek.storage.directories.log_removal import is_file_of_log
from odradek.storage.errors import KnownCorruption
from odradek.storage.producers.snapshot import encode_snapshot
from tests.storage.building import LOG_PATH, START_MS, Shelf, batch, idempotent, small_segments
from tests.storage.machine import FIRST, Machine
from tests.support.shell_line import run_line

SEGMENT = f"{LOG_PATH}/{0:020}.log"
ABORT = encode_end_marker(ControlType.ABORT, coordinator_epoch=0, producer_id=7, producer_epoch=0, timestamp=START_MS)
TRANSACTION = [batch("before"), idempotent(0, 3, is_transactional=True), ABORT, batch("after")]
LARGE = [batch(b"%d" % number * 2_000) for number in range(8)]


class Crashed(Machine):
    """An unflushed log with a new leader epoch for each batch. Tests change `content`, which is its first segment."""

    def __init__(self, batches, segment_bytes=1 << 20):
        super().__init__()
        self.configuration = small_segments(segment_bytes)
        shelf = Shelf(self.configuration, self.filesystem)
        for epoch, data in enumerate(batches):
            shelf.append_batch(data, leader_epoch=epoch)
        self.original = shelf.log
        self.content = bytearray(self.filesystem.read_bytes(SEGMENT))
        self.starts = [found.position for found in iterate_batches(bytes(self.content))]

    def recover(self):
        self.filesystem.write_bytes(SEGMENT, bytes(self.content), sync=False)
        self.logs = self.look()
        self.logs.is_repairable = True
        self.logs.open_existing(lambda topic: self.configuration)
        return self.logs.get(FIRST)

    def saved(self, directory=LOG_PATH):
        files = sorted(self.logs.truncated_files.get(FIRST, ()))
        return {file.name: self.filesystem.read_bytes(f"{directory}/{file.name}") for file in files}


def state_of(log):
    producers = encode_snapshot(log.producers.entries.values())
    return log.log_end_offset, list(log.leader_epochs.entries), producers, log.aborted_transactions(0, log.log_end_offset)


def test_any_wrong_byte_in_the_records_keeps_the_log_with_its_producers_transactions_and_epochs():
    for position in range(HEADER_SIZE, len(TRANSACTION[1])):
        crashed = Crashed(TRANSACTION)
        expected = state_of(crashed.original)
        crashed.content[crashed.starts[1] + position] ^= random.Random(position).randrange(1, 256)

        log = crashed.recover()

        assert state_of(log) == expected, position
        assert [(damage.first_offset, damage.end_offset) for damage in log.known_damage()] == [(1, 4)]
        assert (crashed.filesystem.read_bytes(SEGMENT), crashed.saved()) == (crashed.content, {})
        with pytest.raises(KnownCorruption):
            log.read(2, 1 << 20)


@pytest.mark.parametrize(
    ("index", "positions"), [(1, range(8, 12)), (1, range(MAGIC_POSITION, HEADER_SIZE)), (2, range(HEADER_SIZE, len(ABORT)))]
)
def test_corrupt_header_or_marker_is_never_replayed_and_the_tail_is_saved(index, positions):
    for position in positions:
        crashed = Crashed(TRANSACTION)
        crashed.content[crashed.starts[index] + position] ^= 4

        log = crashed.recover()

        assert state_of(log) == state_of(Crashed(TRANSACTION[:index]).original), position
        assert list(crashed.saved().values()) == [crashed.content[crashed.starts[index] :]]


@pytest.mark.parametrize("sector", [bytes(512), random.Random(1).randbytes(512)], ids=["zeros", "stale data"])
def test_torn_sector_truncates_the_log_and_the_dump_prints_the_later_records(sector, tmp_path):
    crashed = Crashed(LARGE, segment_bytes=11_000)
    crashed.content[2560:3072] = crashed.content[6144:6656] = sector

    log = crashed.recover()

    assert (log.log_end_offset, log.damage) == (1, ())
    printed = []
    for name, content in crashed.saved().items():
        (tmp_path / name).write_bytes(content)
        printed += run_line(f"odradek log dump {tmp_path / name} --records --output json").out.splitlines()
    assert [json.loads(line)["contents"][0]["offset"] for line in printed] == [4, 5, 6, 7]


def test_lost_sector_that_differs_in_one_byte_counts_as_torn():
    crashed = Crashed([batch(bytes(1_000) + b"!" + bytes(1_000)), batch("after")])
    crashed.content[crashed.content.index(b"!", 512)] = 0

    assert crashed.recover().log_end_offset == 0


def test_torn_last_batch_leaves_no_file():
    crashed = Crashed(LARGE)
    del crashed.content[-10:]

    assert (crashed.recover().log_end_offset, crashed.saved()) == (7, {})


def test_full_disk_opens_the_log_and_still_records_the_loss():
    crashed = Crashed(LARGE)
    crashed.content[MAGIC_POSITION] = 9
    crashed.filesystem.usable = 0

    assert crashed.recover().log_end_offset == 0
    assert list(crashed.saved().values()) == [b""]


def test_saved_file_belongs_to_its_log():
    crashed = Crashed(LARGE)
    crashed.content[MAGIC_POSITION] = 9
    crashed.recover()

    LogCopy(crashed.filesystem, LOG_PATH, "/other/orders-0").catch_up({})

    ((name, content),) = crashed.saved("/other/orders-0").items()
    assert content == crashed.content
    assert is_file_of_log(name)
