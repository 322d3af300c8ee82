"""Checks the handler calls of a group that runs `Consumer.process`. The simulator and the run with real processes share it.

A record's value says what its handler does, so the expected outcome does not depend on the code under test. The guarantees:

- Nothing is lost: each good record succeeds, and exactly the bad ones are dead letters.
- A commit, with its metadata, covers only finished records.
- A call starts only after the previous record of its lane has finished, and while no other call of that lane runs.
  A batch may have both records, in that order.
- A record that succeeded is repeated only if its member was then killed or evicted.
- A member starts no more calls than its rate allows, and none during a delay that its service has requested.
"""

from collections import defaultdict
from contextlib import contextmanager
from itertools import pairwise
from typing import NamedTuple

from odradek.client import Retry
from tests.simulator.checkers.history import BrokenPromise

GOOD, SLOW, FLAKY, POISON, UNREADABLE = "good", "slow", "flaky", "poison", "unreadable"
KIND_WEIGHTS = {GOOD: 85, SLOW: 3, FLAKY: 8, POISON: 2, UNREADABLE: 2}
STARTED, SUCCEEDED, FAILED, CANCELLED = "started", "succeeded", "failed", "cancelled"
KILLED, EVICTED = "killed", "evicted"
RETRY = Retry(attempts=None, backoff_s=0.05, backoff_max_s=0.5, final=KeyError)


class Event(NamedTuple):
    """`position` is a partition and an offset, or None if the event concerns the member. The records of a batch share `batch`."""

    time: float
    member: str
    kind: str
    position: tuple[int, int] | None = None
    batch: int | None = None


def drawn_record(rng, key_count):
    """A key and a value. One key is busy, and some records have none."""
    key = rng.choices(["busy", None, f"key{rng.randrange(key_count)}"], [15, 5, 80])[0]
    return key, rng.choices(list(KIND_WEIGHTS), KIND_WEIGHTS.values())[0]


def deserialize(data):
    if data.decode() == UNREADABLE:
        raise ValueError("this is not an order")
    return data.decode()


def duration_s(kind, rng, slow_s):
    return rng.uniform(0, slow_s if kind == SLOW else slow_s / 50)


@contextmanager
def recorded_call(record, rng, note):
    """Surrounds the wait of a handler, and then fails as the record's value demands. `note` takes a kind of event and the position."""
    position = record.partition, record.offset
    note(STARTED, position)
    outcome = CANCELLED
    try:
        yield
        outcome = FAILED
        if record.value == POISON:
            raise KeyError("sku")
        if record.value == FLAKY and rng.random() < 0.6:
            raise ConnectionError("the service is unavailable")
        outcome = SUCCEEDED
    finally:
        note(outcome, position)


def content(key, value):
    return key and key.decode(), value.decode()


def origin(dead_letter_headers):
    headers = dict(dead_letter_headers)
    return int(headers["__connect.errors.partition"]), int(headers["__connect.errors.offset"])


def check_commit(events, records, partition, offset, finished_past_offset):
    """`records` maps positions to keys and values. `finished_past_offset` is the decoded metadata, or empty."""
    succeeded = {event.position for event in events if event.kind == SUCCEEDED}
    for position, (_, kind) in records.items():
        is_covered = position[0] == partition and (position[1] < offset or position[1] in finished_past_offset)
        if is_covered and kind not in (POISON, UNREADABLE) and position not in succeeded:
            raise BrokenPromise("commits only finished records", f"the commit of offset {offset} covers {position}")


def check_history(events, records, dead_letters, order):
    """`dead_letters` maps original positions to keys and values. Return the number of repeated successes."""
    events = sorted(events, key=lambda event: event.time)
    bad = {position: record for position, record in records.items() if record[1] in (POISON, UNREADABLE)}
    if dead_letters != bad:
        raise BrokenPromise("dead letters", f"these differ: {sorted(dead_letters.items() ^ bad.items(), key=str)[:5]}")
    succeeded = {event.position for event in events if event.kind == SUCCEEDED}
    if lost := records.keys() - bad.keys() - succeeded:
        raise BrokenPromise("nothing is lost", f"{len(lost)} records never succeeded, such as {min(lost)}")
    lanes = {position: _lane(position, key, order) for position, (key, _) in records.items()}
    _check_order(events, records, lanes)
    _check_exclusion(events, lanes)
    return _check_repeats(events)


def check_outage(dead_letters):
    if good := [position for position, (_, kind) in dead_letters.items() if kind not in (POISON, UNREADABLE)]:
        raise BrokenPromise("an outage causes no dead letter", f"{len(good)} good records are dead letters, such as {min(good)}")


def check_pace(starts_s, requested_delays, rate):
    """`starts_s` has the start times of one member's calls. A requested delay is a start and an end."""
    for first_s, last_s in zip(starts_s, starts_s[rate + 2 :], strict=False):
        if last_s - first_s < 1:
            raise BrokenPromise("rate limit", f"{rate + 3} calls started from {first_s} to {last_s}")
    for start_s, end_s in requested_delays:
        if early := [time_s for time_s in starts_s if start_s < time_s < end_s]:
            raise BrokenPromise("Retry-After", f"a call started at {early[0]}, during the delay from {start_s} to {end_s}")


def _lane(position, key, order):
    if order == "partition":
        return position[0]
    if order == "key" and key is not None:
        return position[0], key
    return position


def _check_order(events, records, lanes):
    by_lane = defaultdict(list)
    for position in sorted(records):
        if records[position][1] != UNREADABLE:
            by_lane[lanes[position]].append(position)
    previous = {later: earlier for positions in by_lane.values() for earlier, later in pairwise(positions)}
    finished = {None}
    latest_batch = {}
    for event in events:
        if event.kind == STARTED:
            earlier = previous.get(event.position)
            follows_in_batch = event.batch is not None and latest_batch.get(earlier) == event.batch
            if earlier not in finished and not follows_in_batch:
                raise BrokenPromise("order", f"{event} precedes the end of {earlier}")
            latest_batch[event.position] = event.batch
        if event.kind == SUCCEEDED or (event.kind == FAILED and event.batch is None and records[event.position][1] == POISON):
            finished.add(event.position)


def _check_exclusion(events, lanes):
    running = {}
    for event in events:
        if event.kind == KILLED:
            running = {lane: call for lane, call in running.items() if call.member != event.member}
        elif event.kind == STARTED:
            other = running.setdefault(lanes[event.position], event)
            if other is not event and (event.batch is None or event.batch != other.batch):
                raise BrokenPromise("one call per lane", f"{event} overlaps {other}")
        elif event.position is not None:
            running.pop(lanes[event.position], None)


def _check_repeats(events):
    last_trouble = {event.member: event.time for event in events if event.kind in (KILLED, EVICTED)}
    successes, repeat_count = {}, 0
    for event in events:
        earlier = successes.get(event.position)
        if event.kind == STARTED and earlier is not None:
            if last_trouble.get(earlier.member, earlier.time - 1) < earlier.time:
                raise BrokenPromise("no repeat without a kill", f"{event} repeats {earlier}")
            repeat_count += 1
        elif event.kind == SUCCEEDED:
            successes[event.position] = event
    return repeat_count
