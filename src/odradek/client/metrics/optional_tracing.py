"""Whether a client traces: where OpenTelemetry is installed, and the program has set it up before the client starts."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from odradek.client.metrics.tracing import Tracing


def tracing_of(client_id: str, group_id: str | None = None) -> Tracing | None:
    """What makes the spans of a client; None where nobody would see them. Nothing is imported for that."""
    if "opentelemetry.trace" not in sys.modules:
        return None
    from odradek.client.metrics import tracing

    return tracing.Tracing(client_id, group_id) if tracing.is_recorded() else None
