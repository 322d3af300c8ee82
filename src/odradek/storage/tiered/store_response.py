"""Condenses an obstore error into one line with the store's error code and message."""

from __future__ import annotations

import re
from typing import Final

_RESPONSE_BODY: Final = re.compile(r"\s*<(\?xml|!doctype|html|Error)\b", re.IGNORECASE)
_CODE_AND_MESSAGE: Final = re.compile(r"<Code>([^<]+)</Code>\s*<Message>([^<\n]*)")


def reason(text: str) -> str:
    """Drop the library's state dump, which may hold more than should be logged, and keep only the code and message of an XML body."""
    first_line = text.strip().partition("\n")[0]
    body = _RESPONSE_BODY.search(first_line)
    if body is None:
        return first_line.removesuffix(": ")
    said = _CODE_AND_MESSAGE.search(text)
    return first_line[: body.start()] + (f" {said[1]}: {said[2]}" if said else "")
