"""Decides whether a null field becomes its schema's default, for converters and transformations.

`replaces` is the setting `replace.null.with.default`, or None if it is unset. Kafka then replaces every null. In a change event, however,
the default is that of a column and the null is the row's real value, so it stays. Any other replacement is logged.
"""

from __future__ import annotations

import logging
from functools import lru_cache
from typing import Any, Final

from odradek.connect.data.schema import Field, Schema

log = logging.getLogger("odradek.connect")

REPLACE_NULL_DOC: Final = "Whether to replace null with the field's default value. If unset, only the rows of change events keep null."
_WARNINGS_MAX: Final = 10_000


def keeps_nulls(struct: Schema, replaces: bool | None) -> bool:
    """Whether the struct's optional fields stay null. Debezium names a row `TOPIC.Value`, and Flatten moves it to `TOPIC.Envelope`."""
    return (struct.name or "").endswith((".Value", ".Envelope")) if replaces is None else not replaces


def null_replacement(struct: Schema, field: Field, replaces: bool | None) -> Any:
    """The value of a field that is null."""
    default = field.schema.default
    if default is None or not field.schema.is_optional:
        return default
    if keeps_nulls(struct, replaces):
        return None
    if replaces is None and not is_source_block(struct):
        _warn_once(struct.name, field.name)
    return default


def is_source_block(struct: Schema) -> bool:
    """Whether this is the `source` of a change event, in which null stands for the default."""
    return (struct.name or "").startswith("io.debezium.connector.") and "snapshot" in struct.by_name


@lru_cache(maxsize=_WARNINGS_MAX)
def _warn_once(struct: str | None, field: str) -> None:
    remedy = "set replace.null.with.default on the converter and the transformations"
    log.warning("a null was replaced with the field's default", extra={"schema": struct, "field": field, "remedy": remedy})
