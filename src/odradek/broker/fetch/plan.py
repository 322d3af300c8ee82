"""Selects the bytes that a fetch returns, partition by partition in request order and within the request's size limits.

No records are read here: a result holds a file range. The first non-empty partition returns at least one batch, however large; after that,
the `max_bytes` of the request and of each partition apply (KIP-74). A follower reads up to the log end offset, a consumer up to the high
watermark, and a read_committed consumer up to the last stable offset, together with the aborted transactions to skip.

For records that exist only in remote storage, the result describes the range to read there (`remote_fetch`).

An error affects only its own partition.
"""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import mypyc_attr

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords, StorageFailure
from odradek.base.identifiers import Uuid
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.metadata.image import MetadataImage
from odradek.net.output import FileRange
from odradek.storage.errors import KnownCorruption, NotInMemory, OffsetOutOfRange
from odradek.storage.files.page_cache import ColdPages
from odradek.storage.segment.transaction_index import AbortedTransaction

PartitionKey = tuple[str | bytes, int]
AbortedTransactions = list[tuple[int, int]]

READ_UNCOMMITTED: Final = 0
READ_COMMITTED: Final = 1
UNKNOWN_OFFSET: Final = -1


@final
class PartitionFetch:
    """The fetch parameters of one partition and, in a session, the offsets last sent for it."""

    __slots__ = (
        "bytes_max",
        "current_leader_epoch",
        "index",
        "is_active",
        "key",
        "last_fetched_epoch",
        "located",
        "located_at",
        "log_start_offset",
        "name_seen",
        "offset",
        "position",
        "sent_high_watermark",
        "sent_log_start_offset",
        "topic",
        "topic_id",
    )

    def __init__(
        self,
        topic: str,
        topic_id: Uuid,
        index: int,
        offset: int,
        bytes_max: int,
        current_leader_epoch: int = -1,
        last_fetched_epoch: int = -1,
        log_start_offset: int = UNKNOWN_OFFSET,
    ) -> None:
        """`log_start_offset` is the follower's own log start offset; consumers have none."""
        self.topic = topic
        self.topic_id = topic_id
        # The last known name of a topic that is fetched by id. A session can outlive the topic.
        self.name_seen = ""
        self.index = index
        # A session uses either topic ids or topic names for its whole lifetime.
        self.key: PartitionKey = (topic, index) if topic else (topic_id, index)
        self.offset = offset
        self.bytes_max = bytes_max
        self.current_leader_epoch = current_leader_epoch
        self.last_fetched_epoch = last_fetched_epoch
        self.log_start_offset = log_start_offset
        self.sent_high_watermark = UNKNOWN_OFFSET
        self.sent_log_start_offset = UNKNOWN_OFFSET
        # The partitions of a session are read in the order of this number.
        self.position = 0
        # Whether a session reads this partition with each request.
        self.is_active = False
        # The last result of `locate`, and the registry's `configurations_count` at that time.
        self.located: Partition | None = None
        self.located_at = -1

    def take_over(self, newer: PartitionFetch) -> None:
        """Replace the fetch parameters with those of a newer request, and keep the offsets last sent."""
        self.offset = newer.offset
        self.bytes_max = newer.bytes_max
        self.current_leader_epoch = newer.current_leader_epoch
        self.last_fetched_epoch = newer.last_fetched_epoch
        self.log_start_offset = newer.log_start_offset

    def is_news(self, result: PartitionResult) -> bool:
        """Return whether `result` has anything that the client has not received, and record it as sent."""
        is_news = result.size > 0 or result.error != 0 or result.diverging_epoch >= 0
        if self.sent_high_watermark != result.high_watermark:
            self.sent_high_watermark = result.high_watermark
            is_news = True
        if self.sent_log_start_offset != result.log_start_offset:
            self.sent_log_start_offset = result.log_start_offset
            is_news = True
        if result.error != 0:
            # Ensure that the partition is included in a response once the error clears.
            self.sent_high_watermark = UNKNOWN_OFFSET
        return is_news


@final
class RemoteRange:
    """A range to read from remote storage, with the same arguments as `Log.read`."""

    __slots__ = ("at_least_one", "bytes_max", "offset", "upper_bound")

    def __init__(self, offset: int, bytes_max: int, upper_bound: int, at_least_one: bool) -> None:
        self.offset = offset
        self.bytes_max = bytes_max
        self.upper_bound = upper_bound
        self.at_least_one = at_least_one


@final
class PartitionResult:
    """The result for one partition. An `aborted` of None is encoded as null, which differs from an empty list."""

    __slots__ = (
        "aborted",
        "cold",
        "current_leader_epoch",
        "current_leader_id",
        "data",
        "diverging_end_offset",
        "diverging_epoch",
        "error",
        "fetch",
        "high_watermark",
        "last_stable_offset",
        "log_start_offset",
        "partition",
        "preferred_replica",
        "records",
        "remote",
        "size",
    )

    def __init__(self, fetch: PartitionFetch, partition: Partition | None, error: int) -> None:
        self.fetch = fetch
        self.partition = partition
        self.error = error
        self.high_watermark = UNKNOWN_OFFSET
        self.last_stable_offset = UNKNOWN_OFFSET
        self.log_start_offset = UNKNOWN_OFFSET
        self.aborted: AbortedTransactions | None = None
        # A range of a local segment or of data fetched from remote storage.
        self.records: FileRange | None = None
        # The bytes of `records`, if the log has them in memory.
        self.data: bytes | None = None
        # Set if the records are only in remote storage. `records` is None until they arrive.
        self.remote: RemoteRange | None = None
        # Pages to load before the records can be located and sent. `records` is None until then.
        self.cold: ColdPages | None = None
        self.size = 0
        self.diverging_epoch = -1
        self.diverging_end_offset = UNKNOWN_OFFSET
        # The preferred read replica, or -1.
        self.preferred_replica = -1
        self.current_leader_id = -1
        self.current_leader_epoch = -1


@final
@mypyc_attr(acyclic=True, free_list_len=1)
class FetchParameters:
    """The parameters that apply to all partitions of a request."""

    __slots__ = (
        "bytes_max",
        "bytes_min",
        "is_leader_required",
        "isolation_level",
        "never_waits",
        "replica_epoch",
        "replica_id",
        "wait_max_ms",
    )

    def __init__(
        self,
        *,
        replica_id: int,
        replica_epoch: int = -1,
        wait_max_ms: int,
        bytes_min: int,
        bytes_max: int,
        isolation_level: int,
        is_leader_required: bool,
    ) -> None:
        """`replica_id` is -1 for a consumer. `replica_epoch` is the follower's broker epoch, or -1 if it sent none."""
        self.replica_id = replica_id
        self.replica_epoch = replica_epoch
        self.wait_max_ms = wait_max_ms
        self.bytes_min = bytes_min
        self.bytes_max = bytes_max
        self.isolation_level = isolation_level
        self.is_leader_required = is_leader_required
        # Uncached pages are loaded on a thread first. Set to False if they keep being evicted.
        self.never_waits = True


def find(
    fetches: list[PartitionFetch], partitions: PartitionRegistry, image: MetadataImage
) -> tuple[list[PartitionFetch], list[PartitionResult]]:
    """Return the fetches of existing partitions, and error results for the others.

    An unknown partition gets an error in the response, but does not end the wait for the rest.
    """
    known = []
    unknown = []
    for fetch in fetches:
        partition = locate(fetch, partitions)
        if partition is not None:
            fetch.name_seen = partition.topic
            known.append(fetch)
            continue
        topics = image.topics
        topic = topics.by_name.get(fetch.topic) if fetch.topic else topics.by_id.get(fetch.topic_id)
        if topic is not None:
            fetch.name_seen = topic.name
        elif fetch.name_seen:
            topic = topics.by_name.get(fetch.name_seen)
        if topic is not None and fetch.index in topic.partitions:
            known.append(fetch)
            continue
        is_id_unknown = topic is None and not fetch.topic and not fetch.name_seen
        result = PartitionResult(fetch, None, ErrorCode.UNKNOWN_TOPIC_ID if is_id_unknown else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        result.aborted = []
        unknown.append(result)
    return known, unknown


def locate(fetch: PartitionFetch, partitions: PartitionRegistry) -> Partition | None:
    """Return the local replica, if there is one."""
    if fetch.located_at != partitions.configurations_count:
        fetch.located_at = partitions.configurations_count
        fetch.located = partitions.get(fetch.topic, fetch.index) if fetch.topic else partitions.by_id(fetch.topic_id, fetch.index)
    return fetch.located


def read_all(
    fetches: list[PartitionFetch], parameters: FetchParameters, partitions: PartitionRegistry, image: MetadataImage
) -> list[PartitionResult]:
    """Read the partitions in order, within the request's size limits."""
    bytes_left = parameters.bytes_max
    at_least_one = True
    results = []
    for fetch in fetches:
        partition = locate(fetch, partitions)
        if partition is None:
            result = PartitionResult(fetch, None, _why_absent(fetch, partitions, image))
        else:
            bytes_max = fetch.bytes_max
            result = read_one(partition, fetch, parameters, bytes_max if bytes_max < bytes_left else bytes_left, at_least_one)
            if result.size > 0:
                at_least_one = False
                bytes_left -= result.size
                if bytes_left < 0:
                    bytes_left = 0
            elif result.remote is not None:
                # The size of a remote read is not known yet. Reserve its maximum, so that the response stays within the limit.
                bytes_left = max(0, bytes_left - result.remote.bytes_max)
        results.append(result)
    return results


def has_remote(results: list[PartitionResult]) -> bool:
    """Whether records of any partition have to come from the remote store."""
    for result in results:  # noqa: SIM110  # a generator would be an object for every fetch
        if result.remote is not None:
            return True
    return False


def read_one(
    partition: Partition, fetch: PartitionFetch, parameters: FetchParameters, bytes_max: int, at_least_one: bool
) -> PartitionResult:
    """Read one partition. The result is an error, empty, or a range of the log."""
    error = partition.refusal(fetch.current_leader_epoch, is_leader_required=parameters.is_leader_required)
    if error is NO_ERROR and parameters.replica_id >= 0:
        error = _follower_refusal(partition, fetch, parameters.replica_id)
    result = PartitionResult(fetch, partition, error)
    if error is not NO_ERROR:
        return result
    log = partition.log
    offset = fetch.offset
    log_start_offset = log.log_start_offset
    if fetch.last_fetched_epoch >= 0 and not _agrees_on_epoch(partition, fetch, result):
        return result
    if offset < log_start_offset or offset > log.log_end_offset:
        result.error = ErrorCode.OFFSET_OUT_OF_RANGE
        return result
    if parameters.replica_id >= 0 and _lacks_log_start(partition, fetch, parameters.replica_id):
        # Every response of the session repeats our log start offset until the follower has acted on it.
        fetch.sent_log_start_offset = UNKNOWN_OFFSET
    elif parameters.replica_id >= 0:
        partition.on_follower_fetch(parameters.replica_id, offset, parameters.replica_epoch, fetch.log_start_offset)
    high_watermark = log.high_watermark
    result.last_stable_offset = log.last_stable_offset
    if partition.is_copy and parameters.replica_id < 0:
        high_watermark = partition.consumer_end(False)
        result.last_stable_offset = partition.consumer_end(True)
    result.high_watermark = high_watermark
    result.log_start_offset = log_start_offset
    if parameters.replica_id >= 0:
        upper_bound = log.log_end_offset
    elif parameters.isolation_level == READ_COMMITTED:
        upper_bound = result.last_stable_offset
        result.aborted = []
    else:
        upper_bound = high_watermark
    if offset >= upper_bound or (bytes_max <= 0 and not at_least_one):
        return result
    if offset < log.segments.first.base_offset:
        if parameters.replica_id >= 0:
            # A follower does not replicate tiered records; it starts at the leader's local log start offset.
            result.error = ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE
        else:
            result.remote = RemoteRange(offset, bytes_max, upper_bound, at_least_one)
        return result
    never_waits = parameters.never_waits
    aborted: list[AbortedTransaction] | None = None
    try:
        found = log.read(offset, bytes_max, upper_bound=upper_bound, at_least_one=at_least_one, never_waits=never_waits)
        # Records past the recovery point are nearly always cached. For older ones, the search touched only some of the pages.
        if never_waits and found.size > 0 and offset < log.recovery_point and found.is_cold():
            log.distrust(offset)
            if parameters.replica_id >= 0:
                raise NotInMemory(ColdPages(found.file, found.position, found.size))
        # A follower verifies the checksums itself.
        if offset < log.trusted_offset and found.size > 0 and parameters.replica_id < 0:
            found = log.verified(found, offset, never_waits)
        if found.size > 0 and result.aborted is not None:
            aborted = log.aborted_transactions(offset, found.next_offset, never_waits=never_waits)
    except NotInMemory as missing:
        result.cold = missing.pages
        # An estimate.
        result.size = max(1, min(bytes_max, missing.pages.size))
        return result
    except OffsetOutOfRange:
        return PartitionResult(fetch, partition, ErrorCode.OFFSET_OUT_OF_RANGE)
    except KnownCorruption, CorruptRecords:
        # Clients retry a storage error, which is right only if another replica can repair this one.
        has_peers = partition.registration is not None and len(partition.registration.replicas) > 1
        return PartitionResult(fetch, partition, ErrorCode.KAFKA_STORAGE_ERROR if has_peers else ErrorCode.CORRUPT_MESSAGE)
    except StorageFailure:
        return PartitionResult(fetch, partition, ErrorCode.KAFKA_STORAGE_ERROR)
    if found.size > 0:
        result.size = found.size
        result.records = FileRange(found.file, found.position, found.size)
        result.data = log.tail.last_write_from(offset, found.size)
        if aborted:
            result.aborted = [(it.producer_id, it.first_offset) for it in aborted]
    return result


def _follower_refusal(partition: Partition, fetch: PartitionFetch, replica_id: int) -> ErrorCode:
    if partition.has_replica(replica_id):
        return NO_ERROR
    # The leader epoch matches but the replica is not assigned: it learned of a reassignment before this broker did.
    return ErrorCode.UNKNOWN_LEADER_EPOCH if fetch.current_leader_epoch >= 0 else ErrorCode.NOT_LEADER_OR_FOLLOWER


def _lacks_log_start(partition: Partition, fetch: PartitionFetch, replica_id: int) -> bool:
    """Whether the follower is about to restart its empty log at our log start offset (`Partition.starts_after`).

    Its fetch offset must not bring it into the ISR: it could be elected while it is still copying.
    """
    if fetch.last_fetched_epoch >= 0 or fetch.offset != fetch.log_start_offset or fetch.offset <= partition.log.log_start_offset:
        return False
    registration = partition.registration
    return registration is not None and replica_id not in registration.isr + registration.eligible_leader_replicas


def _agrees_on_epoch(partition: Partition, fetch: PartitionFetch, result: PartitionResult) -> bool:
    """Whether the client's log can be a prefix of ours. If not, `result` gets the diverging epoch (KIP-595) or an error."""
    epoch, end_offset = partition.end_of_epoch(fetch.last_fetched_epoch)
    if epoch < 0 or end_offset < 0 or fetch.offset < partition.log.log_start_offset:
        result.error = ErrorCode.OFFSET_OUT_OF_RANGE
        return False
    if epoch < fetch.last_fetched_epoch or end_offset < fetch.offset:
        log = partition.log
        result.diverging_epoch = epoch
        result.diverging_end_offset = end_offset
        result.high_watermark = log.high_watermark
        result.last_stable_offset = log.last_stable_offset
        result.log_start_offset = log.log_start_offset
        return False
    return True


def _why_absent(fetch: PartitionFetch, partitions: PartitionRegistry, image: MetadataImage) -> ErrorCode:
    if fetch.topic:
        return partitions.why_absent(fetch.topic, fetch.index, image)
    topic = image.topics.by_id.get(fetch.topic_id)
    if topic is None and fetch.name_seen in image.topics.by_name:
        # The topic was deleted and recreated, and the session still has the old id.
        return ErrorCode.INCONSISTENT_TOPIC_ID
    return partitions.why_absent("" if topic is None else topic.name, fetch.index, image)
