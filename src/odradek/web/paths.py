"""Splits paths before decoding them, so that a segment can contain `/` and `%`.

ASGI servers pass a decoded path, in which `a%2Fb` and `a/b` are the same. Here routes match the raw path, and the convertor decodes each
segment once: `/subjects/{subject:segment}`.
"""

from __future__ import annotations

from typing import Final, final
from urllib.parse import quote, unquote

from starlette.convertors import Convertor, register_url_convertor
from starlette.types import Scope

# Characters that stay unescaped, in addition to letters, digits and `_.-~`. A colon starts a context name.
_SAFE: Final = ":*@!$&'()+,;="


@final
class SegmentConvertor(Convertor[str]):
    """One segment of a path, decoded."""

    regex = "[^/]+"

    def convert(self, value: str) -> str:
        return unquote(value, errors="replace")

    def to_string(self, value: str) -> str:
        return quoted_segment(value)


def quoted_segment(text: str) -> str:
    """Percent-encode `text` as one path segment."""
    return quote(text, safe=_SAFE)


def path_as_sent(scope: Scope) -> str:
    """The raw, percent-encoded path, without a trailing slash."""
    raw: bytes | None = scope.get("raw_path")
    path = quote(scope["path"]) if raw is None else raw.partition(b"?")[0].decode("latin-1")
    return path.rstrip("/") or "/"


register_url_convertor("segment", SegmentConvertor())
