"""What the asyncio and the blocking `ShareConsumer.process` do when a handler fails."""

from __future__ import annotations

import logging
import random

from odradek.base.errors import Misuse
from odradek.client.processing.core.options import check_handler
from odradek.client.processing.core.retry import Retry, check_retry
from odradek.client.processing.errors import requested_wait_s
from odradek.client.share.core.locks import AcknowledgeType
from odradek.client.share.record import ShareRecord

log = logging.getLogger("odradek.client")


def check_arguments(handler: object, concurrency: int, retry: Retry | None) -> None:
    """Raises Misuse before any record is acquired."""
    check_handler(handler)
    check_retry(retry)
    if concurrency < 1:
        raise Misuse(f"concurrency must be at least 1, not {concurrency}")


def after_failure(
    record: ShareRecord, error: Exception, failed_attempts: int, retry: Retry | None, rng: random.Random
) -> float | AcknowledgeType:
    """Log a failed attempt. Return the delay before the next one, or how to acknowledge the record if there is none."""
    extra = {"partition": f"{record.topic}-{record.partition}", "offset": record.offset, "delivery_count": record.delivery_count}
    if (wait_s := requested_wait_s(error)) is not None:
        log.warning("handler failed; the record will be retried", extra=extra | {"attempts": failed_attempts, "reason": repr(error)})
        return wait_s
    if retry is None:
        log.warning("handler failed; the record is released", extra=extra, exc_info=error)
        return AcknowledgeType.RELEASE
    delay_s = retry.delay_s(error, failed_attempts, rng)
    if delay_s is None:
        log.warning("handler failed for good; the record is rejected", extra=extra | {"attempts": failed_attempts}, exc_info=error)
        return AcknowledgeType.REJECT
    log.warning("handler failed; the record will be retried", extra=extra | {"attempts": failed_attempts, "reason": repr(error)})
    return delay_s
