"""Reduces the records of one commit to the latest change of each key.

A change event stands for its `after` row. JSON is unwrapped here, and registry-encoded events by `RegisteredValues`.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator
from itertools import repeat
from typing import Any, Final, final

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from odradek.changes.channels import REPAIR_HEADER
from odradek.changes.differences import Cause, tag_of
from odradek.changes.envelopes import MESSAGE, NO_PART, TRUNCATE, JsonParts, Part
from odradek.changes.keys import written_identity
from odradek.changes.order import PARTITION, TIMESTAMP, supersedes
from odradek.changes.placeholders import DEFAULT_PLACEHOLDER, Placeholder
from odradek.changes.reader import Change, ChangeReader
from odradek.changes.versions import Versions
from odradek.iceberg.event_columns import stored_row
from odradek.iceberg.registered_keys import DecodedKey
from odradek.iceberg.registered_values import CHUNK_RECORDS, ORIGINALS
from odradek.tables.iceberg_table import with_storable_timestamps
from odradek.tables.upserts import STORED, UNKNOWN, KeyChange, Upserts, timestamps_ms
from odradek.values.model import ANY, Type

_NOTHING_OMITTED: Final[dict[str, int]] = {}
_REPAIR_HEADERS: Final = ((REPAIR_HEADER, None),)


@final
class KeyedRecords:
    """`records` are the raw columns without envelopes, and `key_ids` their identities. `upserts` refers to both by index."""

    def __init__(
        self,
        raw: pa.Table,
        keys: Iterable[DecodedKey | None] | None,
        values: Iterable[Part | None] | None,
        *,
        has_one_partition: bool,
        is_exact: bool = False,
        placeholder: Placeholder = DEFAULT_PLACEHOLDER,
    ) -> None:
        """`keys` and `values` have those that a registry has decoded. With `is_exact`, rows are converted by `stored_row`."""
        self.upserts = Upserts(has_one_partition=has_one_partition)
        self.events = ChangeReader(placeholder)
        self.keyless_count = 0
        self.skipped_truncates_ms: list[int] = []
        # The type of the rows of each table version.
        self.row_types: dict[str, Type] = {}
        self._is_exact = is_exact
        self._version_ids: list[str] = []
        self._json_keys, self._json_values = JsonParts(self._loads), JsonParts(self._loads)
        self._dumps: Callable[[Any], bytes] = msgspec.json.encode
        self._identities: dict[bytes, bytes] = {}
        new_keys, key_ids, new_values = self._read(raw, keys or repeat(None), values or repeat(None))
        self.upserts.other_identities = {other: one for other, one in self._identities.items() if other != one}
        needed = {*self.upserts.keyless_rows, *(row for one in self.upserts.by_key.values() for row in (one.row, *one.omitted.values()))}
        new_values = [one if index in needed else None for index, one in enumerate(new_values)]
        for name, column in (("key", new_keys), ("value", new_values)):
            raw = raw.set_column(raw.schema.get_field_index(name), name, pa.array(column, pa.binary()))
        self.records, self.key_ids = raw, pa.array(key_ids, pa.binary())

    def tags(self, rows: pa.Table, misfit_paths: Iterable[str]) -> pa.Array:
        """Return the tag of each record, given the arranged rows and the paths of their misfits."""
        tags = [one or None for one in self._version_ids]
        marks = [(Cause.UNFIT, path.removeprefix("value.")) for path in misfit_paths if path.startswith("value")]
        for index in pc.indices_nonzero(rows[ORIGINALS].is_valid()).to_pylist() if marks else ():
            value = rows["value"][index].as_py()
            own = [one for one in marks if not isinstance(value, dict) or isinstance(value.get(one[1]), list | dict | None)]
            tags[index] = tags[index] and tag_of(self._version_ids[index], own)
        return pa.array(tags, pa.string())

    def outdated_rows(self, versions: Versions) -> dict[str, pa.Array]:
        """For each column of the source's newest version, mark the records that have it with another type, if there are any."""
        present = [versions.periods[one].version for one in self.row_types if one in versions.periods]
        found = {}
        for name, label, *_ in versions.latest.columns if versions.latest else ():
            if former := [version.id for version in present if name in version.by_name and version.by_name[name].label != label]:
                found[name] = pc.is_in(pa.array(self._version_ids, pa.string()), pa.array(former))
        return found

    def _read(self, raw: pa.Table, keys: Iterable[DecodedKey | None], values: Iterable[Part | None]) -> tuple[list[bytes | None], ...]:
        new_keys, key_ids, new_values = [], [], []
        columns = (
            keys,
            values,
            *(_items(raw[name]) for name in ("key", "value", "partition", "offset")),
            timestamps_ms(with_storable_timestamps(raw)),
        )
        repairs = _repair_flags(raw)
        for index, (decoded_key, decoded, key, data, partition, offset, time_ms) in enumerate(zip(*columns, strict=False)):
            value = decoded or _json_part(self._json_values, data)
            is_event = value[1] is None or (type(value[1]) is dict and "op" in value[1])
            content, key_id = self._json_key(key, is_event) if decoded_key is None else self._registered_key(key, decoded_key)
            change = self.events.read(content, value, time_ms, partition, offset, _REPAIR_HEADERS if index in repairs else ())
            self._add(key_id, change, index)
            new_keys.append(key_id if decoded_key is None else key)
            key_ids.append(key_id)
            new_values.append(data if decoded or change.row is data else self._unwrapped(data, change))
        return new_keys, key_ids, new_values

    def _loads(self, data: bytes) -> Any:
        try:
            return msgspec.json.decode(data)
        except msgspec.DecodeError, UnicodeError:
            # Only the slower library keeps NaN, infinities and half a surrogate pair.
            value = json.loads(data)
            self._dumps = lambda row: json.dumps(row).encode()
            return value

    def _json_key(self, key: bytes | None, is_event: bool) -> tuple[Any, bytes | None]:
        """Return the content and the identity. Without a schema, the bytes identify a key."""
        if key is None or not (is_event or b'"payload"' in key):
            return key, key
        if (content := _json_part(self._json_keys, key)[1]) is key or not self._json_keys.had_envelope:
            return content, key
        return content, None if content is None else written_identity(content)

    def _registered_key(self, key: bytes, decoded: DecodedKey) -> tuple[Any, bytes]:
        """All forms of a key get the identity of its first record in the commit."""
        identity = decoded.identity or key
        if decoded.other_identities or self._identities:
            identity = self._identities.setdefault(identity, identity)
            for other in decoded.other_identities:
                self._identities.setdefault(other, identity)
        return decoded.content, identity

    def _unwrapped(self, data: bytes | None, change: Change) -> bytes | None:
        if change.row is None or not (change.operation or self._json_values.had_envelope):
            return data
        return self._dumps(stored_row(change.row_type, False)[1](change.row) if self._is_exact else change.row)

    def _add(self, key: bytes | None, change: Change, index: int) -> None:
        self._version_ids.append(change.version_id)
        self.row_types[change.version_id] = change.row_type
        row = None if change.row is None else index
        if change.operation in (TRUNCATE, MESSAGE):
            self._add_table_event(change)
            return
        if key is None:
            self.keyless_count += 1
            if row is not None:
                self.upserts.keyless_rows.append(row)
            return
        previous = self.upserts.by_key.get(key)
        if previous is not None and previous.stamp[PARTITION] != change.stamp[PARTITION]:
            self.upserts.moved_keys.add(key)
            if not supersedes(change.stamp, previous.stamp):
                return
        omitted = {name: _source_of(name, previous) for name in change.unavailable} if change.unavailable else _NOTHING_OMITTED
        self.upserts.by_key[key] = KeyChange(change.stamp, row, omitted)

    def _add_table_event(self, change: Change) -> None:
        # A TRUNCATE is in one partition, and has no position in the others.
        if change.operation == TRUNCATE and self.upserts.has_one_partition:
            self.upserts = Upserts(truncates=True, has_one_partition=True)
        elif change.operation == TRUNCATE:
            self.skipped_truncates_ms.append(change.stamp[TIMESTAMP])


def _source_of(name: str, previous: KeyChange | None) -> int:
    if previous is None:
        return STORED
    return UNKNOWN if previous.row is None else previous.omitted.get(name, previous.row)


def _repair_flags(raw: pa.Table) -> set[int]:
    """Return the indexes of the records of a source's repair."""
    headers = raw["headers"].combine_chunks()
    return set(pc.list_parent_indices(headers).filter(pc.equal(headers.flatten().field("key"), REPAIR_HEADER)).to_pylist())


def _json_part(parts: JsonParts, data: bytes | None) -> Part:
    """Anything but a JSON object stays as it is."""
    if data is None:
        return NO_PART
    try:
        return parts.decode(data) if data.lstrip().startswith(b"{") else (ANY, data)
    except ValueError, RecursionError:
        return ANY, data


def _items(column: pa.ChunkedArray) -> Iterator[Any]:
    for start in range(0, len(column), CHUNK_RECORDS):
        yield from column.slice(start, CHUNK_RECORDS).to_pylist()
