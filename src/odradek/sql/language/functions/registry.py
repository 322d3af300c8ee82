"""The functions that an engine knows, by name."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from odradek.sql.errors import NotSupported, Position, SqlError, nearest
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions import user_functions
from odradek.sql.language.functions.builtin import (
    aggregates,
    collecting,
    conditionals,
    containers,
    distinct_count,
    encodings,
    json_text,
    numeric,
    regular_expressions,
    strings,
    times,
    urls,
)
from odradek.sql.language.functions.signatures import Function, FunctionKind
from odradek.sql.language.functions.standard.catalog import FUNCTIONS_BY_REVISION
from odradek.sql.language.functions.standard.revisions import FIRST_REVISION, LATEST_REVISION
from odradek.sql.language.functions.standard.source_values import PREFIX as SOURCE_PREFIX
from odradek.sql.sqlstates import UNDEFINED_FUNCTION

__all__ = ["ARITHMETIC", "Function", "FunctionKind", "Functions"]

ARITHMETIC: Final = "ksql.arithmetic"
_GAP_FILLING_HINT: Final = (
    "To fill gaps, join the buckets to a series: SELECT h, count(e.ts) FROM generate_series(timestamptz '2027-01-01', "
    "timestamptz '2027-01-02', interval '1 hour') AS h LEFT JOIN events e ON date_trunc('hour', e.ts) = h GROUP BY h. "
    "last_value(x) IGNORE NULLS OVER (ORDER BY h) repeats the previous value."
)
_GROUP_WINDOWS: Final = [f"{window}{part}" for window in ("TUMBLE", "HOP", "SESSION") for part in ("", "_START", "_END")]
_GROUP_WINDOW_HINT: Final = (
    "Put the window in FROM: SELECT window_start, count(*) FROM TUMBLE(events, ts, INTERVAL '1 minute') GROUP BY window_start."
)
# By a function of TimescaleDB, Flink or DuckDB, how to do without it.
_REWRITES: Final = {
    **dict.fromkeys(("TIME_BUCKET_GAPFILL", "LOCF", "INTERPOLATE"), _GAP_FILLING_HINT),
    **dict.fromkeys(_GROUP_WINDOWS, _GROUP_WINDOW_HINT),
    "FIRST": "Write first_value(x ORDER BY ts).",
    "LAST": "Write last_value(x ORDER BY ts).",
}
_LIBRARIES: Final = (
    strings.library,
    encodings.string_library,
    encodings.conversion_library,
    regular_expressions.library,
    numeric.library,
    numeric.other_library,
    times.library,
    containers.array_library,
    containers.map_library,
    containers.lambda_library,
    containers.table_library,
    json_text.library,
    urls.library,
    conditionals.library,
    conditionals.other_library,
    aggregates.library,
    collecting.library,
    distinct_count.library,
)
_BUILT_IN: Final = {name: function for library in _LIBRARIES for name, function in library.functions.items()}


class Functions:
    """The built-in functions, plus the user functions that were added. `settings` holds `ksql.functions.*` and `ksql.arithmetic`."""

    def __init__(self, settings: Mapping[str, Any] | None = None, revision: int = LATEST_REVISION) -> None:
        self.settings: Mapping[str, Any] = settings or {}
        self.wraps = str(self.settings.get(ARITHMETIC, "")).strip().lower() == "ksqldb"
        self.dialect = Dialect.of(self.settings)
        self.revision = revision if self.dialect.is_standard else FIRST_REVISION
        self._requested_revision = revision
        self._standard = FUNCTIONS_BY_REVISION[self.revision]
        self._by_name = dict(_BUILT_IN)

    def with_settings(self, settings: Mapping[str, Any], revision: int | None = None) -> Functions:
        """Return the same functions with the settings of one query applied on top."""
        copy = Functions({**self.settings, **settings}, revision or self._requested_revision)
        copy._by_name = dict(self._by_name)
        return copy

    def _find(self, name: str) -> Function | None:
        own = self._by_name.get(name)
        if own is not None and own.path != "internal" and name not in FUNCTIONS_BY_REVISION[FIRST_REVISION]:
            # A function that a later release adds must not take the place of a user's.
            return own
        # A query in ksqlDB's dialect needs SORT_KEY for the columns that the standard dialect has created, and those for source types.
        is_shared = own is None and (name == "SORT_KEY" or name.startswith(SOURCE_PREFIX))
        return self._standard.get(name, own) if self.dialect.is_standard or is_shared else own

    def standard(self, name: str) -> Function:
        """Return an operator or a function of the standard dialect."""
        if name not in self._standard:
            raise NotSupported(f"The operator {name} is not supported.")
        return self._standard[name]

    def kind(self, name: str) -> FunctionKind | None:
        function = self._find(name.upper())
        return None if function is None else function.kind

    def get(self, name: str, position: Position | None = None) -> Function:
        if (function := self._find(name.upper())) is None:
            names = [*self._by_name, *(self._standard if self.dialect.is_standard else ())]
            hint = _REWRITES.get(name.upper()) or nearest(name, names)
            raise SqlError(f"Can't find any functions with the name '{name}'", position, hint, sqlstate=UNDEFINED_FUNCTION)
        return function

    def all(self) -> list[Function]:
        return [self._by_name[name] for name in sorted(self._by_name)]

    def add(self, decorated: object) -> None:
        """Add a function or class that has one of the decorators of `user_functions`. Definitions with one name become overloads."""
        function = user_functions.definition_of(decorated)
        existing = self._by_name.get(function.name)
        if existing is not None and not existing.is_addition:
            if existing is _BUILT_IN.get(function.name):
                raise SqlError(f"The user function {function.name} in {function.path} has the name of a built-in function. Rename it.")
            taken = {tuple(argument.accepts for argument in signature.arguments) for signature in existing.signatures}
            if existing.kind != function.kind or any(
                tuple(argument.accepts for argument in signature.arguments) in taken for signature in function.signatures
            ):
                raise SqlError(
                    f"The user function {function.name} in {function.path} conflicts with the one in {existing.path}. Rename it."
                )
            function = replace(existing, signatures=[*existing.signatures, *function.signatures])
        self._by_name[function.name] = function

    def load_folder(self, folder: str | Path) -> None:
        """Run the Python files in a folder and add the functions that they define."""
        for decorated in user_functions.load_folder(Path(folder)):
            self.add(decorated)
