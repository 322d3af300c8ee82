"""Converts between the text of PostgreSQL's geometric types and Debezium's structs. It does no I/O."""

from __future__ import annotations

import re
import struct
from collections.abc import Mapping
from typing import Any, Final

_NUMBER: Final = re.compile(r"[^,()<>\[\]{}]+")
# The types of well-known binary (WKB).
_POINT, _LINE_STRING, _POLYGON = 1, 2, 3


def _point(x: float, y: float) -> dict[str, Any]:
    return {"x": x, "y": y, "wkb": struct.pack("<BIdd", 1, _POINT, x, y), "srid": None}


def parse_geometry(kind: str, text: str) -> dict[str, Any]:
    """`kind` is point, circle, line, lseg, path, box or polygon."""
    numbers = list(map(float, _NUMBER.findall(text)))
    match kind, numbers:
        case "point", [x, y]:
            return _point(x, y)
        case "circle", [x, y, radius]:
            return {"center": _point(x, y), "radius": radius}
        case "line", [a, b, c]:
            return {"a": a, "b": b, "c": c}
        case "box", [right, top, left, bottom]:
            numbers = [right, top, right, bottom, left, bottom, left, top, right, top]
        case "polygon", _ if numbers[:2] != numbers[-2:]:
            numbers += numbers[:2]
    header = struct.pack("<BII", 1, _POLYGON, 1) if kind in ("box", "polygon") else struct.pack("<BI", 1, _LINE_STRING)
    extensions = {"type": kind} | ({"closed": "true" if text.startswith("(") else "false"} if kind == "path" else {})
    return {"wkb": header + struct.pack(f"<I{len(numbers)}d", len(numbers) // 2, *numbers), "srid": None, "extensions": extensions}


def geometry_text(kind: str, value: Mapping[str, Any]) -> str:
    """The inverse of `parse_geometry`. Raises ValueError if the struct is of another kind."""
    match kind, value:
        case "point", {"x": x, "y": y}:
            return f"({x},{y})"
        case "circle", {"center": {"x": x, "y": y}, "radius": radius}:
            return f"<({x},{y}),{radius}>"
        case "line", {"a": a, "b": b, "c": c}:
            return f"{{{a},{b},{c}}}"
        case _, {"wkb": bytes(wkb), "extensions": {"type": given} as extensions} if given == kind:
            points = [f"({x},{y})" for x, y in struct.iter_unpack("<dd", wkb[len(wkb) % 16 :])]
            body = ",".join(points[:3:2] if kind == "box" else (points[:-1] or points) if kind == "polygon" else points)
            return f"[{body}]" if extensions.get("closed") == "false" else f"({body})"
    raise ValueError(f"the struct is not a {kind}")
