"""The pure parts of `Consumer.process`: the scheduler against a plain list, the commit's metadata, the limits, and the retry policy."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.client import ConsumerRecord, Misuse, Retry, TopicPartition
from odradek.client.consumer.core.positions import Positions
from odradek.client.processing.core import finished_offsets as finished
from odradek.client.processing.core.backlog import Backlog
from odradek.client.processing.core.finished_offsets import FinishedOffsets
from odradek.client.processing.core.options import ProcessOptions
from odradek.client.processing.core.scheduler import Job, Scheduler
from tests.sampling import random_seed


def test_scheduler_starts_the_oldest_job_that_no_earlier_one_of_its_lane_precedes():
    rng = random.Random(random_seed())
    for _ in range(100):
        concurrency = rng.randint(1, 5)
        scheduler = Scheduler(concurrency)
        jobs, running, suspended = [], [], []
        for _ in range(200):
            action = rng.choice(["add", "add", "start", "start", "finish", "suspend", "resume", "abandon"])
            if rng.random() < 0.02:
                selected = {job for job in jobs if rng.random() < 0.3}
                scheduler.withdraw(selected.__contains__)
                jobs = [job for job in jobs if job in running or job not in selected]
            elif action == "add":
                jobs.append(Job(rng.choice([None, "a", "b", "c", "d"])))
                scheduler.add(jobs[-1])
            elif action == "start":
                holders = [job for index, job in enumerate(jobs) if job.lane is None or all(job.lane != it.lane for it in jobs[:index])]
                ready = [job for job in holders if job not in running and job not in suspended][: concurrency - len(running)]
                assert scheduler.startable_count == len(ready)
                assert scheduler.start_next() is (ready[0] if ready else None)
                running += ready[:1]
            elif action == "resume" and suspended:
                scheduler.resume(suspended.pop(rng.randrange(len(suspended))))
            elif action == "abandon" and suspended:
                job = suspended.pop(rng.randrange(len(suspended)))
                jobs = [other for other in jobs if other is not job]
                scheduler.abandon(job)
            elif action == "finish" and running:
                job = running.pop(rng.randrange(len(running)))
                jobs.remove(job)
                scheduler.finish(job)
            elif action == "suspend" and running:
                suspended.append(running.pop(rng.randrange(len(running))))
                scheduler.suspend(suspended[-1])


@st.composite
def progresses(draw):
    start = draw(st.sampled_from([0, 7, 2**62]))
    count = draw(st.sampled_from([1, 10, 5_000, 10**9]))
    unfinished = draw(st.frozensets(st.integers(start, start + count - 1), max_size=300))
    return FinishedOffsets(start, start + count, unfinished, draw(st.integers(-1, 5)))


@given(progresses(), st.sampled_from([0, 21, 25, 100, 3_057]))
def test_metadata_fits_its_limit_and_never_calls_an_unfinished_record_finished(progress, bytes_max):
    data = finished.encode(progress, bytes_max)
    decoded = finished.decode(data, progress.start) or ()
    near = {offset + step for offset in (*progress.unfinished, progress.start, progress.end) for step in (-1, 0, 1)}
    claimed = {offset for offset in near if offset in decoded}
    expected = {offset for offset in near if offset in progress}
    assert len(data) <= bytes_max
    if finished.size_bound(len(progress.unfinished), progress.end - progress.start) <= bytes_max:
        assert claimed == expected
    else:
        assert claimed <= expected


@pytest.mark.parametrize("metadata", ["", "checkpoint 7", "odradek-finished:1:", "odradek-finished:1:é!", "odradek-finished:2:AAAA"])
def test_foreign_metadata_lists_no_finished_records(metadata):
    assert finished.from_metadata(metadata, 0) is None


def test_metadata_does_not_apply_to_another_offset():
    metadata = finished.to_metadata(FinishedOffsets(5, 9, frozenset({5}), 0), 100)
    assert (finished.from_metadata(metadata, 5), finished.from_metadata(metadata, 0)) == (FinishedOffsets(5, 9, frozenset({5}), 0), None)


class Reader:
    """Feeds numbered records to a backlog, as the consumer does."""

    def __init__(self, partition_count=1, **limits):
        defaults = {"buffer_records": 20_000, "buffer_bytes": 64 << 20}
        options = ProcessOptions(concurrency=1, order="key", retry=None, timeout_s=None, dead_letter=None, **defaults | limits)
        self.positions = Positions()
        self.backlog = Backlog(options, self.positions)
        self.positions.assign(TopicPartition("orders", index) for index in range(partition_count))
        for state in self.positions.states():
            state.seek(0, 0)
        self.partitions = [self.backlog.of(state) for state in self.positions.states()]

    def fill(self, partition, value=b"", leader_epoch=0, total_max=10**9):
        state = partition.state
        while count := self.backlog.allowance(partition, min(500, total_max - state.position)):
            records = [ConsumerRecord("orders", 0, state.position + step, 0, None, value) for step in range(count)]
            position = state.position + self.backlog.take(partition, records, leader_epoch)
            resumed_from = state.resumed_from
            state.seek(position, leader_epoch)
            state.resumed_from = resumed_from

    def commit(self):
        return self.backlog.commits(self.positions.offsets())[TopicPartition("orders", 0)]


def test_stuck_partitions_leave_space_for_the_others():
    reader = Reader(10, buffer_records=1_000)
    for partition in reader.partitions:
        reader.fill(partition)
    assert [len(partition.jobs) for partition in reader.partitions] == [250, 125, 63] + [50] * 7


def test_bytes_limit_a_partition_but_a_single_large_record_fits():
    reader = Reader(2, buffer_bytes=10_000)
    reader.fill(reader.partitions[0], bytes(1_000))
    reader.fill(reader.partitions[1], bytes(50_000))
    assert [len(partition.jobs) for partition in reader.partitions] == [3, 1]


def test_every_finished_record_is_in_the_metadata_however_the_records_finish():
    rng = random.Random(random_seed())
    reader = Reader()
    (partition,) = reader.partitions
    for _ in range(12):
        reader.fill(partition)
        for job in [job for job in list(partition.jobs)[1:] if rng.random() < 0.6]:
            reader.backlog.finish(job)
        commit = reader.commit()
        decoded = finished.from_metadata(commit.metadata, commit.offset)
        unfinished = [offset for offset in range(partition.state.position) if offset not in decoded]
        assert len(commit.metadata) <= 4_096
        assert (commit.offset, unfinished) == (0, [job.record.offset for job in partition.jobs])


@pytest.mark.parametrize(("leader_epoch", "expected"), [(3, [0, 4, 6, 7]), (4, list(range(8)))], ids=["same log", "rewritten log"])
def test_next_owner_skips_finished_records_unless_a_newer_leader_wrote_them(leader_epoch, expected):
    first = Reader()
    first.fill(first.partitions[0], leader_epoch=3, total_max=6)
    for job in [job for job in first.partitions[0].jobs if job.record.offset not in (0, 4)]:
        first.backlog.finish(job)
    second = Reader()
    (partition,) = second.partitions
    partition.state.resume_from(first.commit())
    second.fill(partition, leader_epoch=leader_epoch, total_max=8)
    assert [job.record.offset for job in partition.jobs] == expected


def test_retry_doubles_its_delay_up_to_the_maximum():
    retry = Retry(attempts=6, backoff_s=1, backoff_max_s=5)
    delays = [retry.delay_s(OSError(), failed, random.Random(failed)) for failed in range(1, 7)]
    assert delays == [pytest.approx(seconds, rel=0.2) for seconds in (1, 2, 4, 5, 5)] + [None]


@pytest.mark.parametrize("final", [LookupError, (ValueError, KeyError), lambda error: "gone" in str(error)])
def test_final_errors_are_not_retried(final):
    retry = Retry(attempts=None, final=final)
    assert retry.delay_s(KeyError("gone"), 1, random.Random()) is None
    assert retry.delay_s(OSError(), 10**6, random.Random()) is not None


@pytest.mark.parametrize(
    "arguments",
    [{"attempts": 0}, {"attempts": 2.5}, {"backoff_s": -1}, {"backoff_s": float("nan")}, {"backoff_s": 60}, {"final": [KeyError]}],
    ids=str,
)
def test_invalid_retry_is_rejected(arguments):
    with pytest.raises(Misuse, match=next(iter(arguments))):
        Retry(**arguments)
