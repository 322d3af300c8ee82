"""Narrows a repair to what a migration has changed. It does no I/O.

A scope is used only if it explains every fact in which two outlines of a table differ. Anything else needs a whole repair.
"""

from __future__ import annotations

from collections.abc import Collection

from odradek.connect.cdc.common.capture import Shape
from odradek.connect.cdc.common.row_ranges import RowRange, other_rows
from odradek.connect.cdc.repair.added_columns import NO_COLUMNS, AddedColumns
from odradek.connect.cdc.repair.outlines import Outline
from odradek.connect.cdc.repair.scope import Scope


def scope_of_change(old: Outline, new: Outline, old_ms: int, added: AddedColumns = NO_COLUMNS) -> Scope | None:
    """The table still had the old outline at `old_ms`, which is 0 if that is unknown. None if it needs a whole repair."""
    if old.problem or new.problem or _has_unseen_columns(old, new):
        return None
    known = old.facts | old.additions
    # A row key is a digest of all columns, so nothing is a harmless addition.
    required = new.facts if new.key else new.facts | new.additions
    unexplained = (known - new.facts - new.additions) | (required - known)
    widened = _widened_facts(old, new)
    changed_ids, of_storages = _changed_storages(old, new, unexplained)
    rows = _scope_of_storages(old, new, changed_ids, old_ms)
    if widened is None or rows is None:
        return None
    unexplained -= widened | of_storages
    # Columns with the same enum type share facts.
    of_kept = _column_facts(old, new.column_facts.keys())
    appeared = new.column_facts.keys() - old.column_facts.keys()
    constant = appeared & added.constants.keys()
    unexplained -= _column_facts(new, constant) - of_kept
    if not unexplained and not any(map(added.is_retired, appeared)):
        return rows
    changed = (old.column_facts.keys() ^ new.column_facts.keys()) - constant
    of_changed = (_column_facts(old, changed) | _column_facts(new, changed)) - of_kept
    if changed_ids or not unexplained <= of_changed:
        return None
    if not new.key and changed <= appeared and not new.column_count:
        return Scope(lacks_counts=True, awaited_columns=frozenset(changed))
    return scope_of_columns(new, changed)


def scope_of_columns(table: Shape | Outline, columns: Collection[str]) -> Scope | None:
    """For columns that were added, dropped or renamed. None if that needs a whole repair."""
    names = frozenset(map(str.lower, columns))
    if table.problem or not table.key or not names.isdisjoint(map(str.lower, table.key)):
        return None
    return Scope(columns=names)


def has_other_columns(old: Outline, new: Shape) -> bool:
    return old.declarations != new.declarations or old.column_count != new.column_count


def _has_unseen_columns(old: Outline, new: Outline | Shape) -> bool:
    """Whether PostgreSQL has numbered a column that is gone again. Events may have its values, under a name that a later column gets."""
    appended_count = sum(number > old.column_count for number in new.column_numbers)
    return appended_count != new.column_count - old.column_count


def new_constants(old: Outline, new: Shape) -> dict[str, str | None]:
    """By lower-case name, the text that all older rows have in each of PostgreSQL's new columns."""
    appended = [name for name, declared in new.declarations.items() if declared.number > old.column_count]
    if _has_unseen_columns(old, new):
        return {}
    constants = {}
    for name in appended:
        texts = {text for storage_id, text in new.missing_texts.get(name, {}).items() if storage_id in old.storages}
        if len(texts) == 1 and name not in old.column_facts:
            constants[name.lower()] = texts.pop()
    return constants


def _widened_facts(old: Outline, new: Outline) -> set[str] | None:
    """Those of the retyped columns. None if values may have changed."""
    facts = set()
    for name in old.declarations.keys() & new.declarations.keys():
        before, after = old.declarations[name], new.declarations[name]
        if after.number and old.column_facts[name][0] == new.column_facts[name][0]:
            # At most, its type has a new name.
            continue
        if not after.keeps_values_of(before):
            return None
        # The schema is part of a key's bytes, and that of an integer is part of a row key.
        is_in_key = name in new.key if new.key else "int" in after.type
        if after.type != before.type and not is_in_key:
            facts |= {old.column_facts[name][0], new.column_facts[name][0]}
    return facts


def _changed_storages(old: Outline, new: Outline, unexplained: set[str]) -> tuple[set[int], set[str]]:
    """The IDs of the storages whose rows may have changed, and the facts that storages explain."""
    changed_ids, explained = set(), set()
    for storage_id in old.storages.keys() | new.storages.keys():
        before, after = old.storages.get(storage_id), new.storages.get(storage_id)
        versions = [storage for storage in (before, after) if storage is not None]
        facts = {fact for storage in versions for fact in storage.facts}
        explained |= facts
        has_new_owner = before and after and before.contents == after.contents and before.owner != after.owner
        if versions[0].rows != versions[-1].rows or not (facts.isdisjoint(unexplained) or has_new_owner):
            changed_ids.add(storage_id)
    return changed_ids, explained


def _scope_of_storages(old: Outline, new: Outline, changed_ids: set[int], old_ms: int) -> Scope | None:
    if not changed_ids:
        return Scope()
    intact = {storage.rows for storage_id, storage in old.storages.items() if storage_id not in changed_ids and storage.rows}
    ranges: list[RowRange] = []
    has_deletes = False
    for storage_id in sorted(changed_ids):
        for storage in filter(None, (old.storages.get(storage_id), new.storages.get(storage_id))):
            if storage.rows is not None:
                ranges.append(storage.rows)
            elif storage.is_default and intact:
                ranges.append(other_rows(intact))
            elif storage_id not in new.storages:
                has_deletes = True
            else:
                return None
    if new.key and any(rows.column not in new.key for rows in ranges):
        return None
    since_ms = old_ms if changed_ids.isdisjoint(old.storages) else 0
    return Scope(ranges=tuple(dict.fromkeys(ranges)), since_ms=since_ms, has_deletes=has_deletes)


def _column_facts(table: Outline, columns: Collection[str]) -> set[str]:
    return {fact for name in columns for fact in table.column_facts.get(name, ())}
