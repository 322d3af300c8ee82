"""Content negotiation: the media types of requests and responses (RFC 9110, sections 8.3 and 12.5.1)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, final

JSON_TYPE: Final = "application/json"
# No real client lists more media ranges than this.
ACCEPT_RANGES_MAX: Final = 32


@final
@dataclass(frozen=True, slots=True)
class MediaTypes:
    """`written` lists the response types, most preferred first. `read` lists the accepted request types."""

    written: Sequence[str] = (JSON_TYPE,)
    read: Sequence[str] = (JSON_TYPE,)

    def for_response(self, accept: str | None) -> str | None:
        """Choose the response type for an Accept header, or return None if no type is acceptable."""
        if not accept or accept.strip() == "*/*":
            return self.written[0]
        ranges = [_range_of(part) for part in accept.split(",")[:ACCEPT_RANGES_MAX] if part.strip()]
        weighed = [(max((_weight(one, name) for one in ranges), default=(0, 0.0)), name) for name in self.written]
        # The most specific range determines a type's quality. On a tie, `max` keeps the first type.
        (_, quality), best = max(weighed, key=lambda one: one[0][1])
        return best if quality > 0 else None

    def can_read(self, content_type: str | None) -> bool:
        """Whether a body of this type is accepted. A body without a type always is."""
        return not content_type or content_type.partition(";")[0].strip().lower() in self.read


def _range_of(part: str) -> tuple[str, float]:
    name, *parameters = (piece.strip().lower() for piece in part.split(";"))
    quality = 1.0
    for parameter in parameters:
        key, _, text = parameter.partition("=")
        if key.strip() == "q":
            try:
                quality = float(text)
            except ValueError:
                quality = 0.0
    return name, quality


def _weight(accepted: tuple[str, float], name: str) -> tuple[int, float]:
    """How specifically a media range matches a type, and its quality value."""
    wanted, quality = accepted
    if wanted == name:
        return 3, quality
    if wanted == f"{name.partition('/')[0]}/*":
        return 2, quality
    return (1, quality) if wanted in ("*/*", "*") else (0, 0.0)
