"""Which bytes a fetch returns: each partition is looked at in the order of the request, within the limits of the request.

Nothing is read here: a result holds a range of a file. The first partition that has anything gives at least one batch, however
large; after that `max_bytes` of the request and of the partition hold (KIP-74). What is visible depends on who asks: a follower
sees the log end, a consumer the high watermark, and one that reads committed records the last stable offset, together with the
transactions it has to skip.

Records that only the remote store has are not looked for here: their result says what to read there (`remote_fetch`).

An error belongs to one partition and leaves the others alone.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

from odradek.base.error_codes import NO_ERROR, ErrorCode
from odradek.base.errors import StorageFailure
from odradek.base.identifiers import Uuid
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.metadata.image import MetadataImage
from odradek.net.output import FileRange
from odradek.storage.errors import NotInMemory, OffsetOutOfRange
from odradek.storage.files.page_cache import ColdPages
from odradek.storage.segment.transaction_index import AbortedTransaction

PartitionKey = tuple[str | bytes, int]
AbortedTransactions = list[tuple[int, int]]

READ_UNCOMMITTED: Final = 0
READ_COMMITTED: Final = 1
UNKNOWN_OFFSET: Final = -1


@final
class PartitionFetch:
    """What a client wants of one partition, and in a session also what was sent to it last."""

    __slots__ = (
        "bytes_max",
        "current_leader_epoch",
        "index",
        "key",
        "last_fetched_epoch",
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
        """`log_start_offset` is that of a follower's own log; a consumer has none."""
        self.topic = topic
        self.topic_id = topic_id
        # Of a topic that is asked for by id: what it was called when it was there last, which a session may outlive.
        self.name_seen = ""
        self.index = index
        # By id where the request has ids, else by name: a session uses one of the two from its beginning to its end.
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

    def take_over(self, newer: PartitionFetch) -> None:
        """The client names the partition again: what it requests is replaced, what was sent to it stays."""
        self.offset = newer.offset
        self.bytes_max = newer.bytes_max
        self.current_leader_epoch = newer.current_leader_epoch
        self.last_fetched_epoch = newer.last_fetched_epoch
        self.log_start_offset = newer.log_start_offset

    def is_news(self, result: PartitionResult) -> bool:
        """Whether `result` has anything that was not sent before; remembers it as sent."""
        is_news = result.size > 0 or result.error != 0 or result.diverging_epoch >= 0
        if self.sent_high_watermark != result.high_watermark:
            self.sent_high_watermark = result.high_watermark
            is_news = True
        if self.sent_log_start_offset != result.log_start_offset:
            self.sent_log_start_offset = result.log_start_offset
            is_news = True
        if result.error != 0:
            # When the error goes away, a response has to say so.
            self.sent_high_watermark = UNKNOWN_OFFSET
        return is_news


@final
class RemoteRange:
    """What to read of a partition from the remote store, as `Log.read` would be asked for it."""

    __slots__ = ("at_least_one", "bytes_max", "offset", "upper_bound")

    def __init__(self, offset: int, bytes_max: int, upper_bound: int, at_least_one: bool) -> None:
        self.offset = offset
        self.bytes_max = bytes_max
        self.upper_bound = upper_bound
        self.at_least_one = at_least_one


@final
class PartitionResult:
    """The result for one partition. `aborted` is null on the wire where it is None, which is not the same as none."""

    __slots__ = (
        "aborted",
        "cold",
        "current_leader_epoch",
        "current_leader_id",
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
        # A range of the log, or of what the remote store gave.
        self.records: FileRange | None = None
        # Where the records are that are not on the disk any more; until they have come, there are none.
        self.remote: RemoteRange | None = None
        # What has to be brought into memory before the records can be found and sent; until then, there are none.
        self.cold: ColdPages | None = None
        self.size = 0
        self.diverging_epoch = -1
        self.diverging_end_offset = UNKNOWN_OFFSET
        # The replica that a consumer had better ask, -1 for none.
        self.preferred_replica = -1
        self.current_leader_id = -1
        self.current_leader_epoch = -1


@final
class FetchParameters:
    """What holds for all partitions of one request."""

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
        """`replica_id` is -1 for a consumer; `replica_epoch` is the epoch of the follower's registration, -1 where it does not say."""
        self.replica_id = replica_id
        self.replica_epoch = replica_epoch
        self.wait_max_ms = wait_max_ms
        self.bytes_min = bytes_min
        self.bytes_max = bytes_max
        self.isolation_level = isolation_level
        self.is_leader_required = is_leader_required
        # What is not in memory is brought there first, unless it goes again and again.
        self.never_waits = True


def find(
    fetches: Sequence[PartitionFetch], partitions: PartitionRegistry, image: MetadataImage
) -> tuple[list[PartitionFetch], list[PartitionResult]]:
    """Sort out what the cluster does not know: (fetches to read, results for partitions that do not exist).

    What does not exist has an error in the response, but does not end the wait for the rest.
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
        if topic is None and fetch.name_seen:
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
    """The partition on this node."""
    if fetch.topic:
        return partitions.get(fetch.topic, fetch.index)
    return partitions.by_id(fetch.topic_id, fetch.index)


def read_all(
    fetches: Sequence[PartitionFetch], parameters: FetchParameters, partitions: PartitionRegistry, image: MetadataImage
) -> list[PartitionResult]:
    """Look at every partition in turn, within the limits of the request."""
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
                # Nobody knows yet how much it will be: as much as it may, so that the response is not larger than it may.
                bytes_left = max(0, bytes_left - result.remote.bytes_max)
        results.append(result)
    return results


def has_remote(results: Sequence[PartitionResult]) -> bool:
    """Whether records of any partition have to come from the remote store."""
    for result in results:  # noqa: SIM110  # a generator would be an object for every fetch
        if result.remote is not None:
            return True
    return False


def read_one(
    partition: Partition, fetch: PartitionFetch, parameters: FetchParameters, bytes_max: int, at_least_one: bool
) -> PartitionResult:
    """Look at one partition: an error, nothing, or a range of its log."""
    error = partition.refusal(fetch.current_leader_epoch, is_leader_required=parameters.is_leader_required)
    if error == NO_ERROR and parameters.replica_id >= 0:
        error = _follower_refusal(partition, fetch, parameters.replica_id)
    result = PartitionResult(fetch, partition, error)
    if error != NO_ERROR:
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
    result.high_watermark = high_watermark
    result.last_stable_offset = log.last_stable_offset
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
            # A follower does not copy what the store has: it begins where the local log of its leader does.
            result.error = ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE
        else:
            result.remote = RemoteRange(offset, bytes_max, upper_bound, at_least_one)
        return result
    never_waits = parameters.never_waits
    aborted: list[AbortedTransaction] = []
    try:
        found = log.read(offset, bytes_max, upper_bound=upper_bound, at_least_one=at_least_one, never_waits=never_waits)
        # What was never waited for on its way to the disk is nearly always in memory; the search has come by some of it.
        if never_waits and found.size > 0 and offset < log.recovery_point and found.is_cold():
            raise NotInMemory(ColdPages(found.file, found.position, found.size))
        if found.size > 0 and result.aborted is not None:
            aborted = log.aborted_transactions(offset, found.next_offset, never_waits=never_waits)
    except NotInMemory as missing:
        result.cold = missing.pages
        # About as much as it will be.
        result.size = max(1, min(bytes_max, missing.pages.size))
        return result
    except OffsetOutOfRange:
        return PartitionResult(fetch, partition, ErrorCode.OFFSET_OUT_OF_RANGE)
    except StorageFailure:
        return PartitionResult(fetch, partition, ErrorCode.KAFKA_STORAGE_ERROR)
    if found.size > 0:
        result.size = found.size
        result.records = FileRange(found.file, found.position, found.size)
        if aborted:
            result.aborted = [(it.producer_id, it.first_offset) for it in aborted]
    return result


def _follower_refusal(partition: Partition, fetch: PartitionFetch, replica_id: int) -> ErrorCode:
    registration = partition.registration
    if registration is not None and replica_id in registration.replicas:
        return NO_ERROR
    # The epoch is right and the replica is none of ours: the news of a reassignment has reached it first.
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
    """Whether the log of the client can be a prefix of ours; else `result` says where it parts (KIP-595)."""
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
        # The topic was deleted and made again, and the session still has the id of the first.
        return ErrorCode.INCONSISTENT_TOPIC_ID
    return partitions.why_absent("" if topic is None else topic.name, fetch.index, image)
