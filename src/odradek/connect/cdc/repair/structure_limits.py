"""Keeps a catalog record below the size that a broker accepts, by omitting the least useful parts of its structure first."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from odradek.changes.catalog import CatalogTable, CatalogView
from odradek.changes.structure import ConstraintKind, Structure

# A broker accepts 1 MiB by default. The rest is for the fields that change later, such as the offsets.
RECORD_BYTES_MAX: Final = 512 << 10


def fitted_table(table: CatalogTable) -> CatalogTable:
    for candidate in _reductions(table):
        if _fits(candidate):
            break
    return candidate


def fitted_view(view: CatalogView) -> CatalogView:
    for candidate in (view, replace(view, pretty_definition="", structure=_without_texts(view.structure))):
        if _fits(candidate):
            return candidate
    problem = f"its description is larger than {RECORD_BYTES_MAX >> 10} KiB"
    return replace(view, problem=problem, structure=Structure(), definition="", pretty_definition="")


def _fits(entry: CatalogTable | CatalogView) -> bool:
    return len(msgspec.json.encode(entry)) <= RECORD_BYTES_MAX


def _reductions(table: CatalogTable) -> Iterator[CatalogTable]:
    yield table
    if table.structure is None:
        return
    yield replace(table, structure=_without_texts(table.structure))
    yield replace(table, structure=Structure(omission="types and constraints"))
    yield replace(table, structure=Structure(omission="types, constraints and indexes"), indexes=())


def _without_texts(structure: Structure) -> Structure:
    return replace(
        structure,
        columns=tuple(replace(column, default=None, pretty_default="", generated="", comment=None) for column in structure.columns),
        constraints=tuple(replace(key, comment=None) for key in structure.constraints if key.kind != ConstraintKind.CHECK),
        comment=None,
        omission="comments, defaults and check constraints",
    )
