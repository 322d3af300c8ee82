"""What the asyncio and the blocking `ShareConsumer.process` do with their arguments, and when a handler fails."""

from __future__ import annotations

import logging
import random

from odradek.base.errors import Misuse
from odradek.client.processing.core.options import ProcessOptions, check_handler
from odradek.client.processing.core.retry import Retry
from odradek.client.processing.errors import requested_wait_s
from odradek.client.processing.failure_log import OutageLog
from odradek.client.share.core.calls import PARKED, Call, Calls, Failure
from odradek.client.share.core.locks import AcknowledgeType

log = logging.getLogger("odradek.client")


class Processing:
    """The state of one `process` call. The constructor raises Misuse before any record is acquired."""

    def __init__(
        self,
        handler: object,
        rng: random.Random,
        *,
        concurrency: int,
        retry: Retry | None,
        pause_on_outage: bool,
        outage_limit_s: float | None,
    ) -> None:
        check_handler(handler)
        if concurrency < 1:
            raise Misuse(f"concurrency must be at least 1, not {concurrency}")
        # The brokers' locks limit the records that are held, so the buffer's limits are not used.
        options = ProcessOptions(
            concurrency=concurrency,
            order="none",
            retry=retry,
            timeout_s=None,
            dead_letter=None,
            buffer_records=2 * concurrency,
            buffer_bytes=1,
            pause_on_outage=pause_on_outage,
            outage_limit_s=outage_limit_s,
        )
        self.calls = Calls(options, rng)
        self.outage_log = OutageLog(log, self.calls.outage)
        self._retry = retry
        self._rng = rng

    def failure_of(self, call: Call, error: Exception) -> Failure:
        """Apply the retry policy, which can run the application's `final` function."""
        if (wait_s := requested_wait_s(error)) is not None:
            return Failure(error, wait_s, is_deferral=True)
        if self._retry is None:
            return Failure(error, None)
        return Failure(error, self._retry.delay_s(error, call.failed_attempts + 1, self._rng), self._retry.is_final(error))

    def report(self, call: Call, error: Exception, outcome: AcknowledgeType | float) -> None:
        """Log a failed call. `outcome` is the result of `Calls.fail`."""
        record = call.record
        partition = f"{record.topic}-{record.partition}"
        extra = {"partition": partition, "offset": record.offset, "delivery_count": record.delivery_count}
        if outcome is AcknowledgeType.RELEASE:
            log.warning("handler failed; the record is released", extra=extra, exc_info=error)
        elif outcome is AcknowledgeType.REJECT:
            log.warning("handler failed for good; the record is rejected", extra=extra, exc_info=error)
        elif outcome == PARKED:
            self.outage_log.note(f"offset {record.offset} of {partition}", error)
        else:
            log.warning("handler failed; the record will be retried", extra=extra | {"reason": repr(error)})
