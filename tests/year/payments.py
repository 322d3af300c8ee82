"""Writes the shop's payments, as an application whose transactional producer lives for a year."""

import json
from datetime import UTC, datetime

from odradek.base.error_codes import ErrorCode
from odradek.client import BrokerError, ClientError, TransactionAborted


def write_payments(producer, payments, *, is_aborted):
    """A step of the clock can time the transaction out, and an idle week expires its id. Each needs an abort and one more attempt."""
    try:
        _attempt(producer, payments, is_aborted)
    except ClientError as error:
        has_id_expired = isinstance(error, BrokerError) and error.code == ErrorCode.INVALID_PRODUCER_ID_MAPPING
        if not has_id_expired and not isinstance(error, TransactionAborted):
            raise
        producer.abort_transaction()
        _attempt(producer, payments, is_aborted)


def _attempt(producer, payments, is_aborted):
    producer.begin_transaction()
    deliveries = []
    for account, cents, paid_ms in payments:
        paid = datetime.fromtimestamp(paid_ms / 1_000, UTC).isoformat()
        deliveries.append(producer.send("payments", json.dumps({"account": account, "cents": cents, "paid": paid}), key=account))
    if not is_aborted:
        producer.commit_transaction()
        return
    # Only a commit raises the failures of a transaction, but the aborted records must be in the log too.
    for delivery in deliveries:
        delivery.result()
    producer.abort_transaction()
