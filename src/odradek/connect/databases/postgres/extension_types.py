"""Converts between the text of pgvector's and PostGIS's types and Debezium's values. It does no I/O.

The parsers read empty text as the type's zero value, which fills a required column that an old row lacks.
"""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Mapping
from typing import Any, Final, Literal

_EMPTY_COLLECTION: Final = "010700000000000000"
# The flag in the type of extended well-known binary (EWKB) that announces an SRID.
_HAS_SRID: Final = 0x2000_0000
_DIMENSIONS_MAX: Final = (1 << 15) - 1


def parse_vector(text: str) -> list[float]:
    return [float(one) for one in text[1:-1].split(",") if one]


def parse_sparse_vector(text: str) -> dict[str, Any]:
    """Raises ValueError if Debezium's int16 cannot hold the number of dimensions."""
    elements, _, dimensions = text.partition("/")
    if int(dimensions or 0) > _DIMENSIONS_MAX:
        raise ValueError(f"a sparse vector with more than {_DIMENSIONS_MAX} dimensions needs extension.types=text")
    pairs = (one.split(":") for one in elements[1:-1].split(",") if one)
    return {"dimensions": int(dimensions or 0), "vector": {int(index): float(number) for index, number in pairs}}


def sparse_vector_text(value: Mapping[str, Any]) -> str:
    """Schemaless JSON has the elements as an object or as pairs."""
    return "{" + ",".join(f"{index}:{number}" for index, number in dict(value["vector"]).items()) + f"}}/{value['dimensions']}"


def parse_spatial(text: str) -> dict[str, Any]:
    wkb = bytes.fromhex(text or _EMPTY_COLLECTION)
    return {"wkb": wkb, "srid": _srid(wkb)}


def spatial_text(value: Mapping[str, Any]) -> str:
    """Hexadecimal EWKB. MySQL's values have their SRID only in the struct, and schemaless JSON has base64."""
    wkb = value["wkb"] if isinstance(value["wkb"], bytes) else b64decode(value["wkb"], validate=True)
    if value.get("srid") and _srid(wkb) is None:
        order = _byte_order(wkb)
        wkb = wkb[:1] + (int.from_bytes(wkb[1:5], order) | _HAS_SRID).to_bytes(4, order) + int(value["srid"]).to_bytes(4, order) + wkb[5:]
    return wkb.hex()


def _byte_order(wkb: bytes) -> Literal["little", "big"]:
    return "big" if wkb.startswith(b"\0") else "little"


def _srid(wkb: bytes) -> int | None:
    order = _byte_order(wkb)
    return int.from_bytes(wkb[5:9], order, signed=True) if int.from_bytes(wkb[1:5], order) & _HAS_SRID else None
