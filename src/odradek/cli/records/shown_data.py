"""Keys and values that are shown as what they say, and no longer as their bytes: numbers, texts, lists and objects, as JSON has them."""

from __future__ import annotations

import base64
import datetime
import json
from decimal import Decimal
from typing import Any, final


@final
class Decoded:
    """What the bytes of a key or value mean."""

    __slots__ = ("data",)

    def __init__(self, data: Any) -> None:
        self.data = data

    def text(self) -> str:
        """For one line of output: text as it is, anything else as JSON."""
        return self.data if isinstance(self.data, str) else compact_json(self.data)


def compact_json(data: Any) -> str:
    """JSON without blanks. Decimals are text, because many readers would round a number."""
    return json.dumps(data, ensure_ascii=False, separators=(",", ":"), default=str)


def text_or_base64(data: bytes) -> Any:
    """Text as it is, other bytes in base64."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def plain(data: Any) -> Any:
    """`data` with times as text in ISO 8601 and bytes as text or base64. Decimals stay, because conditions compare them with numbers."""
    match data:
        case str() | int() | float() | None | Decimal():
            return data
        case dict():
            return {str(name): plain(one) for name, one in data.items()}
        case list() | tuple():
            return [plain(one) for one in data]
        case bytes():
            return text_or_base64(data)
        case datetime.datetime():
            return data.isoformat().replace("+00:00", "Z")
        case datetime.date() | datetime.time():
            return data.isoformat()
        case _:
            return str(data)
