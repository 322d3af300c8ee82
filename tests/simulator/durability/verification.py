"""What must be true soon after all nodes run again with working disks and their correct settings.

- Every partition has a leader and a full ISR, and every controller is a voter.
- A consumer can read every acknowledged record that has no reason to be missing (`checkers.record_ledger`).
- A read_committed consumer gets the same live keys from every replica, and nothing that was aborted or deleted.
- Every replica has those records on its disk, and all replicas have the same record at the same offset.
- No broker keeps a log of a partition that is not assigned to it. It would be reused, outdated, if the partition moved back.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import DEBUGGING_REPLICA_ID, METADATA_TOPIC_NAME
from odradek.protocol.messages import describe_quorum, fetch, list_offsets
from odradek.records.batch import check_crc, decode_records, iterate_batches
from odradek.records.control import ControlType, control_type_of
from odradek.storage.files.names import LOG_SUFFIX
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.record_ledger import Contents, KeyValue, RecordLedger
from tests.simulator.checkers.replica_checks import batches_of
from tests.simulator.clients.client import NoResponse
from tests.simulator.durability.cluster import Cluster
from tests.simulator.durability.machines import Machine
from tests.simulator.durability.transactions import Transactions
from tests.simulator.machine.node import LOG_DIRECTORY

RECOVERY_S_MAX = 40
# Shorter than the recovery: a high watermark that lags, or a segment that is being swapped, is right again within this time.
CONTENT_S_MAX = 5
RETRY_S = 0.2
# A running broker removes a replica within this time of learning that it has moved away.
STRAY_MS_MAX = 1_000
EARLIEST = -2
READ_COMMITTED = 1
FETCH_BYTES = 1 << 20


class Verifier:
    """Reads all replicas as a consumer does, and from their disks."""

    def __init__(self, cluster: Cluster, transactions: Transactions) -> None:
        self._transactions = transactions
        self._cluster = cluster
        self._client = cluster.scene.client("verifier")
        self._stray_since_ms: dict[tuple[str, str], int] = {}

    def check_strays(self) -> None:
        """Check for stray replicas between two events, since a later reassignment back to the broker would hide them.

        Raises:
            BrokenPromise: a broker has kept one for too long.
        """
        now_ms = self._cluster.scene.now_ms
        strays = [
            (broker.node.name, str(ledger))
            for broker in self._cluster.brokers
            for ledger in self._cluster.ledgers
            if _knows_it_is_no_replica(broker, ledger) and _base_offsets(broker, ledger)
        ]
        self._stray_since_ms = {stray: self._stray_since_ms.get(stray, now_ms) for stray in strays}
        for (name, partition), since_ms in self._stray_since_ms.items():
            if now_ms - since_ms > STRAY_MS_MAX:
                raise BrokenPromise("no stray replicas", f"{name} keeps a log of {partition}, which is not assigned to it")

    async def verify(self) -> None:
        """Wait for the cluster to recover and check it.

        Raises:
            BrokenPromise: it does not recover in time, or has lost something.
        """
        cluster = self._cluster
        waited_s = wrong_s = 0.0
        while cluster.check():
            try:
                await self._check_recovered()
                await self._transactions.end_all()
                for ledger in cluster.ledgers:
                    await self._check_consumers(ledger)
                    self._check_disks(ledger)
            except NoResponse as error:
                # The second bound reads whole logs, so it is computed only when the first has passed.
                if waited_s >= RECOVERY_S_MAX and waited_s >= RECOVERY_S_MAX + self._throttled_copy_s():
                    raise BrokenPromise("recovers", f"{waited_s:.0f} s after the last fault: {error}") from None
            except BrokenPromise:
                if wrong_s >= CONTENT_S_MAX:
                    raise
                wrong_s += RETRY_S
            else:
                cluster.scene.count("verifications")
                return
            waited_s += RETRY_S
            await asyncio.sleep(RETRY_S)

    def _throttled_copy_s(self) -> float:
        """The time that the plan's throttle needs to copy every partition to an empty replica."""
        cluster = self._cluster
        if cluster.plan.throttle_bytes_per_second is None:
            return 0.0
        size = 0
        for ledger in cluster.ledgers:
            for broker in cluster.brokers:
                if broker.node_id == cluster.registration(ledger).leader:
                    size += sum(map(len, batches_of(broker.node, ledger.topic, ledger.index).values()))
        return size / cluster.plan.throttle_bytes_per_second

    async def _check_recovered(self) -> None:
        cluster = self._cluster
        for machine in cluster.machines:
            if not machine.is_ready:
                raise NoResponse(f"{machine.node.name} is not ready")
        if (lacking := cluster.scene.lacking()) is not None:
            raise NoResponse(lacking)
        voters = [machine for machine in cluster.machines if machine.is_voter]
        if len(voters) == 1:
            return
        topic = describe_quorum.DescribeQuorumRequestTopicData(METADATA_TOPIC_NAME, [describe_quorum.DescribeQuorumRequestPartitionData(0)])
        response = await self._client.ask_node(1, describe_quorum.DescribeQuorumRequest([topic]), describe_quorum.DescribeQuorumResponse, 2)
        known = {voter.replica_directory_id for one in response.topics for part in one.partitions for voter in part.current_voters}
        for machine in voters:
            if machine.directory_id(LOG_DIRECTORY) not in known:
                raise NoResponse(f"{machine.node.name} is not a voter")

    async def _check_consumers(self, ledger: RecordLedger) -> None:
        registration = self._cluster.registration(ledger)
        if registration.leader < 0:
            raise NoResponse(f"{ledger} has no leader")
        contents = await self._consume(ledger, registration.leader)
        ledger.check("the leader", contents.records, self._cluster.scene.now_ms)
        by_holder = {f"the leader node-{registration.leader}": contents}
        for node_id in registration.isr:
            if node_id != registration.leader:
                by_holder[f"node-{node_id}"] = await self._consume(ledger, node_id)
        ledger.check_contents(by_holder)

    async def _consume(self, ledger: RecordLedger, node_id: int) -> Contents:
        """Read one replica from its log start offset to its high watermark, with read_committed."""
        found: dict[int, KeyValue] = {}
        start_offset = offset = await self._log_start_offset(ledger, node_id)
        while True:
            partition = fetch.FetchPartition(partition=ledger.index, fetch_offset=offset, partition_max_bytes=FETCH_BYTES)
            topic = fetch.FetchTopic(topic=ledger.topic, partitions=[partition])
            request = fetch.FetchRequest(max_bytes=FETCH_BYTES, isolation_level=READ_COMMITTED, topics=[topic])
            result = (await self._client.ask_node(node_id, request, fetch.FetchResponse, 12)).responses[0].partitions[0]
            if result.error_code != ErrorCode.NONE:
                raise NoResponse(f"a fetch from offset {offset} of {ledger} fails with {ErrorCode(result.error_code).name}")
            if result.last_stable_offset < result.high_watermark:
                raise BrokenPromise("no hanging transactions", f"node-{node_id} hides {ledger} from offset {result.last_stable_offset} on")
            data = bytes(result.records or b"")
            found |= _records_of(_committed_batches(data, result.aborted_transactions or ()))
            next_offset = max((int(batch.header.next_offset()) for batch in iterate_batches(data)), default=offset)
            if next_offset >= result.high_watermark or next_offset <= offset:
                return Contents(start_offset, result.high_watermark, {at: record for at, record in found.items() if at >= start_offset})
            offset = next_offset

    async def _log_start_offset(self, ledger: RecordLedger, node_id: int) -> int:
        partition = list_offsets.ListOffsetsPartition(partition_index=ledger.index, timestamp=EARLIEST)
        topic = list_offsets.ListOffsetsTopic(name=ledger.topic, partitions=[partition])
        request = list_offsets.ListOffsetsRequest(replica_id=DEBUGGING_REPLICA_ID, topics=[topic])
        result = (await self._client.ask_node(node_id, request, list_offsets.ListOffsetsResponse, 7)).topics[0].partitions[0]
        if result.error_code != ErrorCode.NONE:
            raise NoResponse(f"ListOffsets for {ledger} fails with {ErrorCode(result.error_code).name}")
        return result.offset

    def _check_disks(self, ledger: RecordLedger) -> None:
        registration = self._cluster.registration(ledger)
        last_offset = ledger.acknowledged[-1].offset if ledger.acknowledged else None
        agreed: dict[int, KeyValue] = {}
        for broker in self._cluster.brokers:
            name, base_offsets = broker.node.name, _base_offsets(broker, ledger)
            if broker.node_id not in registration.replicas and base_offsets:
                raise BrokenPromise("no stray replicas", f"{name} keeps a log of {ledger}, whose replicas are {registration.replicas}")
            if broker.node_id not in registration.isr:
                continue
            found = _records_of(batches_of(broker.node, ledger.topic, ledger.index).values())
            local_start_offset = min(base_offsets, default=0) if ledger.rules.was_tiered else 0
            ledger.check(name, found, self._cluster.scene.now_ms, from_offset=local_start_offset)
            for offset, record in found.items():
                # After an unclean election, deleted records can differ. They stay on the disk until their segment goes.
                is_compared = last_offset is not None and ledger.deleted_before <= offset <= last_offset
                if is_compared and agreed.setdefault(offset, record) != record:
                    raise BrokenPromise("equal replicas", f"{name} differs from another replica at offset {offset} of {ledger}")


def _knows_it_is_no_replica(broker: Machine, ledger: RecordLedger) -> bool:
    image = broker.node.image if broker.is_ready and broker.failed_directory is None else None
    partition = None if image is None else image.topics.partition(ledger.topic, ledger.index)
    return partition is not None and broker.node_id not in partition.replicas


def _committed_batches(data: bytes, aborted: Iterable[fetch.AbortedTransaction]) -> Iterator[bytes]:
    """As in Java's consumer, a producer's batches are aborted from a listed first offset until its next abort marker."""
    upcoming = sorted((transaction.first_offset, transaction.producer_id) for transaction in aborted)
    aborting: set[int] = set()
    for position, header in iterate_batches(data):
        while upcoming and upcoming[0][0] <= header.last_offset():
            aborting.add(upcoming.pop(0)[1])
        if header.is_control():
            if any(control_type_of(record.key) is ControlType.ABORT for record in decode_records(data, position)):
                aborting.discard(header.producer_id)
        elif header.producer_id not in aborting:
            yield data[position : position + header.size]


def _records_of(pieces: Iterable[bytes]) -> dict[int, KeyValue]:
    found: dict[int, KeyValue] = {}
    for data in pieces:
        for batch in iterate_batches(data):
            check_crc(data, batch.position, batch.header)
            if not batch.header.is_control():
                found |= {record.offset: (record.key, record.value) for record in decode_records(data, batch.position)}
    return found


def _base_offsets(broker: Machine, ledger: RecordLedger) -> list[int]:
    """The base offsets of the partition's segments on a broker's disks."""
    mount = broker.node.disk.mount()
    paths = [f"{directory}/{ledger}" for directory in broker.node.log_directories]
    names = [name for path in paths if mount.is_directory(path) for name in mount.list_names(path)]
    mount.end()
    return [int(name.removesuffix(LOG_SUFFIX)) for name in names if name.endswith(LOG_SUFFIX)]
