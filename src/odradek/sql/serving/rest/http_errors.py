"""ksqlDB's error responses. An error code is the HTTP status times 100, plus a number for the cause."""

from __future__ import annotations

import logging
from typing import Any, Final

from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.secrets import masked
from odradek.sql.runtime.server import errors
from odradek.sql.serving.sessions.session import StatementFailed
from odradek.web.refusal import HttpRefusal

log = logging.getLogger("odradek.sql")

BAD_REQUEST: Final = 40000
BAD_STATEMENT: Final = 40001
QUERY_ENDPOINT: Final = 40002
HTTP2_ONLY: Final = 40004
COMMAND_TIMEOUT: Final = 50301
_CODES: Final[dict[type[BaseException], int]] = {
    errors.TooManyPushQueries: 40003,
    errors.Unauthenticated: 40100,
    errors.Forbidden: 40300,
    errors.KafkaDenied: 40301,
    errors.AssertionFailed: 41700,
    errors.TooManyQueries: 42900,
    errors.Unavailable: 50302,
}


def refusal(code: int, message: str) -> HttpRefusal:
    return HttpRefusal(code // 100, message, error_code=code)


def error_json(error: Exception, text: str | None = None, entities: list[Any] | None = None) -> dict[str, Any]:
    """`text` is the statement that failed. `position` is an addition to ksqlDB's fields, with which a shell underlines the token."""
    if isinstance(error, StatementFailed) and isinstance(error.__cause__, SqlError):
        text, error = error.text, error.__cause__
    if isinstance(error, HttpRefusal):
        code, message = error.error_code if error.error_code != error.status else error.status * 100, error.message
    elif isinstance(error, errors.ConnectFailed):
        code, message = max(error.status, 400) * 100, str(error)
    elif isinstance(error, SqlError):
        code, message = _CODES.get(type(error), BAD_REQUEST if text is None else BAD_STATEMENT), str(error)
    else:
        log.error("a request failed", exc_info=error)
        code, message = 50000, "Internal Server Error: see the server's log"
    found: dict[str, Any] = {"@type": "generic_error", "error_code": code, "message": message}
    if text is not None and code in (BAD_STATEMENT, QUERY_ENDPOINT):
        found |= {"@type": "statement_error", "statementText": masked(text), "entities": entities or []}
    if isinstance(error, SqlError) and error.position is not None:
        found["position"] = error.position
    if isinstance(error, SqlError) and error.sqlstate is not None:
        found["sqlstate"] = error.sqlstate
    return found
