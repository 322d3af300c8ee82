"""Share group and share state requests over the wire, and scenarios whose assertions hold for Odradek and for Apache Kafka."""

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import uuid_to_text
from odradek.protocol import apis
from odradek.protocol.messages import alter_share_group_offsets as alter
from odradek.protocol.messages import delete_share_group_offsets as delete_offsets
from odradek.protocol.messages import delete_share_group_state as delete
from odradek.protocol.messages import describe_share_group_offsets as offsets
from odradek.protocol.messages import initialize_share_group_state as initialize
from odradek.protocol.messages import read_share_group_state as read
from odradek.protocol.messages import read_share_group_state_summary as summary
from odradek.protocol.messages import write_share_group_state as write
from odradek.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from odradek.protocol.messages.delete_groups import DeleteGroupsRequest
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from odradek.protocol.messages.list_groups import ListGroupsRequest
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.protocol.messages.share_group_describe import ShareGroupDescribeRequest
from odradek.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from tests.support.polling import wait_until
from tests.support.wire_client import WireClient

MOVING = {ErrorCode.NOT_COORDINATOR, ErrorCode.COORDINATOR_NOT_AVAILABLE, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS}
AVAILABLE, ACKNOWLEDGED, ARCHIVED = 0, 2, 4


def send(address, request):
    host, _, port = address.rpartition(":")
    client = WireClient(host, int(port), timeout_s=60)
    try:
        return client.request(request, apis.response_type(request.API_KEY), request.VERSION_MAX)
    finally:
        client.close()


class ShareWire:
    """Requests about one group and one topic. They are retried while a coordinator moves or loads."""

    def __init__(self, address, group, topic):
        self.address, self.group, self.topic = address, group, topic
        metadata = MetadataRequest(topics=[MetadataRequestTopic(name=topic)], allow_auto_topic_creation=False)
        self.topic_id = wait_until(lambda: [it.topic_id for it in send(address, metadata).topics if it.partitions])[0]

    def _call(self, key_type, key, request, result_of):
        def attempt():
            (found,) = send(self.address, FindCoordinatorRequest(key_type=key_type, coordinator_keys=[key])).coordinators
            if found.error_code:
                return None
            try:
                result = result_of(send(f"{found.host}:{found.port}", request))
            except OSError:
                return None
            return None if result.error_code in MOVING else result

        return wait_until(attempt)

    def to_group(self, request, result_of=lambda response: response):
        return self._call(0, self.group, request, result_of)

    def _to_state(self, request_type, topic_type, data):
        request = request_type(self.group, [topic_type(self.topic_id, [data])])
        key = f"{self.group}:{uuid_to_text(self.topic_id)}:{data.partition}"
        return self._call(2, key, request, lambda response: response.results[0].partitions[0])

    def initialize(self, state_epoch, start_offset, partition=0):
        data = initialize.PartitionData(partition, state_epoch, start_offset)
        return self._to_state(initialize.InitializeShareGroupStateRequest, initialize.InitializeStateData, data).error_code

    def _stored_epochs(self, partition):
        """Return the state epoch and the leader epoch, or zeros if there is no state."""
        stored = self.summary(partition)
        return stored[:2] if isinstance(stored, tuple) else (0, 0)

    def read(self, leader_epoch=None, partition=0):
        """Return the error code, or the start offset and the batches. The leader epoch defaults to the stored one."""
        if leader_epoch is None:
            leader_epoch = self._stored_epochs(partition)[1]
        result = self._to_state(read.ReadShareGroupStateRequest, read.ReadStateData, read.PartitionData(partition, leader_epoch))
        batches = [(it.first_offset, it.last_offset, it.delivery_state, it.delivery_count) for it in result.state_batches]
        return result.error_code or (result.start_offset, batches)

    def write(self, start_offset, *batches, state_epoch=None, leader_epoch=None, complete=0):
        """The epochs default to the stored ones. As a leader does, such a write first reads the state."""
        stored_state_epoch, stored_leader_epoch = self._stored_epochs(0)
        if state_epoch is None:
            state_epoch = stored_state_epoch
        if leader_epoch is None:
            leader_epoch = stored_leader_epoch
            self.read(leader_epoch)
        data = write.PartitionData(0, state_epoch, leader_epoch, start_offset, complete, [write.StateBatch(*it) for it in batches])
        return self._to_state(write.WriteShareGroupStateRequest, write.WriteStateData, data).error_code

    def summary(self, partition=0):
        it = self._to_state(summary.ReadShareGroupStateSummaryRequest, summary.ReadStateSummaryData, summary.PartitionData(partition))
        # Until a leader reads new state, its leader epoch is 0 in Kafka and -1 in Odradek.
        return it.error_code or (it.state_epoch, max(it.leader_epoch, 0), it.start_offset, it.delivery_complete_count)

    def delete_state(self):
        return self._to_state(delete.DeleteShareGroupStateRequest, delete.DeleteStateData, delete.PartitionData(0)).error_code

    def heartbeat(self, member, epoch, topics=None):
        return self.to_group(ShareGroupHeartbeatRequest(self.group, member, epoch, None, topics))

    def join(self, member, partitions_count):
        """Heartbeat until the member has this many partitions. Return its epoch and the partitions."""
        epoch = 0

        def attempt():
            nonlocal epoch
            response = self.heartbeat(member, epoch, [self.topic])
            assert response.error_code == 0, response.error_message
            epoch = response.member_epoch
            partitions = sorted(index for topic in response.assignment.topic_partitions for index in topic.partitions)
            return len(partitions) == partitions_count and (epoch, partitions)

        return wait_until(attempt)

    def describe(self):
        return self.to_group(ShareGroupDescribeRequest([self.group]), lambda response: response.groups[0])

    def offsets(self):
        """Return (start offset, lag) by partition."""
        request = offsets.DescribeShareGroupOffsetsRequest([offsets.DescribeShareGroupOffsetsRequestGroup(self.group, None)])
        group = self.to_group(request, lambda response: response.groups[0])
        return {it.partition_index: it.error_code or (it.start_offset, it.lag) for topic in group.topics for it in topic.partitions}

    def alter(self, start_offsets):
        partitions = [alter.AlterShareGroupOffsetsRequestPartition(*it) for it in start_offsets.items()]
        request = alter.AlterShareGroupOffsetsRequest(self.group, [alter.AlterShareGroupOffsetsRequestTopic(self.topic, partitions)])
        response = self.to_group(request)
        return response.error_code or {it.partition_index: it.error_code for it in response.responses[0].partitions}

    def delete_offsets(self):
        topics = [delete_offsets.DeleteShareGroupOffsetsRequestTopic(self.topic)]
        response = self.to_group(delete_offsets.DeleteShareGroupOffsetsRequest(self.group, topics))
        return response.error_code or response.responses[0].error_code

    def delete_group(self):
        return self.to_group(DeleteGroupsRequest([self.group]), lambda response: response.results[0]).error_code


def check_share_state(wire):
    """The five RPCs of the share coordinator. The topic has two partitions."""
    assert wire.read() == wire.write(0) == ErrorCode.INVALID_REQUEST
    assert wire.summary() == (0, 0, -1, -1)
    assert wire.initialize(1, -1, partition=2) == wire.summary(partition=2) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert wire.initialize(1, -1, partition=-1) == ErrorCode.INVALID_REQUEST
    assert wire.initialize(3, -1) == 0
    assert wire.read(leader_epoch=4) == (-1, [])
    assert wire.summary() == (3, 4, -1, -1)
    assert wire.write(0, (0, 9, AVAILABLE, 1), state_epoch=3, leader_epoch=4) == 0
    assert wire.write(2, (4, 5, ACKNOWLEDGED, 1), (6, 6, ACKNOWLEDGED, 1), (8, 11, AVAILABLE, 2)) == 0
    assert wire.write(2, complete=3) == 0
    # Delayed writes lower neither the start offset nor the count.
    assert wire.write(2, complete=1) == wire.write(1, complete=7) == wire.write(-1, (9, 9, ARCHIVED, 1), complete=8) == 0
    assert wire.read(leader_epoch=5) == (2, [(2, 3, AVAILABLE, 1), (4, 6, ACKNOWLEDGED, 1), (7, 7, AVAILABLE, 1), (8, 11, AVAILABLE, 2)])
    assert wire.summary() == (3, 5, 2, 3)
    assert wire.read(leader_epoch=-1) == wire.write(2, leader_epoch=-1) == ErrorCode.INVALID_REQUEST
    assert wire.write(2, state_epoch=-1) == wire.initialize(-1, 0) == ErrorCode.INVALID_REQUEST
    assert wire.write(3, leader_epoch=4) == wire.read(leader_epoch=4) == ErrorCode.FENCED_LEADER_EPOCH
    assert wire.write(3, state_epoch=2) == wire.initialize(2, 0) == ErrorCode.FENCED_STATE_EPOCH
    assert wire.initialize(4, 1) == 0
    assert wire.summary() == (4, 0, 1, 0)
    assert wire.read(leader_epoch=5) == (1, [])
    assert wire.delete_state() == wire.delete_state() == 0
    assert wire.read() == ErrorCode.INVALID_REQUEST


def check_membership(wire):
    """The life of a share group. The topic has two partitions, and partition 0 has ten records."""
    assert wire.heartbeat("a", 0).error_code == wire.heartbeat("a" * 37, 0, [wire.topic]).error_code == ErrorCode.INVALID_REQUEST
    assert wire.heartbeat("a", 1).error_code == wire.describe().error_code == wire.delete_offsets() == ErrorCode.GROUP_ID_NOT_FOUND
    first = wire.heartbeat("a", 0, [wire.topic])
    assert (first.member_epoch, first.assignment.topic_partitions) == (2, [])
    assert wire.join("a", 2) == (3, [0, 1])
    assert wire.offsets() == {0: (-1, -1), 1: (-1, -1)}
    assert wire.summary() == (2, 0, -1, -1)
    assert wire.heartbeat("a", 3).assignment is None
    assert wire.heartbeat("a", 1).error_code == wire.heartbeat("a", 4).error_code == ErrorCode.FENCED_MEMBER_EPOCH
    assert wire.heartbeat("b", 3).error_code == wire.heartbeat("b", -1).error_code == ErrorCode.UNKNOWN_MEMBER_ID
    assert sorted(wire.join("b", 1)[1] + wire.join("a", 1)[1]) == [0, 1]
    group = wire.describe()
    assert (group.group_state, group.group_epoch, group.assignment_epoch, group.assignor_name) == ("Stable", 4, 4, "simple")
    assert sorted((it.member_id, it.subscribed_topic_names) for it in group.members) == [("a", [wire.topic]), ("b", [wire.topic])]
    listed = wire.to_group(ListGroupsRequest(types_filter=["Share"])).groups
    assert [(it.protocol_type, it.group_state, it.group_type) for it in listed if it.group_id == wire.group] == [
        ("share", "Stable", "share")
    ]

    join = JoinGroupRequest(wire.group, 10_000, 10_000, protocol_type="consumer", protocols=[JoinGroupRequestProtocol("range", b"")])
    assert wire.to_group(join).error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    consumer = ConsumerGroupHeartbeatRequest(wire.group, "c", rebalance_timeout_ms=1, subscribed_topic_names=["t"], topic_partitions=[])
    assert wire.to_group(consumer).error_code == ErrorCode.GROUP_ID_NOT_FOUND

    assert wire.write(2, (4, 6, ACKNOWLEDGED, 1), complete=3) == 0
    assert wire.offsets()[0] == (2, 5)
    assert wire.alter({0: 1}) == wire.delete_offsets() == wire.delete_group() == ErrorCode.NON_EMPTY_GROUP
    assert wire.heartbeat("a", -1).member_epoch == wire.heartbeat("b", -1).member_epoch == -1
    group = wire.describe()
    assert (group.group_state, group.group_epoch, group.assignment_epoch) == ("Empty", 6, 6)
    assert wire.alter({0: 7, 2: 0}) == {0: 0, 2: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
    assert wire.offsets() == {0: (7, 3), 1: (-1, -1)}
    assert wire.summary() == (6, 0, 7, 0)
    assert wire.delete_offsets() == 0
    assert wire.delete_offsets() == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert (wire.offsets(), wire.read()) == ({}, ErrorCode.INVALID_REQUEST)
    wire.join("a", 2)
    wire.heartbeat("a", -1)
    assert wire.delete_group() == 0
    assert (wire.describe().error_code, wire.read()) == (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.INVALID_REQUEST)
