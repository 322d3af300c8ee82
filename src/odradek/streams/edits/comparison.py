"""Compares the manifest of a program's store with the one that was committed with its state."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from odradek.streams.edits.holders import IN_MEMORY, Holder
from odradek.streams.edits.manifest import NO_LOG, SOURCE_LOG, Computation, Manifest
from odradek.streams.edits.shapes import key_problems, value_problems
from odradek.streams.stores.store import StoreSpec

_LOGS: Final = {NO_LOG: "no changelog", SOURCE_LOG: "its source topic as its changelog"}


def incompatibilities(holder: Holder, old: Manifest, additional_retention_ms: int, type_advice: str = "") -> Iterator[str]:
    """The reasons why the program would compute wrong results from the stored contents. `type_advice` follows each change of a type."""
    spec, new, label = holder.spec, holder.manifest, holder.label
    if old.kind and new.kind and old.kind != new.kind:
        yield f"{label} was a {old.kind} store, and is now a {new.kind} store"
        return
    yield from key_problems(label, old.key, holder.key_serde, type_advice)
    if not old.has_source_bytes:
        may_drop_fields = spec is None or spec.keeps_source_bytes or spec.kind.startswith("join-")
        yield from value_problems(
            label, old.value, holder.value_serde, type_advice, holds_input=holder.holds_input, may_drop_fields=may_drop_fields
        )
    if spec is None:
        return
    if old.definition and old.definition != new.definition:
        yield f"{label} was computed with other windows or aggregations than {', '.join(spec.definition) or 'these'}"
    if _outgrows_changelog(spec, old, new, additional_retention_ms):
        defaults = {"retention.ms": "-1"} if spec.has_expiring_changelog else spec.changelog_defaults(additional_retention_ms)
        needed = ", ".join(f"{name}={value}" for name, value in defaults.items())
        yield (
            f"{label} now keeps {new.first_retention_ms} ms, but its changelog was created for {old.first_retention_ms} ms "
            f"(if you accept that older entries are missing, set {needed} on the changelog first)"
        )
    if new.closing_retention_ms < old.closing_retention_ms:
        yield f'{label} would not emit its open windows with less grace or retention, or without emit="close"'
    if old.origin is not None and new.origin is not None:
        yield from _program_problems(holder, spec, old, is_same_python=old.origin.python == new.origin.python)
        if old.origin.python == new.origin.python and _maps_other_keys(old.origin.mapped_keys, new.origin.mapped_keys):
            yield f"a map before {label} now computes other keys than those of the stored entries"
        copies_input = spec.kind == "join-window" or any(source.is_table for source in holder.inputs)
        if copies_input and set(old.origin.inputs).isdisjoint(new.origin.inputs):
            yield f"{label} was computed from other input topics"


def _maps_other_keys(before: tuple[int, ...], after: tuple[int, ...]) -> bool:
    """A map can be added or removed, and the key of a longer function is unknown. `function_edits` reports those."""
    is_known = all(before) and all(after)
    return is_known and len(before) == len(after) and sorted(before) != sorted(after)


def _program_problems(holder: Holder, spec: StoreSpec, old: Manifest, *, is_same_python: bool) -> Iterator[str]:
    new, label = holder.manifest, holder.label

    def differs(before: Computation, after: Computation) -> bool:
        return before.steps != after.steps or (is_same_python and before.code != after.code)

    if old.parameters != new.parameters:
        yield f"{label} was computed by another operator" + (f" than {', '.join(spec.parameters)}" if spec.parameters else "")
    if old.log != new.log and new.log != SOURCE_LOG:
        yield f"{label} had {_LOGS.get(old.log, 'a changelog')}, and now has {_LOGS.get(new.log, 'a changelog that lacks its entries')}"
    if differs(old.keying, new.keying):
        yield f"the keys of {label} were selected or partitioned by other functions"
    if differs(old.repeated, new.repeated):
        yield f"{label} repeats its functions to find or subtract earlier entries, and those functions have changed"


def _outgrows_changelog(spec: StoreSpec, old: Manifest, new: Manifest, additional_retention_ms: int) -> bool:
    """The changelog keeps the settings with which it was created."""
    return spec.logging and new.first_retention_ms > old.first_retention_ms + additional_retention_ms


def restoration_reason(holder: Holder, old: Manifest) -> str | None:
    """Why the local copy of a store cannot be used, if it cannot."""
    new = holder.manifest
    if holder.spec is None or old.origin is None or new.storage == old.storage == IN_MEMORY:
        return None
    if old.task != new.task:
        return "it belongs to another task"
    if old.layout != new.layout:
        return "its local layout has changed"
    if (old.storage, old.log) != (new.storage, new.log):
        return "its backend or its changelog has changed"
    return None


def function_edits(holder: Holder, old: Manifest) -> Iterator[str]:
    """The edits that apply only to new records. Only their author knows whether the stored contents still fit."""
    before, after = old.origin, holder.manifest.origin
    if before is None or after is None or holder.spec is None:
        return
    if old.ttl_ms and not 0 < holder.manifest.ttl_ms <= old.ttl_ms:
        yield f"{holder.label} keeps its keys longer, but those that have expired stay deleted"
    if before.inputs != after.inputs:
        yield f"{holder.label} has other input topics"
    if after.key_changes > before.key_changes:
        yield f"a new step before {holder.label} can change keys, and stored entries keep their former keys"
    if before.python == after.python:
        if before.functions != after.functions:
            yield f"the function of {holder.label} has changed"
        if not set(before.upstream_functions) <= set(after.upstream_functions):
            yield f"a function before {holder.label} was changed or removed"


def continued(holder: Holder, old: Manifest | None, additional_retention_ms: int, *, has_state: bool) -> Manifest:
    """The manifest to commit. It keeps what earlier versions have determined for good."""
    new = holder.manifest
    if old is None:
        # Earlier releases stored a source table's rows as the class wrote them. Such rows stay until the application is reset.
        return replace(new, has_source_bytes=new.has_source_bytes and not has_state)
    new = replace(new, has_source_bytes=new.has_source_bytes and old.has_source_bytes)
    if holder.spec is None or _outgrows_changelog(holder.spec, old, new, additional_retention_ms):
        return new
    return replace(new, first_retention_ms=old.first_retention_ms)
