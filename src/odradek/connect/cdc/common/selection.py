"""Decides which tables and columns are captured, and how columns are masked. It does no I/O.

As in Debezium, each pattern is a regular expression that must match a whole qualified name, and case is ignored.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple, final

from odradek.base.errors import SettingError
from odradek.base.java.regex import UNICODE_WORDS, compile_pattern
from odradek.connect.cdc.common.exclusion_guard import ExclusionGuard, TableVersion
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.data.database_table import Table

_ASTERISKS: Final = re.compile(r"column\.mask\.with\.(\d{1,6})\.chars")
_TRUNCATE: Final = re.compile(r"column\.truncate\.to\.(\d{1,9})\.chars")
_HASH: Final = re.compile(r"column\.mask\.hash\.(v2\.)?([^.]+)\.with\.salt\.(.+)")
_PLAIN_TABLE: Final = re.compile(r"(?:\(\?i\))?\^?(\w+)\\?\.(\w+)\\?\.")
_JAVA_STREAM_HEADER: Final = b"\xac\xed\x00\x05"
_JAVA_SHORT_STRING_MAX: Final = 0xFFFF


class Mask(NamedTuple):
    """Rewrites the values of the matching columns. `kind` is asterisks, hash or truncate."""

    kind: str
    columns: re.Pattern[str]
    apply: Callable[[str], str]
    length: int = 0


class InvalidSelection(SettingError):
    """A pattern or a mask is invalid; `setting` is its name."""

    def __init__(self, setting: str, reason: str) -> None:
        super().__init__(f"{setting}: {reason}")
        self.setting = setting


@final
class Selection:
    """A `lineage` is a table followed by the partitioned tables that it is a partition of, up to the root."""

    def __init__(self, settings: CdcSettings, *, prefers_root: bool = False) -> None:
        """Raises InvalidSelection."""
        self.prefers_root = prefers_root
        self._signal_table = settings.signal_table
        included, excluded = settings.schema_filter
        self._schemas = _compiled(f"{settings.schema_noun}.include.list", included or (".*",))
        self._excluded_schemas = _compiled(f"{settings.schema_noun}.exclude.list", excluded)
        self._tables = _compiled("table.include.list", settings.table_include_list or (".*",))
        self._excluded_tables = _compiled("table.exclude.list", settings.table_exclude_list)
        self._columns = _compiled("column.include.list", settings.column_include_list or (".*",))
        self._excluded_columns = _compiled("column.exclude.list", settings.column_exclude_list)
        self._text_columns = _compiled("column.text.list", settings.column_text_list)
        self._approved_columns = _compiled("column.publish.list", settings.column_publish_list)
        self.guard = ExclusionGuard(settings)
        self._snapshot_tables = _compiled("snapshot.include.collection.list", settings.snapshot_include_collection_list or (".*",))
        # A mask takes precedence over truncation, which would reveal the start of the value.
        self._masks = [_mask(*one) for one in (*settings.column_masks.items(), *settings.column_hashes.items())]
        self._masks += [_mask(*one) for one in settings.column_truncations.items()]
        self._keys = [_key_rule(rule) for rule in settings.message_key_columns.split(";") if rule.strip()]
        masked = (*settings.column_masks.values(), *settings.column_hashes.values(), *settings.column_truncations.values())
        hidden = [*settings.column_exclude_list, *(one for patterns in masked for one in patterns.split(","))]
        self.hides_columns = bool(hidden or settings.column_include_list)
        self.hides_data = bool(hidden or excluded or settings.table_exclude_list)
        # The tables that column exclusions and masks name without a wildcard.
        self.tables_with_rules = [Table(0, found[1], found[2]) for one in hidden if (found := _PLAIN_TABLE.match(one.strip()))]

    def target(self, lineage: Sequence[Table]) -> Table | None:
        """The table whose topic receives the rows of `lineage[0]`; None if they are not captured."""
        if self.is_signal_table(lineage[0]):
            return lineage[0]
        if any(map(self.excludes_table, lineage)):
            return None
        included = [one for one in lineage if self._schemas.fullmatch(one.schema) and self._tables.fullmatch(str(one))]
        return included[-1 if self.prefers_root else 0] if included else None

    def excludes_table(self, table: Table) -> bool:
        """Whether an exclude list matches the table or its schema."""
        return bool(self._excluded_schemas.fullmatch(table.schema) or self._excluded_tables.fullmatch(str(table)))

    def is_signal_table(self, table: Table) -> bool:
        """Whether the table is `signal.data.collection`, which is captured whatever the patterns are."""
        return (table.schema, table.name) == self._signal_table

    def has_schema(self, schema: str) -> bool:
        """Whether tables of this schema can be captured."""
        return bool(self._schemas.fullmatch(schema)) and not self._excluded_schemas.fullmatch(schema)

    def is_in_snapshot(self, lineage: Sequence[Table]) -> bool:
        """Whether a snapshot reads a table that is captured."""
        return not self.is_signal_table(lineage[0]) and any(self._snapshot_tables.fullmatch(str(one)) for one in lineage)

    def has_column(self, lineage: Sequence[Table], column: str, former_parents: Sequence[Table] = ()) -> bool:
        """Whether record values contain the column. A rule for a partitioned table applies to its partitions.

        `former_parents` are tables that it may have been a partition of. They can only exclude a column.
        """
        is_included = self.is_signal_table(lineage[0]) or _matches(self._columns, lineage, column)
        return is_included and not _matches(self._excluded_columns, [*lineage, *former_parents], column)

    def version(
        self, lineage: Sequence[Table], columns: Collection[str], inputs: Mapping[str, Collection[str]] | None = None
    ) -> TableVersion:
        """These columns of `lineage[0]`, for the guard. `inputs` has the columns that each generated column uses."""
        return TableVersion(
            name=str(lineage[0]),
            root=str(lineage[-1]),
            names=[name.lower() for name in columns],
            excluded=[name.lower() for name in columns if not self.has_column(lineage, name)],
            approved=[name.lower() for name in columns if _matches(self._approved_columns, lineage, name)],
            inputs={name.lower(): [column.lower() for column in used] for name, used in (inputs or {}).items()},
            id=lineage[0].id,
        )

    def needs_privilege(self, lineage: Sequence[Table], column: str) -> bool:
        """Whether the connector's user must be able to select the column."""
        return not self.guard.is_enabled or self.has_column(lineage, column)

    def is_text(self, lineage: Sequence[Table], column: str) -> bool:
        return _matches(self._text_columns, lineage, column)

    def key_exposure(self, lineage: Sequence[Table], key: Iterable[str]) -> str:
        """Why the record keys would reveal a column that a source excludes, if they would."""
        excluded = [name for name in key if self.guard.is_enabled and not self.has_column(lineage, name)]
        return f"{lineage[0]}.{excluded[0]} is excluded, but is part of the primary key, which every record has" if excluded else ""

    def mask(self, lineage: Sequence[Table], column: str) -> Mask | None:
        """The first mask that applies to the column."""
        return next((mask for mask in self._masks if _matches(mask.columns, lineage, column)), None)

    def hides(self, lineage: Sequence[Table], column: str) -> bool:
        """Whether the column is excluded or masked."""
        return not self.has_column(lineage, column) or self.mask(lineage, column) is not None

    def revealed_inputs(self, lineage: Sequence[Table], column: str, inputs: Iterable[str]) -> list[str]:
        """The hidden columns from which a generated column is computed, unless `column.publish.list` approves it."""
        if _matches(self._approved_columns, lineage, column) or self.mask(lineage, column) is not None:
            return []
        return [name for name in inputs if self.hides(lineage, name)]

    def key_columns(self, lineage: Sequence[Table], columns: Iterable[str]) -> list[str]:
        """The columns that `message.key.columns` selects, in the order of that setting."""
        patterns = [pattern for table, keys in self._keys if any(table.fullmatch(str(one)) for one in lineage) for pattern in keys]
        names = list(columns)
        return list(dict.fromkeys(name for pattern in patterns for name in names if pattern.fullmatch(name)))


def _matches(pattern: re.Pattern[str], lineage: Sequence[Table], column: str) -> bool:
    return any(pattern.fullmatch(f"{table}.{column}") for table in lineage)


def _compiled(setting: str, patterns: Iterable[str]) -> re.Pattern[str]:
    alternatives = "|".join(f"(?:{one.strip()})" for one in patterns)
    try:
        return compile_pattern(alternatives or "(?!)", UNICODE_WORDS + "is")
    except re.error as error:
        raise InvalidSelection(setting, f"invalid regular expression: {error.msg}") from error


def _key_rule(rule: str) -> tuple[re.Pattern[str], list[re.Pattern[str]]]:
    setting = "message.key.columns"
    table, _, columns = rule.rpartition(":")
    if not table.strip() or not columns.strip():
        raise InvalidSelection(setting, "the format is schema.table:column,column;schema.table:column")
    return _compiled(setting, [table]), [_compiled(setting, [column]) for column in columns.split(",")]


def _mask(setting: str, patterns: str) -> Mask:
    columns = _compiled(setting, patterns.split(","))
    if found := _ASTERISKS.fullmatch(setting):
        asterisks = "*" * int(found[1])
        return Mask("asterisks", columns, lambda _: asterisks)
    if found := _TRUNCATE.fullmatch(setting):
        length = int(found[1])
        return Mask("truncate", columns, lambda text: text[:length], length)
    if found := _HASH.fullmatch(setting):
        # Java's SHA-256, SHA-512/256 and SHA3-256 are sha256, sha512_256 and sha3_256 in Python.
        algorithm = found[2].lower().replace("sha-", "sha").replace("-", "_").replace("/", "_")
        if algorithm not in hashlib.algorithms_available or algorithm.startswith("shake"):
            raise InvalidSelection(setting, f"unknown hash algorithm {found[2]}; use SHA-256, for example")
        salt, encode = found[3].encode(), str.encode if found[1] else _java_serialized
        return Mask("hash", columns, lambda text: hashlib.new(algorithm, salt + encode(text)).hexdigest())
    raise InvalidSelection(
        setting, "the name must be column.mask.with.N.chars, column.truncate.to.N.chars or column.mask.hash.[v2.]ALGORITHM.with.salt.SALT"
    )


def _java_serialized(text: str) -> bytes:
    """What Java's `ObjectOutputStream` writes for a string. Version 1 of Debezium's hash mask hashes these bytes."""
    units = text.encode("utf-16-be")
    # Modified UTF-8 encodes each surrogate separately, and NUL as two bytes.
    surrogates = "".join(chr(int.from_bytes(units[index : index + 2])) for index in range(0, len(units), 2))
    data = surrogates.encode("utf-8", "surrogatepass").replace(b"\0", b"\xc0\x80")
    prefix = b"t" + len(data).to_bytes(2) if len(data) <= _JAVA_SHORT_STRING_MAX else b"|" + len(data).to_bytes(8)
    return _JAVA_STREAM_HEADER + prefix + data
