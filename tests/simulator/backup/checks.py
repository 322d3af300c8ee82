"""The guarantees of a backup, beyond those that it shares with a standby's point (`standby/checks.py`)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from odradek.backup.errors import BackupError
from odradek.backup.format import Entry
from odradek.backup.names import ObjectName
from odradek.backup.reader import HistoryReader
from odradek.base.identifiers import TopicPartition
from tests.simulator.backup.journals import EXPIRING, FLIPPED, Written
from tests.simulator.backup.points import Restored
from tests.simulator.backup.services import Span
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.standby.checks import latest_values
from tests.simulator.standby.region import Region, StoredRecord
from tests.simulator.standby.workload import Acknowledged

NOTHING_MISSING: Final = "a point has everything that was acknowledged before it"
NOTHING_LATER: Final = "a point has nothing from after it"
SAME_RECORDS: Final = "a point has the records that were written"
STAYS_DELETED: Final = "a deleted key does not come back"
RESTORABLE: Final = "every listed point can be restored"
WHOLE_WINDOW: Final = "every point of the window is listed"
IN_ORDER: Final = "the points are listed in the order in which they were taken"
NO_OVERWRITE: Final = "no object is overwritten"
BOUNDED: Final = "the bucket keeps only the window"
ERASED: Final = "an erased value leaves the bucket"
RESUMES: Final = "points resume after the faults"
ONE_HISTORY: Final = "a point has one history of a log that has lost records"
SAME_CONTENTS: Final = "a point of an idle cluster equals it"
SAME_CLUSTER: Final = "a restored cluster equals its point"


def check_objects_listed(reader: HistoryReader, name: ObjectName) -> None:
    """This is cheap enough for every point."""
    try:
        entry = reader.open(name, Entry).header
        reader.listed(entry.base)
        list(reader.entries_of(entry))
    except BackupError as error:
        raise BrokenPromise(RESTORABLE, f"{name}: {error}") from error


def check_steps(name: ObjectName, span: Span, steps_count: int, steps: Sequence[Acknowledged]) -> None:
    """The chain sends a step only after the previous one was acknowledged."""
    if steps_count < len(steps) and steps[steps_count].at_ms < span.requested_ms:
        raise BrokenPromise(NOTHING_MISSING, f"{name} lacks step {steps_count}")
    # A last step in `state` that changes nothing may be counted although the point lacks it.
    if steps_count > 2 and steps[steps_count - 3].at_ms > span.returned_ms:
        raise BrokenPromise(NOTHING_LATER, f"{name} has step {steps_count - 2}")


def check_journals(restored: Restored, span: Span, journals: Mapping[TopicPartition, Sequence[Written]]) -> None:
    name = restored.state.name
    for partition, written in journals.items():
        start, _, end, _ = restored.offsets[partition]
        found = list(restored.contents.records[partition])
        if end < len(written) and (written[end].acknowledged_ms or span.requested_ms) < span.requested_ms:
            raise BrokenPromise(NOTHING_MISSING, f"{name} lacks offset {end} of {partition}")
        if end and written[end - 1].sent_ms > span.returned_ms:
            raise BrokenPromise(NOTHING_LATER, f"{name} has offset {end - 1} of {partition}")
        expected = [entry.record for entry in written[start:end]]
        if partition == FLIPPED:
            if revived := latest_values(found).keys() - latest_values(expected).keys():
                raise BrokenPromise(STAYS_DELETED, f"{name} has the keys {sorted(revived)} in {partition}")
            is_same = latest_values(found) == latest_values(expected) and set(found) <= set(expected)
        else:
            is_same = found == expected
        if not is_same:
            raise BrokenPromise(SAME_RECORDS, f"{name} has the offsets {[record.offset for record in found]} of {partition}, up to {end}")


def check_one_history(restored: Restored, partition: TopicPartition, histories: Sequence[Sequence[StoredRecord]]) -> None:
    """`histories` are the log's records before each loss, and at the end."""
    found, end = list(restored.contents.records[partition]), restored.offsets[partition].end
    if not any(found == [record for record in history if record.offset < end] for history in histories):
        raise BrokenPromise(ONE_HISTORY, f"{restored.state.name} has {[(record.offset, record.value[:12]) for record in found[-12:]]}")


def stable_partitions(restored: Restored) -> list[TopicPartition]:
    """The users' partitions that an idle cluster does not change."""
    return [partition for partition in restored.offsets if partition != EXPIRING and not partition.topic.startswith("__")]


async def check_equal(guarantee: str, restored: Restored, region: Region, partitions: Sequence[TopicPartition]) -> None:
    """Compare the users, ACLs, quotas, topics and these partitions with what the region's consumers read."""
    image, metadata, name = region.image, restored.state.metadata, restored.state.name
    for kind, read in (("users", lambda side: dict(side.scram.credentials)), ("ACLs", lambda side: dict(side.acls.entries))):
        if read(image) != read(metadata):
            raise BrokenPromise(guarantee, f"the {kind} of {name} and {region.name} differ")
    if image.client_quotas != metadata.client_quotas:
        raise BrokenPromise(guarantee, f"the quotas of {name} and {region.name} differ")
    topics = {topic.name: (topic_id, len(topic.partitions)) for topic_id, topic in restored.state.topics.items()}
    present = {topic.name: (topic.id, len(topic.partitions)) for topic in image.topics.by_id.values()}
    if differing := {topic for topic, _ in topics.items() ^ present.items() if not topic.startswith("__")}:
        raise BrokenPromise(guarantee, f"{name} and {region.name} differ in the topics {sorted(differing)}")
    for partition in partitions:
        # A power loss can leave a transaction open for good.
        stable_offset = restored.offsets[partition].stable
        found = [record for record in restored.contents.records[partition] if record.offset < stable_offset]
        read = await region.read(partition)
        if stable_offset < restored.offsets[partition].end:
            read = [record for record in read if record.offset < stable_offset]
        # The cleaner may have run since the point.
        if partition.topic in ("state", "table", FLIPPED.topic):
            found, read = sorted(latest_values(found).items()), sorted(latest_values(read).items())
        if found != read:
            raise BrokenPromise(guarantee, f"{name} and {region.name} differ in {partition}: {str(set(found) ^ set(read))[:300]}")
