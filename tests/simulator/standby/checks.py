"""The guarantees of a standby, checked against what the applications were told and what consumers can read."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from odradek.base.identifiers import TopicPartition
from odradek.client.errors import ClientError
from odradek.config.broker.dynamic import merged_settings
from odradek.config.topic.followed_defaults import FOLLOWED_DEFAULTS, followed_defaults
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_offsets import recorded_point
from odradek.metadata.standby_state import INHERITED_DEFAULT, POINT_MS, STANDBY, standby_state, standby_values, values_under
from odradek.standby.snapshot import copied_topics
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.standby.region import PATIENCE_S, PAUSE_S, Region, StoredRecord
from tests.simulator.standby.workload import (
    BANK,
    CREDITS,
    DEBITS,
    ORDERS,
    PARTITIONS,
    STATE,
    Acknowledged,
    Step,
    Workload,
    number_of,
    state_after,
)

CAUSALITY: Final = "no record without the ones that it depends on"
WHOLE_TRANSACTIONS: Final = "no split transaction"
OFFSETS_MATCH: Final = "no offset ahead of its data"
WHOLE_STATE: Final = "a compacted topic has its state at the point"
NO_LOSS: Final = "a planned switch loses nothing"
POINT_AGE: Final = "the point has everything that was acknowledged before its time"
NOTHING_BEYOND: Final = "a standby shows nothing beyond its point"
SAME_CONTENTS: Final = "a standby equals its primary"
DIVERGENT_SAVED: Final = "a rejoin saves what it removes"
COPIED_SAVED: Final = "a promotion saves what it removes"
ONLY_ROLE_CHANGES: Final = "a failover changes nothing but the role"
SECOND_FOLLOWS: Final = "a second standby follows the promoted one"
RECOVERS: Final = "a full standby follows again"
LEASE_LASTS: Final = "an offline partition ends no lease"
ROTATION_COVERS: Final = "a retired password works in no cluster"
BOTH_REPORT: Final = "two primaries report each other"
LOST_SAVED: Final = "a standby saves what its primary has lost"
# The coordinators of an idle primary can still finish a transaction.
CATCH_UPS_MAX: Final = 3


class Contents(NamedTuple):
    """The committed records and the bank's offsets of a region without open transactions."""

    records: Mapping[TopicPartition, Sequence[StoredRecord]]
    offsets: Mapping[TopicPartition, int]

    def numbers(self, *partitions: TopicPartition) -> list[int]:
        return sorted(number_of(record.value) for partition in partitions for record in self.records[partition])

    @property
    def state(self) -> dict[str, int]:
        return {key: number_of(value) for key, value in latest_values(self.records[STATE]).items()}


def latest_values(records: Sequence[StoredRecord]) -> dict[str, str]:
    latest = {record.key: record.value for record in records}
    return {key: value for key, value in latest.items() if value is not None}


async def settled_contents(region: Region) -> Contents:
    """Wait until the open transactions have ended, and read everything. No application may be running."""
    deadline_s = asyncio.get_running_loop().time() + PATIENCE_S
    for partition in PARTITIONS:
        while (ends := await region.ends(partition))[1] < ends[2]:
            if asyncio.get_running_loop().time() > deadline_s:
                raise BrokenPromise("open transactions end", f"{partition} of {region.name} has the offsets {ends}")
            await asyncio.sleep(PAUSE_S)
    offsets = await stable_offsets(region)
    return Contents({partition: await region.read(partition) for partition in PARTITIONS}, offsets)


async def stable_offsets(region: Region) -> Mapping[TopicPartition, int]:
    """The bank's committed offsets, once no transaction has any pending."""
    async with asyncio.timeout(PATIENCE_S):
        while True:
            with suppress(ClientError):
                async with region.consumer(
                    {"group.id": BANK, "enable.auto.commit": False, "isolation.level": "read_committed"}
                ) as consumer:
                    return await consumer.committed(ORDERS)
            await asyncio.sleep(PAUSE_S)


def check_consistent(contents: Contents) -> int:
    """Check that the contents are those of one instant, and return how many steps the chain had taken by then."""
    debits, credits = contents.numbers(DEBITS), contents.numbers(CREDITS)
    if debits != credits:
        raise BrokenPromise(WHOLE_TRANSACTIONS, f"only one side has the transfers {sorted(set(debits) ^ set(credits))}")
    consumed = []
    for partition in ORDERS:
        records, offset = contents.records[partition], contents.offsets.get(partition, 0)
        if offset > len(records):
            raise BrokenPromise(OFFSETS_MATCH, f"the bank's offset in {partition} is {offset}, but it has {len(records)} records")
        consumed += [number_of(record.value) for record in records[:offset]]
    if sorted(consumed) != debits:
        raise BrokenPromise(
            OFFSETS_MATCH, f"the offsets {dict(contents.offsets)} and the transfers differ in {sorted(set(consumed) ^ set(debits))}"
        )
    orders = contents.numbers(*ORDERS)
    steps_count = orders[-1] + 1 if orders else 0
    if orders != [number for number in range(steps_count) if number % 3 < 2]:
        raise BrokenPromise(CAUSALITY, f"the orders have a gap or a duplicate: {orders[-20:]}")
    # The last step may be in `state`.
    for count in (steps_count + 1, steps_count) if steps_count % 3 == 2 else (steps_count,):
        if contents.state == state_after(count):
            return count
    raise BrokenPromise(
        WHOLE_STATE, f"after {steps_count} steps, it differs in {contents.state.items() ^ state_after(steps_count).items()}"
    )


def check_nothing_lost(contents: Contents, steps_count: int, workload: Workload) -> None:
    if workload.steps and workload.steps[-1].step.number >= steps_count:
        raise BrokenPromise(NO_LOSS, f"step {workload.steps[-1].step.number} was acknowledged, but there are only {steps_count}")
    if lost := workload.transfers - set(contents.numbers(DEBITS)):
        raise BrokenPromise(NO_LOSS, f"the committed transfers {sorted(lost)} are missing")


def check_point_age(steps_count: int, workload: Workload, point_ms: int) -> None:
    lost = [done.step.number for done in workload.steps if done.at_ms < point_ms and done.step.number >= steps_count]
    if lost:
        raise BrokenPromise(POINT_AGE, f"the steps {lost} are missing")


def check_seen(contents: Contents, seen: Mapping[TopicPartition, Sequence[StoredRecord]]) -> None:
    """`seen` is what a consumer had read from the standby before its promotion."""
    for partition, records in seen.items():
        if list(contents.records[partition][: len(records)]) != list(records):
            raise BrokenPromise(NOTHING_BEYOND, f"a consumer read {records[-1]} from {partition}, which the promotion has removed")


async def check_saved(
    former: Region, steps: Sequence[Acknowledged], steps_count: int, survivors: Mapping[TopicPartition, Sequence[StoredRecord]] | None
) -> list[Acknowledged]:
    """Check that the steps that the promotion has lost are in the former primary's files, and return them.

    `survivors` are the records that it still had after a power loss or a restore.
    """
    lost = [done for done in steps if done.step.number >= steps_count]
    if survivors is not None:
        lost = [done for done in lost if done.record in survivors[done.step.partition]]
    return await _check_in_files(DIVERGENT_SAVED, former, lost, steps)


async def check_copied_saved(
    promoted: Region, copied_ends: Mapping[TopicPartition, int], steps: Sequence[Acknowledged], steps_count: int
) -> list[Acknowledged]:
    """Check that the steps that the standby had copied, and its promotion has removed, are in its files, and return them."""
    removed = [done for done in steps if done.step.number >= steps_count and done.offset < copied_ends.get(done.step.partition, 0)]
    return await _check_in_files(COPIED_SAVED, promoted, removed, steps)


async def _check_in_files(
    guarantee: str, region: Region, removed: Sequence[Acknowledged], steps: Sequence[Acknowledged]
) -> list[Acknowledged]:
    """Compaction can remove a record of `state` that a later step has replaced, even one that was not acknowledged."""
    if not removed:
        return []
    sent = [*(done.step for done in steps), Step(steps[-1].step.number + 1)]
    latest = {step.written_key: step for step in sent if step.partition == STATE}
    required = [done for done in removed if done.step.partition != STATE or latest[done.step.written_key] == done.step]
    saved = await region.saved_records()
    if missing := [done.record for done in required if done.record not in saved.get(done.step.partition, ())]:
        raise BrokenPromise(guarantee, f"no file of {region.name} has {missing}")
    return required


async def check_lost_by_primary_saved(
    follower: Region, before: Mapping[TopicPartition, Sequence[StoredRecord]], after: Mapping[TopicPartition, Sequence[StoredRecord]]
) -> None:
    """`before` are the records that the standby had when its primary lost power, and `after` those that the primary has kept."""
    saved = await follower.saved_records()
    for partition, records in before.items():
        latest = {record.key: record for record in records}.values() if partition == STATE else records
        lost = [record for record in latest if record not in after[partition] and record.value is not None]
        if missing := [record for record in lost if record not in saved.get(partition, ())]:
            raise BrokenPromise(LOST_SAVED, f"no file of {follower.name} has {missing} of {partition}")


def shared_settings(region: Region) -> dict[str, object]:
    """The users, ACLs, quotas and broker defaults for topics. They are equal in both regions, unless one has its own users or ACLs."""
    image = region.image
    cluster_wide = image.configs.of_cluster()
    inherited = values_under(image, INHERITED_DEFAULT)
    return {
        "users": dict(image.scram.credentials),
        "ACLs": dict(image.acls.entries),
        "quotas": image.client_quotas,
        "effective defaults": followed_defaults(merged_settings(region.nodes[0].settings, cluster_wide)),
        "dynamic defaults": {name: value for name, value in cluster_wide.items() if name in FOLLOWED_DEFAULTS and name not in inherited},
    }


def check_same_settings(guarantee: str, expected: Mapping[str, object], region: Region) -> None:
    for kind, found in shared_settings(region).items():
        if found != expected[kind]:
            raise BrokenPromise(guarantee, f"the {kind} of {region.name} are {found} instead of {expected[kind]}")


async def check_equal(primary: Region, follower: Region) -> None:
    """Compare the settings, all topics and their records, after the standby has caught up with an idle primary."""
    check_same_settings(SAME_CONTENTS, shared_settings(primary), follower)
    described = [_described(region.image) for region in (primary, follower)]
    if described[0] != described[1]:
        raise BrokenPromise(SAME_CONTENTS, f"the topics differ: {described}")
    for name, (_, partitions_count, configs) in described[0].items():
        for partition in (TopicPartition(name, index) for index in range(partitions_count)):
            is_compacted = configs.get("cleanup.policy") == "compact"
            found = await _contents_of_both(primary, follower, partition, is_compacted=is_compacted)
            for _ in range(CATCH_UPS_MAX if name.startswith("__") else 0):
                if found[0] != found[1]:
                    await follower.catch_up()
                    found = await _contents_of_both(primary, follower, partition, is_compacted=is_compacted)
            if found[0] != found[1]:
                raise BrokenPromise(
                    SAME_CONTENTS,
                    f"{partition} has {_only_in(*found)} only on the primary, and {_only_in(*found[::-1])} only on the standby",
                )


async def _contents_of_both(primary: Region, follower: Region, partition: TopicPartition, *, is_compacted: bool) -> list[Sequence[object]]:
    found = [await region.read(partition) for region in (primary, follower)]
    return [sorted(latest_values(records).items()) if is_compacted else records for records in found]


def _only_in(records: Sequence[object], others: Sequence[object]) -> list[object]:
    return [record for record in records if record not in others][:10]


def _described(image: MetadataImage) -> dict[str, tuple[bytes, int, dict[str, str]]]:
    return {
        topic.name: (
            topic.id,
            len(topic.partitions),
            {k: v for k, v in image.configs.of_topic(topic.name).items() if not _is_of_tiering(k)},
        )
        for topic in sorted(copied_topics(image), key=lambda topic: topic.name)
    }


def _is_of_tiering(name: str) -> bool:
    return name.startswith(("remote.", "local."))


class PointWitness:
    """Collects every point that a standby records, as a subscriber of its nodes' metadata."""

    def __init__(self) -> None:
        # By the primary's cluster id and the point's time.
        self._ends: dict[tuple[str, str], dict[TopicPartition, int]] = {}

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        state, point_ms = standby_state(image), standby_values(image).get(POINT_MS, "")
        if state.role == STANDBY and state.has_point and (state.peer_id, point_ms) not in self._ends:
            names = image.topics.by_id
            points = recorded_point(image).items()
            self._ends[state.peer_id, point_ms] = {
                TopicPartition(names[topic_id].name, index): point.end for (topic_id, index), point in points
            }

    def check(self, primary: Region, steps: Sequence[Acknowledged]) -> int:
        """Check that each point of `primary` since the last call has a prefix of `steps`. Return the number of points."""
        collected = {point_ms: ends for (primary_id, point_ms), ends in self._ends.items() if primary_id == primary.cluster_id}
        self._ends = {}
        for point_ms, ends in collected.items():
            included = [done.offset < ends.get(done.step.partition, 0) for done in steps]
            if included != sorted(included, reverse=True):
                missing = steps[included.index(False)].step.number
                raise BrokenPromise(CAUSALITY, f"the point of {point_ms} lacks step {missing}, but has a later one")
        return len(collected)
