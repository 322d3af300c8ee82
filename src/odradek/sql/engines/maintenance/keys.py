"""The keys by which rows are looked up. Two keys are equal in Python exactly if GROUP BY treats their values as equal."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, TypeAlias

from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.views.encoding import Change, normalized, pack, row_decoder
from odradek.sql.engines.views.relations import Variable
from odradek.sql.language.binder.comparable import is_container
from odradek.sql.language.types.sql_types import BYTES, DOUBLE, DecimalType, Row, SqlType

# The positions of some columns in a row.
Positions: TypeAlias = tuple[int, ...]
KeyOf: TypeAlias = Callable[[Row], Row]


def key_function(columns: Sequence[Variable], by: Positions) -> KeyOf:
    """A container becomes bytes, so that it is hashable. Every NaN becomes the same object, which makes tuples equal."""
    pick: KeyOf = picker(by)
    types = [columns[index].type for index in by]
    parts = [(index, _normalizer(sql_type)) for index, sql_type in enumerate(types) if sql_type == DOUBLE or is_container(sql_type)]
    if not parts:
        return pick

    def key_of(row: Row) -> Row:
        values = list(pick(row))
        for index, normalize in parts:
            values[index] = normalize(values[index])
        return tuple(values)

    return key_of


def key_decoder(columns: Sequence[Variable], by: Positions) -> Callable[[bytes], Row]:
    """Return the function that reverses `pack` for the results of `key_function`."""
    types = [BYTES if is_container(columns[index].type) else columns[index].type for index in by]
    decode = row_decoder(types)

    def decode_key(data: bytes) -> Row:
        pairs = zip(types, decode(data), strict=True)
        return tuple([normalized(sql_type, value) if sql_type == DOUBLE else value for sql_type, value in pairs])

    return decode_key


def _normalizer(sql_type: SqlType) -> Callable[[Any], Any]:
    if is_container(sql_type):
        return lambda value: None if value is None else pack(normalized(sql_type, value))
    return partial(normalized, sql_type)


def scale_normalizer(columns: Sequence[Variable], by: Positions) -> KeyOf:
    """Return the function that gives the decimals of a key their types' scales, so that equal keys have equal bytes."""
    types = [columns[index].type for index in by]
    if not any(isinstance(sql_type, DecimalType) for sql_type in types):
        return tuple
    return lambda key: tuple(
        [normalized(sql_type, value) if isinstance(sql_type, DecimalType) else value for sql_type, value in zip(types, key, strict=True)]
    )


def by_key(changes: Iterable[Change], key_of: KeyOf) -> dict[Row, list[Change]]:
    groups: dict[Row, list[Change]] = {}
    for change in changes:
        key = key_of(change[0])
        if key in groups:
            groups[key].append(change)
        else:
            groups[key] = [change]
    return groups


def negated(changes: Iterable[Change]) -> list[Change]:
    return [(row, -weight) for row, weight in changes]


def matchable(keys: Iterable[Row], null_rejecting: Positions, *, matches_nan: bool) -> set[Row]:
    """Return the keys that can satisfy the equalities of a join. `null_rejecting` has the positions that are compared with `=`."""
    found = {key for key in keys if None not in key or all(key[index] is not None for index in null_rejecting)}
    if matches_nan:
        return found
    return {key for key in found if all(value == value for value in key)}
