"""The rules for record handlers that the asyncio and the blocking `process` share."""

from __future__ import annotations

import inspect
import logging

from odradek.base.errors import Misuse
from odradek.client.share.record import ShareRecord

log = logging.getLogger("odradek.client")


def check_arguments(handler: object, concurrency: int) -> None:
    """Raises Misuse before any record is acquired."""
    if not callable(handler) or inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise Misuse("the handler must be a function that takes a record, and not a generator")
    if concurrency < 1:
        raise Misuse(f"concurrency must be at least 1, not {concurrency}")


def check_finished(returned: object) -> None:
    """Raises Misuse if the handler returned work that has not run, so that its record is not accepted."""
    if inspect.isawaitable(returned) or inspect.isgenerator(returned) or inspect.isasyncgen(returned):
        if inspect.iscoroutine(returned):
            returned.close()
        raise Misuse(f"the handler returned a {type(returned).__name__} without running it; it must finish its work before it returns")


def log_failure(record: ShareRecord, error: BaseException) -> None:
    extra = {"partition": f"{record.topic}-{record.partition}", "offset": record.offset, "delivery_count": record.delivery_count}
    log.warning("handler failed; the record is released", extra=extra, exc_info=error)
