"""Enables tracing if OpenTelemetry is installed and the application configured it before the client started."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from odradek.client.metrics.tracing import Tracing


def tracing_of(client_id: str, group_id: str | None = None) -> Tracing | None:
    """Return a client's tracer, or None if its spans would not be recorded. This never imports OpenTelemetry for the first time."""
    if "opentelemetry.trace" not in sys.modules:
        return None
    from odradek.client.metrics import tracing

    return tracing.Tracing(client_id, group_id) if tracing.is_recorded() else None
