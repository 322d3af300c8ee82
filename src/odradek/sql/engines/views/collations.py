"""Keeps a view from mixing sort keys of two orders. It would then fail to remove its rows, or show the wrong ones."""

from __future__ import annotations

from collections.abc import MutableMapping
from typing import Any, Final
from zlib import crc32

from odradek.changes.source_types import description_id, order_name
from odradek.sql.engines.views.plan import ViewPlan
from odradek.sql.engines.views.stored_plan import CLASSES, stored_fields
from odradek.sql.errors import SqlError
from odradek.sql.language.collations.known import keys_checksum
from odradek.sql.language.functions.source.collation_calls import collated_type
from odradek.streams.errors import FatalError

_CHECKSUM: Final = "view:collations"


def used_collations(plan: ViewPlan) -> set[str]:
    """The collations of sources in which a view compares text."""
    classes = set(CLASSES.values())
    collations, seen = set(), set()
    pending: list[Any] = list(plan.steps)
    while pending:
        value = pending.pop()
        cls: type = type(value)
        if cls in (tuple, list, frozenset):
            pending += value
        elif cls in classes and id(value) not in seen:
            seen.add(id(value))
            pending += [getattr(value, name) for name in stored_fields(cls)]
            if (kind := collated_type(value)) is not None:
                collations.add(kind.collation)
    return collations


def require_collations(plan: ViewPlan) -> None:
    """Raises SqlError unless this server can compute the keys of a new view."""
    try:
        _checksums(plan)
    except ValueError as error:
        raise SqlError(f"The view cannot be created, because {error}.") from None


def check_collation_keys(plan: ViewPlan, offset_metadata: MutableMapping[str, int]) -> None:
    """Raises FatalError before a task changes its state with other keys than it has committed."""
    try:
        checksums = _checksums(plan)
    except ValueError as error:
        raise FatalError(str(error)) from None
    checksum = crc32(repr(list(checksums.values())).encode())
    if checksums and offset_metadata.setdefault(_CHECKSUM, checksum) != checksum:
        names = ", ".join(sorted(set(map(order_name, checksums))))
        raise FatalError(
            f"the view has stored sort keys for the collation {names} from another version of ICU or of the locale; "
            "install that version on this server, or drop the view and create it again"
        )


def _checksums(plan: ViewPlan) -> dict[str, int]:
    return {collation: keys_checksum(collation) for collation in sorted(used_collations(plan)) if description_id(collation)}
