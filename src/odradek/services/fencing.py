"""Distinguishes a producer that a restore has fenced from one that another producer has replaced."""

from __future__ import annotations

from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import ClientError, Fenced


async def is_fenced_by_restore(admin: AdminClient, error: Fenced) -> bool:
    """Whether the coordinator still has the fenced producer's id and epoch, which a takeover or a timeout would have changed.

    A producer that was idle since the backup has lost no records, so no log history reveals the restore to it.
    """
    if error.producer is None:
        return False
    try:
        found = (await admin.describe_transactions([error.producer[0]])).single()
    except ClientError:
        return False
    return error.producer == (found.transactional_id, found.producer_id, found.producer_epoch)
