"""Passes the skip decisions of a source's table to its sinks. The functions raise ClientError."""

from __future__ import annotations

from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.changes.skipped_offsets import NO_SKIPS, SkippedOffsets
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import BrokerError
from odradek.services.upstream.offset_documents import OffsetDocuments, Stored

SKIP_DOCUMENTS: Final = OffsetDocuments("skips", SkippedOffsets)


async def read_stored_skips(admin: AdminClient, topic: str) -> Stored[SkippedOffsets] | None:
    """Only a table with decisions needs an ACL for its group. Without that ACL, its sinks report the records instead of skipping them."""
    try:
        return await SKIP_DOCUMENTS.read(admin, topic)
    except BrokerError as error:
        if error.code == ErrorCode.GROUP_AUTHORIZATION_FAILED:
            return None
        raise


async def read_skips(admin: AdminClient, topic: str, topic_id: str) -> SkippedOffsets:
    stored = await read_stored_skips(admin, topic)
    return stored.document if stored is not None and topic_id.startswith(stored.document.topic_id) else NO_SKIPS
