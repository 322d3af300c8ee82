"""Reports the error codes of a response to the node's metrics."""

from __future__ import annotations

from typing import Final

from odradek.net.frame_connection import ErrorListener
from odradek.wire.structure import Structure

ERROR_FIELD_SUFFIX: Final = "error_code"


def report_errors(listener: ErrorListener | None, api_key: int, response: object) -> None:
    """Call `listener` for each error at any depth of `response`. As in Kafka, an error counts once for each partition that has it."""
    if listener is None or not isinstance(response, Structure):
        return
    for name in response.__slots__:
        value = getattr(response, name)
        if not value:
            continue
        if isinstance(value, int):
            if name.endswith(ERROR_FIELD_SUFFIX):
                listener(api_key, value, None)
        elif isinstance(value, (list, tuple)) and isinstance(value[0], Structure):
            for item in value:
                report_errors(listener, api_key, item)
        elif isinstance(value, Structure):
            report_errors(listener, api_key, value)
