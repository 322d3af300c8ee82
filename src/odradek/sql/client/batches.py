"""The batches of a subscription, and their decoding from server-sent events. Nothing here performs I/O."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Generic, NamedTuple, TypeVar, final

from odradek.sql.json_values import decode, row_from_json, row_to_python
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.syntax.statements import CreateSource
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import backquoted

RowT = TypeVar("RowT")


class Update(NamedTuple, Generic[RowT]):
    """A row before and after a change."""

    old: RowT
    new: RowT


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Batch(Generic[RowT]):
    """The changes of one commit. If `is_snapshot` is true, `inserted` has all rows, which replace those of all earlier batches.

    Store `position` together with the rows, and pass it as `after` to resume. `key` names the columns that identify a row. Without a
    key, rows can repeat, and each entry of `deleted` removes one copy. `warnings` are those that a query would have now.
    """

    is_snapshot: bool
    inserted: list[RowT]
    updated: list[Update[RowT]]
    deleted: list[RowT]
    position: str
    key: tuple[str, ...]
    warnings: list[str]


class Event(NamedTuple):
    name: str
    data: bytes
    id: str


@final
class EventParser:
    """Splits one response into events. It understands what the SQL server writes, whose lines end with a line feed."""

    def __init__(self) -> None:
        self._line: list[bytes] = []
        self._data: list[bytes] = []
        self._name = self._id = ""

    def feed(self, chunk: bytes) -> Iterator[Event]:
        *ends, rest = chunk.split(b"\n")
        for end in ends:
            line, self._line = b"".join([*self._line, end]), []
            field, _, value = line.partition(b": ")
            if field == b"data":
                self._data.append(value)
            elif field == b"event":
                self._name = value.decode()
            elif field == b"id":
                self._id = value.decode()
            elif not line:
                event = Event(self._name, b"".join(self._data), self._id)
                self._name, self._data = "", []
                yield event
        self._line.append(rest)


@final
class BatchDecoder(Generic[RowT]):
    """Decodes the batches that follow one `columns` event. The constructor raises an error if `model` does not fit the columns."""

    def __init__(self, data: bytes, model: type[RowT]) -> None:
        described = decode(data)
        self._key = tuple(described["key"])
        self._names = [column["name"] for column in described["columns"]]
        columns = _parse_columns(described["columns"])
        self._from_json = row_from_json(columns)
        self._to_python = row_to_python(columns)
        self._build = _row_builder(model, self._names)

    def batch(self, event: Event) -> Batch[RowT]:
        body = decode(event.data)
        inserted, updated, deleted = [], [], []
        for change in body["changes"]:
            if change["op"] == "insert":
                inserted.append(self._row(change["new"]))
            elif change["op"] == "delete":
                deleted.append(self._row(change["old"]))
            else:
                updated.append(Update(self._row(change["old"]), self._row(change["new"])))
        return Batch(
            is_snapshot=event.name == "snapshot",
            inserted=inserted,
            updated=updated,
            deleted=deleted,
            position=event.id,
            key=self._key,
            warnings=body["warnings"],
        )

    def _row(self, values: dict[str, Any]) -> RowT:
        return self._build(self._to_python(self._from_json([values[name] for name in self._names])))


def _parse_columns(described: Sequence[dict[str, str]]) -> list[Column]:
    return declared_columns(", ".join(f"{backquoted(column['name'])} {column['type']}" for column in described))


def declared_columns(definitions: str) -> list[Column]:
    """Parse a schema such as "`ID` STRING, `N` INT"."""
    declared = parse_statement(f"CREATE STREAM S ({definitions});")
    assert isinstance(declared, CreateSource)
    return [Column(column.name, column.type) for column in declared.columns]


def _row_builder(model: type[RowT], names: Sequence[str]) -> Callable[[Sequence[Any]], RowT]:
    # `odradek.serde` is slow to import, and other uses of the library do not need it.
    from odradek.serde.row_models import row_builder

    return row_builder(model, names)
