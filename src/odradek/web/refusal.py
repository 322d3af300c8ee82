"""The error for a rejected request, with its HTTP status and its machine-readable error code."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, final

STATUS_NAMES: Final[Mapping[int, str]] = {404: "HTTP 404 Not Found", 405: "HTTP 405 Method Not Allowed"}


@final
class HttpRefusal(Exception):
    """Becomes `{"error_code": ..., "message": ...}`. The code is the HTTP status, unless the server has more specific codes."""

    def __init__(
        self,
        status: int,
        message: str,
        *,
        error_code: int | None = None,
        headers: Mapping[str, str] | None = None,
        resource: str | None = None,
    ) -> None:
        super().__init__(message)
        self.status = status
        self.message = message
        self.error_code = status if error_code is None else error_code
        self.headers = dict(headers or {})
        # The name of the topic or the group for which an ACL is missing.
        self.resource = resource
