"""All functions and operators of the standard dialect, by revision. Each replaces ksqlDB's function of that name."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from odradek.sql.language.functions.signatures import Function

# Importing these modules declares their functions.
from odradek.sql.language.functions.standard import (  # noqa: F401
    aggregates,
    arithmetic,
    arrays,
    degrees,
    json_changes,
    json_members,
    json_paths,
    json_tests,
    library,
    number_templates,
    patterns,
    quoting,
    source_casts,
    source_values,
    templates,
)
from odradek.sql.language.functions.standard.revisions import FIRST_REVISION, LATEST_REVISION, SECOND_REVISION


def _revised(earlier: Mapping[str, Function], changes: Mapping[str, Function]) -> dict[str, Function]:
    """An overload replaces the earlier one with the same parameters."""
    functions = dict(earlier)
    for name, change in changes.items():
        replaced = [signature.arguments for signature in change.signatures]
        kept = [signature for signature in earlier.get(name, change).signatures if signature.arguments not in replaced]
        functions[name] = replace(change, signatures=[*kept, *change.signatures])
    return functions


_FIRST: Final = library.scalars.functions | library.aggregates.functions
_CHANGES: Final = library.revised_scalars.functions | library.revised_aggregates.functions
_SECOND: Final = _revised(_FIRST, _CHANGES)
_LATEST: Final = _revised(_SECOND, library.latest_scalars.functions)
FUNCTIONS_BY_REVISION: Final = {FIRST_REVISION: _FIRST, SECOND_REVISION: _SECOND, LATEST_REVISION: _LATEST}
