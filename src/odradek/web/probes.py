"""The liveness and readiness probes of an HTTP service.

They need no credentials, as the kubelet has none. The reasons name topics and brokers, so only users who may read receive them.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from starlette.responses import JSONResponse, Response

LIVE_PATH: Final = "/livez"
READY_PATH: Final = "/readyz"
PROBE_PATHS: Final = (LIVE_PATH, READY_PATH)
PROBLEMS_SHOWN_MAX: Final = 100


def liveness_response(*, is_live: bool) -> Response:
    """Liveness ignores the problems of readiness, because a restart does not bring brokers back."""
    return JSONResponse({"live": is_live}, 200 if is_live else 503)


def readiness_response(problems: Sequence[str], *, may_read: bool) -> Response:
    shown = {"problems": list(problems[:PROBLEMS_SHOWN_MAX])} if may_read else {}
    return JSONResponse({"ready": not problems, **shown}, 503 if problems else 200)
