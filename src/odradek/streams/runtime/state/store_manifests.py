"""Keeps the manifests in a task's offset metadata, and compares them when the task starts.

`deployment_check.py` has already compared the whole program. A task can still arrive from an instance that runs another version.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

import msgspec

from odradek.streams.edits.comparison import continued, function_edits, incompatibilities
from odradek.streams.edits.holders import Holder
from odradek.streams.edits.manifest import SUMMARY_PREFIX, Manifest, manifest_entry, manifest_key, read_manifests, summary_entry
from odradek.streams.processors.task import Task
from odradek.streams.serdes.model_fields import field_paths
from odradek.streams.stores.key_value import KeyValueStore
from odradek.streams.stores.segmented import SegmentedStore
from odradek.streams.stores.signatures import MANIFEST_PREFIX, signature_name
from odradek.streams.stores.store import StoreSpec


@dataclass(slots=True)
class Findings:
    incompatibilities: list[str] = field(default_factory=list)
    # Stores without a manifest whose rows have other fields than their class.
    differing_rows: list[str] = field(default_factory=list)
    function_edits: list[str] = field(default_factory=list)


def update_manifests(task: Task, holders: Sequence[Holder], additional_retention_ms: int) -> Findings:
    """Replace the manifests in the task's metadata, before its signatures are updated. `holders` are those of all tasks."""
    metadata, findings = task.context.offset_metadata, Findings()
    committed = {name: metadata.pop(name) for name in list(metadata) if name.startswith((MANIFEST_PREFIX, SUMMARY_PREFIX))}
    recorded, entries = read_manifests(committed), []
    own = [holder for holder in holders if holder.part.id == task.sub_topology.id]
    for holder in own:
        old = recorded[key].manifest if (key := manifest_key(holder.name)) in recorded else None
        has_state = signature_name(holder.name) in metadata
        if holder.spec is not None and old is not None:
            findings.incompatibilities += incompatibilities(holder, old, additional_retention_ms)
            findings.function_edits += function_edits(holder, old)
        elif holder.spec is not None and has_state and (fields := _differing_fields(task, holder.spec)):
            findings.differing_rows.append(f"{holder.label} and its class differ in {', '.join(fields)}")
        manifest = continued(holder, old, additional_retention_ms, has_state=has_state)
        if manifest != Manifest():
            entries.append(manifest_entry(holder.name, manifest))
    if any(holder.manifest.origin for holder in own):
        entries.append(summary_entry(holder.manifest for holder in own))
    generation = max(committed.values(), default=0) + (not committed.keys() <= set(entries) or not committed)
    metadata.update(dict.fromkeys(entries, generation))
    return findings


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
