"""Records each store's formats and window size in the offset metadata, and detects a change that its data would not survive."""

from __future__ import annotations

import zlib
from collections.abc import Iterable, MutableMapping
from typing import Any, Final

from odradek.streams.serdes import primitives
from odradek.streams.serdes.inference import UNKNOWN, WIDENING_LONG
from odradek.streams.serdes.json_serde import JsonSerde
from odradek.streams.serdes.registry import RegistrySerde
from odradek.streams.serdes.serde import Serde
from odradek.streams.stores.session import SessionSpec
from odradek.streams.stores.store import StoreSpec
from odradek.streams.stores.window import WindowSpec

SIGNATURE_PREFIX: Final = "type:"
# A session gap is not part of the signature, because an earlier release would take it for a changed window size.
GAP_PREFIX: Final = "gap:"
# The values of `edits/manifest.py`.
MANIFEST_PREFIX: Final = "m:"
# The positions are stored, so new formats go at the end. The first stands for bytes and custom serdes, which cannot be compared.
_FORMATS: Final = ("", "str", "int", "float", "bool", "INTEGER", "SHORT", "FLOAT", "JSON", "a registry format")
_NAMES: Final[dict[int, str]] = {
    id(serde): name
    for name, serdes in {
        "str": (primitives.STRING, primitives.UUID),
        "int": (primitives.LONG, WIDENING_LONG),
        "float": (primitives.DOUBLE,),
        "bool": (primitives.BOOLEAN,),
        "INTEGER": (primitives.INTEGER,),
        "SHORT": (primitives.SHORT,),
        "FLOAT": (primitives.FLOAT,),
    }.items()
    for serde in serdes
}
_SIZE_MS_MAX: Final = (1 << 47) - 1


def _format(serde: Serde[Any], if_unknown: str) -> int:
    by_class = "JSON" if isinstance(serde, JsonSerde) else _FORMATS[-1] if isinstance(serde, RegistrySerde) else ""
    return _FORMATS.index(if_unknown if serde is UNKNOWN else _NAMES.get(id(serde), by_class))


def format_name(serde: Serde[Any]) -> str:
    """Empty for a serde whose format is unknown."""
    return _FORMATS[_format(serde, "")]


def signature_name(store: str) -> str:
    return f"{SIGNATURE_PREFIX}{zlib.crc32(store.encode()):08x}"


def update_signatures(stores: Iterable[StoreSpec], metadata: MutableMapping[str, int], type_advice: str = "") -> list[str]:
    """Replace the signatures in `metadata`, and describe the incompatible changes. `type_advice` follows each change of a type."""
    changes, recorded = [], {name: metadata.pop(name) for name in list(metadata) if name.startswith(SIGNATURE_PREFIX)}
    for spec in stores:
        name = signature_name(spec.name)
        size_ms = min(spec.size_ms, _SIZE_MS_MAX) if isinstance(spec, WindowSpec) else 0
        key, value = _format(spec.key_serde, "str"), _format(spec.value_serde, "JSON")
        metadata[name] = size_ms << 16 | key << 8 | value
        before = recorded.get(name, metadata[name])
        if before >> 16 != size_ms:
            changes.append(f"the window size of the store {spec.name} has changed from {before >> 16} ms to {size_ms} ms")
        for part, old, new in (("key", before >> 8 & 0xFF, key), ("value", before & 0xFF, value)):
            if new and old != new and 0 < old < len(_FORMATS):
                change = f"the {part} type of the store {spec.name} has changed from {_FORMATS[old]} to {_FORMATS[new]}"
                changes.append(f"{change} {type_advice}".rstrip())
    return changes


def update_session_gaps(stores: Iterable[StoreSpec], metadata: MutableMapping[str, int]) -> list[str]:
    """Record the gaps in `metadata`, and describe those that have changed."""
    changes = []
    for spec in stores:
        if not isinstance(spec, SessionSpec) or spec.gap_ms is None:
            continue
        name = f"{GAP_PREFIX}{zlib.crc32(spec.name.encode()):08x}"
        gap_ms = min(spec.gap_ms, _SIZE_MS_MAX)
        if metadata.get(name, gap_ms) != gap_ms:
            changes.append(f"the gap of the store {spec.name} has changed from {metadata[name]} ms to {gap_ms} ms")
        metadata[name] = gap_ms
    return changes
