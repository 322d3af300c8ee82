"""Broker settings: transactions.

Timeouts, expiry, and the internal topic that keeps their state.
"""

from __future__ import annotations

from odradek.config.declaration import HIGH, LOW, boolean, integer, short

TRANSACTIONAL_ID_EXPIRATION_MS = integer(
    "transactional.id.expiration.ms",
    604_800_000,
    "A transactional id expires after this long without use.",
    importance=HIGH,
    minimum=1,
)

TRANSACTION_MAX_TIMEOUT_MS = integer(
    "transaction.max.timeout.ms",
    900_000,
    "The maximum transaction timeout that a producer may request.",
    importance=HIGH,
    minimum=1,
)

TRANSACTION_ABORT_TIMED_OUT_TRANSACTION_CLEANUP_INTERVAL_MS = integer(
    "transaction.abort.timed.out.transaction.cleanup.interval.ms",
    10_000,
    "How often the coordinator aborts transactions that have timed out.",
    importance=LOW,
    minimum=1,
)

TRANSACTION_REMOVE_EXPIRED_TRANSACTION_CLEANUP_INTERVAL_MS = integer(
    "transaction.remove.expired.transaction.cleanup.interval.ms",
    3_600_000,
    "How often the coordinator removes expired transactional ids.",
    importance=LOW,
    minimum=1,
)

TRANSACTION_STATE_LOG_NUM_PARTITIONS = integer(
    "transaction.state.log.num.partitions", 50, "The number of partitions of the transaction state topic.", importance=HIGH, minimum=1
)

TRANSACTION_STATE_LOG_REPLICATION_FACTOR = short(
    "transaction.state.log.replication.factor", 3, "The replication factor of the transaction state topic.", importance=HIGH, minimum=1
)

TRANSACTION_STATE_LOG_MIN_ISR = integer(
    "transaction.state.log.min.isr", 2, "The min.insync.replicas of the transaction state topic.", importance=HIGH, minimum=1
)

TRANSACTION_STATE_LOG_SEGMENT_BYTES = integer(
    "transaction.state.log.segment.bytes", 104_857_600, "The segment size of the transaction state topic.", importance=HIGH, minimum=1
)

TRANSACTION_STATE_LOG_LOAD_BUFFER_SIZE = integer(
    "transaction.state.log.load.buffer.size",
    5_242_880,
    "The read size in bytes when a coordinator loads its transactions.",
    importance=HIGH,
    minimum=1,
)

TRANSACTION_TWO_PHASE_COMMIT_ENABLE = boolean(
    "transaction.two.phase.commit.enable",
    False,
    "Whether producers may use two-phase commit, whose transactions never time out and cannot be resumed after a restart; "
    "no client can request it yet.",
    importance=LOW,
)

ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MS = integer(
    "add.partitions.to.txn.retry.backoff.ms",
    20,
    "The initial backoff before the broker retries adding a partition to a transaction.",
    importance=HIGH,
    minimum=1,
)

ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS = integer(
    "add.partitions.to.txn.retry.backoff.max.ms",
    100,
    "How long the broker keeps retrying to add a partition to a transaction.",
    importance=HIGH,
    minimum=0,
)
