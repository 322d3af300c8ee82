"""Lets a source decode the values of many records together, which is faster for some formats."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final, final

# Fewer records are decoded one by one.
READ_AHEAD_RECORDS_MIN: Final = 1_024


@final
class DecodedValues(dict[bytes, Any]):
    """The values that were decoded ahead, by their bytes. Looking up any other one decodes it, and can raise its serde's error."""

    def __init__(self, decoded: Iterable[tuple[bytes, Any]], decode: Callable[[bytes], Any]) -> None:
        super().__init__(decoded)
        self._decode = decode

    def __missing__(self, data: bytes) -> Any:
        return self._decode(data)
