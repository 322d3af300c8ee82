"""The asyncio consumer. Its pure logic is in `core`."""

from typing import TYPE_CHECKING

from odradek.base.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from odradek.client.consumer.consumer import Consumer
    from odradek.client.consumer.core.fetched_part import ConsumerRecord
    from odradek.client.consumer.core.group_membership import GroupMembership
    from odradek.client.consumer.core.offsets import OffsetAndMetadata
    from odradek.client.consumer.core.partition_assignor import Assignment, PartitionAssignor, Subscriber
    from odradek.client.consumer.errors import CommitFailed, ConsumerClosed, NoOffset, RecordsLost
else:
    __getattr__ = lazy_exports(
        __name__,
        {
            "Consumer": "odradek.client.consumer.consumer",
            "ConsumerRecord": "odradek.client.consumer.core.fetched_part",
            "GroupMembership": "odradek.client.consumer.core.group_membership",
            "OffsetAndMetadata": "odradek.client.consumer.core.offsets",
            **dict.fromkeys(("Assignment", "PartitionAssignor", "Subscriber"), "odradek.client.consumer.core.partition_assignor"),
            **dict.fromkeys(("CommitFailed", "ConsumerClosed", "NoOffset", "RecordsLost"), "odradek.client.consumer.errors"),
        },
    )

__all__ = [
    "Assignment",
    "CommitFailed",
    "Consumer",
    "ConsumerClosed",
    "ConsumerRecord",
    "GroupMembership",
    "NoOffset",
    "OffsetAndMetadata",
    "PartitionAssignor",
    "RecordsLost",
    "Subscriber",
]
