"""Passes the columns of a materialized view to its sinks, without a record in its topic.

A replacement commits the new description in the transaction that writes its rows. So a description that is read after a record is never
older than that record, and a record that does not fit it is superseded by a later one.

The functions raise ClientError.
"""

from __future__ import annotations

from typing import Final

from odradek.changes.view_description import ViewDescription
from odradek.client.admin.admin_client import AdminClient
from odradek.services.upstream.offset_documents import OffsetDocuments

_DESCRIPTIONS: Final = OffsetDocuments("columns", ViewDescription)
description_group: Final = _DESCRIPTIONS.group
description_offsets: Final = _DESCRIPTIONS.offsets
read_stored_description: Final = _DESCRIPTIONS.read
write_view_description: Final = _DESCRIPTIONS.write


async def read_view_description(admin: AdminClient, topic: str) -> ViewDescription | None:
    """None if there is no complete one. The SQL server then writes it again within seconds, if the topic is a view's with a sink."""
    stored = await read_stored_description(admin, topic)
    return None if stored is None else stored.document
