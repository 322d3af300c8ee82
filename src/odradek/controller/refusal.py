"""The error for one item of a request: an error code and an optional message."""

from __future__ import annotations

from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.quick_dataclass import dataclass

# The most records per request, because they form one atomic batch (`QuorumController.MAX_RECORDS_PER_USER_OP`).
RECORDS_PER_REQUEST_MAX: Final = 10_000
TOO_MANY_RECORDS: Final = "Unable to perform excessively large batch operation."


@dataclass(frozen=True, slots=True)
class Refusal:
    code: ErrorCode
    message: str | None = None


def too_many_records() -> RequestRefused:
    """Return the error for a request whose records do not fit into one batch."""
    return RequestRefused(ErrorCode.POLICY_VIOLATION, TOO_MANY_RECORDS)
