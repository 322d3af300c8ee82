"""Finds DLQ topics. The brokers do not know them, so this checks the headers of the newest records in topics with a likely name."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from odradek.base.share_dlq_names import RESOLVED_ROLE, RETRY_ROLE, companion_name
from odradek.client.admin.admin_client import AdminClient
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.security.acl import AclOperation
from odradek.toolkit.dead_letters.reading import Ranges

# The partitions of a topic share this number.
NEWEST_RECORDS_MAX: Final = 1_000
_LIKELY_NAME: Final = re.compile("dead|dlq|dlt|fail|error", re.IGNORECASE)


def likely_topics(names: Iterable[str]) -> list[str]:
    known = set(names)
    companions = {companion_name(name, role) for name in known for role in (RESOLVED_ROLE, RETRY_ROLE)}
    return sorted(filter(_LIKELY_NAME.search, known - companions))


async def readable_topics(admin: AdminClient, names: list[str]) -> list[str]:
    """A denied fetch would add an entry to the audit log. Raises ClientError."""
    allowed = await admin.acls.topic_operations(names)
    return [name for name, operations in allowed.items() if AclOperation.READ in operations]


def newest_ranges(stored: Ranges) -> Ranges:
    share = max(1, NEWEST_RECORDS_MAX // max(1, len(stored)))
    return {partition: OffsetRange(max(span.first, span.until - share), span.until) for partition, span in stored.items()}
