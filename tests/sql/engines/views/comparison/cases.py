"""What every mode of the comparison runs: sources, the changes that are written to them, and views."""

import json
import math
import re
from collections.abc import Mapping
from datetime import date, datetime, timedelta
from types import MappingProxyType
from typing import NamedTuple

import msgspec

from odradek.sql.language.functions.registry import Functions
from tests.sql.engines.views.comparison.clocks import END, with_time

EPOCH = datetime(1970, 1, 1)
_encode = msgspec.json.Encoder(decimal_format="number").encode


class Source(NamedTuple):
    """`kind` is TABLE, DEBEZIUM, STREAM or TOPIC. `columns` maps names to types, and starts with the `key_count` key columns."""

    name: str
    kind: str
    columns: dict
    key_count: int
    partitions: int

    @property
    def declaration(self):
        columns = (f"{name} {kind}{' PRIMARY KEY' * (index < self.key_count)}" for index, (name, kind) in enumerate(self.columns.items()))
        properties = f"KAFKA_TOPIC='{self.name}', FORMAT='JSON'" + ", ENVELOPE='DEBEZIUM'" * (self.kind == "DEBEZIUM")
        return f"CREATE {'TABLE' if self.key_count else 'STREAM'} {self.name} ({', '.join(columns)}) WITH ({properties})"

    def encode(self, change):
        """Return the record's key and value."""
        key = dict(zip(self.columns, change.key, strict=False))
        values = (_as_json(one, has_text_times=self.kind == "DEBEZIUM") for one in change.values or ())
        value = change.values and dict(zip(list(self.columns)[self.key_count :], values, strict=True))
        if self.kind == "DEBEZIUM":
            value = {"before": None if value else key, "after": value and key | value, "op": "u" if value else "d", "source": {}}
        elif self.key_count == 1:
            key = change.key[0]
        return _encode(key) if self.key_count else None, value and _encode(value)


class Change(NamedTuple):
    """`values` is None for a deletion."""

    source: str
    partition: int
    time_ms: int
    key: tuple
    values: tuple | None


class View(NamedTuple):
    """Where the dialects differ, `text` has `{ours~DuckDB's}`."""

    name: str
    text: str
    properties: str

    @property
    def statement(self):
        return f"CREATE MATERIALIZED VIEW {self.name} WITH ({self.properties}) AS {_in_dialect(self.text, 1)}"

    @property
    def batch_query(self):
        return with_time(_in_dialect(self.text, 2), f"TIMESTAMP '{END}'")

    def reads(self, name):
        return re.search(rf"\b{name}\b", self.text) is not None


class Case(NamedTuple):
    """A view can read the views before it. `seed` decides how the changes are delivered."""

    seed: int
    sources: dict
    changes: list
    views: list
    settings: Mapping = MappingProxyType({})
    functions: Functions = Functions()

    def only(self, names):
        """The case with these views, and without anything that they do not read."""
        views = []
        for view in reversed(self.views):
            if view.name in names or any(one.reads(view.name) for one in views):
                views.insert(0, view)
        sources = {name: source for name, source in self.sources.items() if any(one.reads(name) for one in views)}
        return self._replace(sources=sources, changes=[one for one in self.changes if one.source in sources], views=views)

    def final_changes(self):
        """The changes whose rows exist at the end."""
        latest = {(one.source, one.key or number): one for number, one in enumerate(self.changes)}
        return [one for one in latest.values() if one.values is not None]


def as_number(value):
    """Convert a time or a date to the engine's representation."""
    if isinstance(value, datetime):
        return (value - EPOCH) // timedelta(milliseconds=1)
    return (value - EPOCH.date()).days if isinstance(value, date) else value


def _as_json(value, *, has_text_times):
    if isinstance(value, datetime) and has_text_times:
        return f"{value.isoformat()}Z"
    return json.dumps(value) if isinstance(value, float) and not math.isfinite(value) else as_number(value)


def _in_dialect(text, side):
    while "{" in text:
        text = re.sub(r"\{([^{}~]*)~([^{}]*)\}", lambda found: found[side], text)
    return text
