"""The name of a table in a database, which the sources, the sinks and their checks share."""

from __future__ import annotations

from typing import NamedTuple


class Table(NamedTuple):
    """A table by its name and, in PostgreSQL, its OID."""

    id: int
    schema: str
    name: str

    def __str__(self) -> str:
        return f"{self.schema}.{self.name}"
