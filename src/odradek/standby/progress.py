"""What the brokers of a standby report about their replicas to its controller."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, final

from odradek.base.identifiers import Uuid
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_offsets import PartitionPoint
from odradek.metadata.topics import TopicsImage
from odradek.protocol.standby import Json
from odradek.standby.log_comparison import Gap
from odradek.standby.snapshot import PartitionKey, copied_partitions

# The conditions of a replica. Nothing is known yet about whether the log is a prefix of the primary's.
UNVERIFIED: Final = "unverified"
COPYING: Final = "copying"
# The primary lacks records of the point.
AHEAD: Final = "ahead"
# The log has records that the primary never had (`standby/foreign_records.py`).
FOREIGN: Final = "foreign"
# The leader has not searched its log for records in the primary's gaps yet (`standby/log_comparison.py`).
CHECKING: Final = "checking"
# The log has to be copied again. This cluster has lost records of the point that the primary has since compacted or deleted.
# Or it has no point, and has saved the records that the primary lacks.
LOST: Final = "lost"
# The records after the fork, or after a promotion's point, are in a file, or there are none.
SAVED: Final = "saved"
# The log was emptied, and waits for the other replicas to do the same.
CLEARED: Final = "cleared"

NOT_COMPACTED: Final = -1


class ReplicaProgress(NamedTuple):
    """One replica. On a leader, the ISR has all records below `replicated_offset`.

    Compaction has read nothing from `active_segment_offset` on. `epochs` are the last leader epochs with their start offsets.
    """

    condition: str
    start_offset: int
    replicated_offset: int
    end_offset: int
    active_segment_offset: int
    epochs: list[list[int]]
    error: str = ""

    def has_history_of(self, point: PartitionPoint) -> bool:
        """Whether the last record before the point has the point's epoch. After an unclean election, an offset can have another record."""
        earlier_epochs = [epoch for epoch, start_offset in self.epochs if start_offset < point.end]
        return point.epoch < 0 or earlier_epochs[-1:] == [point.epoch]

    def lacks(self, point: PartitionPoint) -> bool:
        return not point.is_empty and self.end_offset < point.end

    def covers(self, point: PartitionPoint, recorded: PartitionPoint | None) -> bool:
        """Whether the ISR has the partition as it was at `point`. `recorded` is its part of the present consistent point."""
        if self.condition not in (UNVERIFIED, COPYING) or self.lacks(point):
            return False
        if point.is_empty or (recorded is not None and (recorded.end, recorded.epoch) == (point.end, point.epoch)):
            return True
        return self.condition == COPYING and self.replicated_offset >= point.end and self.has_history_of(point)


class BrokerSettings(NamedTuple):
    """A broker's static defaults for topics (`followed_defaults`), and the users with which it authenticates to other nodes."""

    defaults: Mapping[str, str]
    node_users: list[str]


@dataclass(frozen=True, slots=True)
class Progress:
    """The reports of the brokers that have responded. Followers report only while a cluster saves or clears logs."""

    tokens: Mapping[int, str]
    leaders: Mapping[PartitionKey, ReplicaProgress]
    replicas: Mapping[PartitionKey, Mapping[int, ReplicaProgress]]
    # By broker id.
    settings: Mapping[int, BrokerSettings] = field(default_factory=dict)
    saving_numbers: Mapping[int, int] = field(default_factory=dict)
    full_broker_ids: tuple[int, ...] = ()
    # The partitions that have lost records in a power loss while this cluster was a primary.
    with_gaps: frozenset[PartitionKey] = frozenset()

    @classmethod
    def from_json(cls, reports: Mapping[int, Json], image: MetadataImage, before: Progress | None = None) -> Progress:
        """`reports` are by broker id. Those about another leader epoch than the image's are dropped.

        Partial reports amend `before`, which must be of the same brokers and topics.
        """
        leaders = {} if before is None else dict(before.leaders)
        replicas = {} if before is None else dict(before.replicas)
        for broker_id, report in reports.items():
            for topic_id, index, leader_epoch, *values in report["partitions"]:
                key = (Uuid(bytes.fromhex(topic_id)), index)
                topic = image.topics.by_id.get(key[0])
                registration = None if topic is None else topic.partitions.get(index)
                if registration is None or registration.leader_epoch != leader_epoch:
                    continue
                progress = ReplicaProgress(*values)
                replicas[key] = {**replicas.get(key, {}), broker_id: progress}
                if registration.leader == broker_id:
                    leaders[key] = progress
        tokens = {broker_id: report["token"] for broker_id, report in reports.items()}
        settings = {broker_id: BrokerSettings(*report["settings"]) for broker_id, report in reports.items()}
        saving_numbers = {broker_id: report["saving_number"] for broker_id, report in reports.items()}
        full_broker_ids = tuple(sorted(broker_id for broker_id, report in reports.items() if report["is_full"]))
        gaps = [(Uuid(bytes.fromhex(topic_id)), index) for report in reports.values() for topic_id, index in report["gaps"]]
        with_gaps = frozenset(key for key in gaps if key[0] in image.topics.by_id and key[1] in image.topics.by_id[key[0]].partitions)
        return cls(tokens, leaders, replicas, settings, saving_numbers, full_broker_ids, with_gaps)

    def keys_in(self, condition: str) -> list[PartitionKey]:
        return [key for key, progress in self.leaders.items() if progress.condition == condition]

    def unchecked(self, image: MetadataImage, gaps: Iterable[Gap]) -> list[PartitionKey]:
        """The partitions that may have records in these gaps, which the queries for these reports have named."""
        keys = {gap.key for gap in gaps}
        existing = sorted(keys & copied_partitions(image).keys()) if keys else []
        return [key for key in existing if key not in self.leaders or self.leaders[key].condition not in (UNVERIFIED, COPYING, CLEARED)]

    def silent(self, image: MetadataImage) -> list[PartitionKey]:
        """The partitions without a report from their leader."""
        return [key for key in copied_partitions(image) if key not in self.leaders]

    def of_all_replicas(self, image: MetadataImage, key: PartitionKey) -> list[ReplicaProgress] | None:
        """None unless every replica has reported."""
        reported = self.replicas.get(key, {})
        assigned = image.topics.by_id[key[0]].partitions[key[1]].replicas
        return [reported[broker_id] for broker_id in assigned] if all(broker_id in reported for broker_id in assigned) else None

    def short_of(self, point: Mapping[PartitionKey, PartitionPoint]) -> list[PartitionKey]:
        """The partitions whose leaders lack records of the point, as after a power loss on all their replicas."""
        return [key for key, progress in self.leaders.items() if key in point and progress.lacks(point[key])]


@final
class Reports:
    """The last report of each broker, so that the next one needs only the rows that have changed."""

    def __init__(self) -> None:
        self._latest: Mapping[int, Json] = {}
        # By broker id, and then by topic id and partition index.
        self._rows: dict[int, dict[tuple[str, int], list[Any]]] = {}
        # The last result of `progress` with its topics, and whether it includes the latest reports.
        self._decoded: tuple[Progress, TopicsImage] | None = None
        self._is_decoded = False

    def last_id(self, broker_id: int) -> str:
        """The value of `since` in the next query."""
        return str(self._latest.get(broker_id, {}).get("id", ""))

    def add(self, reports: Mapping[int, Json]) -> None:
        """Accept the answers to one round of queries. The brokers that have not answered are forgotten."""
        is_partial = reports.keys() == self._latest.keys() and all(report.get("is_partial") for report in reports.values())
        if not is_partial or not self._is_decoded:
            self._decoded = None
        self._rows = {broker_id: self._rows[broker_id] if report.get("is_partial") else {} for broker_id, report in reports.items()}
        for broker_id, report in reports.items():
            self._rows[broker_id].update(((row[0], row[1]), row) for row in report["partitions"])
        self._latest, self._is_decoded = reports, False

    def progress(self, image: MetadataImage) -> Progress:
        if self._decoded is None or self._decoded[1] is not image.topics:
            complete = {broker_id: report | {"partitions": self._rows[broker_id].values()} for broker_id, report in self._latest.items()}
            self._decoded = (Progress.from_json(complete, image), image.topics)
        elif not self._is_decoded:
            self._decoded = (Progress.from_json(self._latest, image, self._decoded[0]), image.topics)
        self._is_decoded = True
        return self._decoded[0]
