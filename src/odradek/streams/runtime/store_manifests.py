"""Records what the contents of each store depend on, and detects the edits that would make its results wrong.

The manifests extend `stores/signatures.py`, whose values earlier releases compare. They are committed in the offset metadata, which holds
only integers, so names are recorded as checksums. `local_layout.py` handles the edits that a restoration solves.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Mapping
from typing import Final, final

import msgspec

from odradek.streams.processors.task import Task
from odradek.streams.serdes.model_fields import field_paths
from odradek.streams.stores.key_value import KeyValueStore
from odradek.streams.stores.segmented import SegmentedSpec, SegmentedStore
from odradek.streams.stores.signatures import MANIFEST_PREFIX, signature_name
from odradek.streams.stores.store import StoreSpec
from odradek.streams.topology.nodes import SourceNode

# The names of a manifest's values are short, because brokers limit the metadata. The fields' checksums are numbered.
_DEFINITION: Final = "d"
_FIRST_RETENTION: Final = "r"
_RETENTION_ON_CLOSE: Final = "c"
_FIELD_COUNT: Final = "f"
_CHECKSUM_BITS: Final = 21
_CHECKSUM_MASK: Final = (1 << _CHECKSUM_BITS) - 1
_CHECKSUMS_PER_VALUE: Final = 3
# A class with more fields is recorded with one checksum, so any change of its fields is incompatible.
_FIELDS_MAX: Final = 90
_RETENTION_MS_MAX: Final = 1 << 62
_UNDO: Final = "undo that, or reset the application"


def update_manifests(task: Task, additional_retention_ms: int) -> tuple[list[str], list[str]]:
    """Replace the manifests in the task's metadata, before its signatures are updated. Return the incompatibilities and the warnings."""
    metadata = task.context.offset_metadata
    committed = {name: metadata.pop(name) for name in list(metadata) if name.startswith(MANIFEST_PREFIX)}
    sources = [node for node in task.topology.nodes.values() if isinstance(node, SourceNode)]
    input_models = [
        node.value_serde.declared_type for node in sources if not any(topic in task.topology.internal_topics for topic in node.topics)
    ]
    incompatibilities: list[str] = []
    warnings: list[str] = []
    for spec in task.sub_topology.stores.values():
        prefix = f"{MANIFEST_PREFIX}{zlib.crc32(spec.name.encode()):08x}"
        recorded = {name.removeprefix(prefix): value for name, value in committed.items() if name.startswith(prefix)}
        predates_manifest = signature_name(spec.name) in metadata and not recorded
        manifest = _Manifest(spec, recorded)
        incompatibilities += manifest.update_definition()
        incompatibilities += manifest.update_retention(additional_retention_ms)
        incompatibilities += manifest.update_fields(
            holds_input=spec.value_serde.declared_type in input_models, predates_manifest=predates_manifest
        )
        metadata.update({prefix + name: value for name, value in manifest.values.items()})
        if predates_manifest and (fields := _differing_fields(task, spec)):
            warnings.append(f"the store {spec.name} and its class differ in {', '.join(fields)}")
    return incompatibilities, warnings


@final
class _Manifest:
    """Each method adds to `values`, and yields the incompatible differences from the recorded values."""

    def __init__(self, spec: StoreSpec, recorded: Mapping[str, int]) -> None:
        self.values: dict[str, int] = {}
        self._spec = spec
        self._recorded = recorded

    def update_definition(self) -> Iterator[str]:
        definition = ", ".join(self._spec.definition)
        checksum = zlib.crc32(definition.encode())
        if definition:
            self.values[_DEFINITION] = checksum
        if self._recorded.get(_DEFINITION, checksum) != checksum:
            yield f"the store {self._spec.name} was computed with other windows or aggregations than {definition or 'these'}; {_UNDO}"

    def update_retention(self, additional_retention_ms: int) -> Iterator[str]:
        spec = self._spec
        if spec.retained_ms is None:
            return
        retention_ms = min(spec.retained_ms, _RETENTION_MS_MAX)
        # The changelog keeps the settings with which it was created.
        first_ms = self.values[_FIRST_RETENTION] = self._recorded.get(_FIRST_RETENTION, retention_ms)
        if spec.logging and retention_ms > first_ms + additional_retention_ms:
            self.values[_FIRST_RETENTION] = retention_ms
            needed = ", ".join(f"{name}={value}" for name, value in spec.changelog_defaults(additional_retention_ms).items())
            yield (
                f"the store {spec.name} now keeps {retention_ms} ms, but its changelog was created for {first_ms} ms; {_UNDO}. "
                f"If you accept that older entries are missing, set {needed} on the changelog first"
            )
        if isinstance(spec, SegmentedSpec) and spec.is_time_indexed:
            self.values[_RETENTION_ON_CLOSE] = retention_ms
        if self.values.get(_RETENTION_ON_CLOSE, 0) < self._recorded.get(_RETENTION_ON_CLOSE, 0):
            yield f'the store {spec.name} would not emit its open windows with less grace or retention, or without emit="close"; {_UNDO}'

    def update_fields(self, *, holds_input: bool, predates_manifest: bool) -> Iterator[str]:
        spec = self._spec
        recorded = self._recorded_fields()
        # Earlier releases stored a source table's rows as the class wrote them. Such rows stay until the application is reset.
        if spec.keeps_source_bytes and not recorded and not predates_manifest:
            self.values[_FIELD_COUNT] = 0
            return
        paths = field_paths(spec.value_serde.declared_type)
        if len(paths) > _FIELDS_MAX:
            paths = [", ".join(paths)]
        fields = {zlib.crc32(path.encode()) & _CHECKSUM_MASK: path for path in paths}
        if fields or spec.keeps_source_bytes:
            self._record_fields(sorted(fields))
        if not recorded:
            return
        added = ", ".join(path for checksum, path in fields.items() if checksum not in recorded)
        may_drop_fields = bool(fields) and (spec.keeps_source_bytes or spec.kind.startswith("join-"))
        if recorded - fields.keys() and (added or not may_drop_fields):
            change = f"removed or renamed (new: {added})" if added else "removed"
            yield f"a field that the store {spec.name} holds was {change}, so its values would be lost; {_UNDO}"
        elif added and holds_input:
            yield f"the store {spec.name} holds input records without {added}, so they would not have the topic's values; {_UNDO}"

    def _record_fields(self, checksums: list[int]) -> None:
        self.values[_FIELD_COUNT] = len(checksums)
        for index, checksum in enumerate(checksums):
            number, position = divmod(index, _CHECKSUMS_PER_VALUE)
            self.values[str(number)] = self.values.get(str(number), 0) | checksum << position * _CHECKSUM_BITS

    def _recorded_fields(self) -> set[int]:
        """Empty if a part did not fit in the metadata."""
        checksums = set()
        for index in range(self._recorded.get(_FIELD_COUNT, 0)):
            number, position = divmod(index, _CHECKSUMS_PER_VALUE)
            if str(number) not in self._recorded:
                return set()
            checksums.add(self._recorded[str(number)] >> position * _CHECKSUM_BITS & _CHECKSUM_MASK)
        return checksums


def _differing_fields(task: Task, spec: StoreSpec) -> list[str]:
    """Without a manifest, only a stored row shows an edit. That edit can be old and intended, so it does not prevent the start."""
    store, model = task.stores[spec.name], spec.value_serde.declared_type
    declared = {path for path in field_paths(model) if "." not in path}
    if not declared or not isinstance(model, type) or not isinstance(store, KeyValueStore | SegmentedStore):
        return []
    key, _ = next(store.cache.scan(b"", None), (b"", b""))
    try:
        row = msgspec.json.decode(store.cache.serialized(key) or b"", type=dict)
    except msgspec.DecodeError:
        return []
    return sorted(declared ^ row.keys())
