"""Source offsets, replayed from the offset topic (`KafkaOffsetBackingStore.java`).

Java workers look up an offset by its key's bytes, in which the source partition's fields are in HashMap order. Existing key bytes are
therefore reused, and new keys are written in that order.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, final

from odradek.base.java_hashes import in_hash_map_order
from odradek.base.json_value import compact_json
from odradek.connect.core.configs import Written

Fields = Mapping[str, Any]


def in_java_order(fields: Fields) -> dict[str, Any]:
    """Return the fields in the iteration order of a Java HashMap."""
    return {name: fields[name] for name in in_hash_map_order(fields)}


@final
@dataclass(slots=True)
class SourceOffsets:
    """The source partitions and their offsets, by connector and then by key bytes."""

    by_connector: dict[str, dict[bytes, tuple[Fields, Fields]]] = field(default_factory=dict)

    def replay(self, key: bytes | None, value: bytes | None) -> None:
        """Apply a record. Invalid records and records that hold other data are skipped."""
        try:
            connector, partition = json.loads(key or b"")
            offset = None if value is None else json.loads(value)
        except ValueError, TypeError, RecursionError:
            return
        if not isinstance(connector, str) or not isinstance(partition, dict) or key is None:
            return
        known = self.by_connector.setdefault(connector, {})
        if isinstance(offset, dict):
            known[key] = partition, offset
        else:
            known.pop(key, None)
            if not known:
                del self.by_connector[connector]

    def of(self, connector: str) -> list[tuple[Fields, Fields]]:
        """Return a connector's source partitions with their offsets."""
        return list(self.by_connector.get(connector, {}).values())

    def record(self, connector: str, partition: Fields, offset: Fields | None) -> Written:
        """Build the offset record for a source partition. None deletes the offset."""
        known = self.by_connector.get(connector, {})
        key = compact_json([connector, in_java_order(partition)])
        if key not in known:
            # Another worker may have spelled the key differently.
            key = next((other for other, (stored, _) in known.items() if stored == partition), key)
        return key, None if offset is None else compact_json(dict(offset))
