"""The pure decisions that narrow a repair."""

import pytest

from odradek.connect.connectors.cdc.capture import Shape
from odradek.connect.connectors.cdc.selection import Table
from odradek.connect.connectors.mysql_changes.statements import changed_columns
from odradek.connect.connectors.postgres_changes.partition_bounds import row_range
from odradek.connect.repair.chunk_size import ChunkSize
from odradek.connect.repair.scope import Scope, scope_of_change


@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        ("ALTER TABLE `s`.`t` ADD COLUMN `Key` decimal(5, 2) NOT NULL DEFAULT 1.5 AFTER id, ALGORITHM=INSTANT", {"key"}),
        ("alter table t add if not exists a text default 'x, drop b', drop c, rename column d to e", {"a", "c", "d", "e"}),
        ("ALTER TABLE t ADD a int DEFAULT 1, MODIFY b bigint", set()),
        ("ALTER TABLE t ADD COLUMN (a int DEFAULT 1, b int DEFAULT 2)", set()),
        ("ALTER TABLE t ADD (a int DEFAULT 1)", set()),
        ("ALTER TABLE t DROP a, ADD a int", set()),
        ("ALTER TABLE t RENAME COLUMN a TO b, RENAME COLUMN b TO a", set()),
        ("ALTER TABLE t DROP PARTITION p", set()),
        ("ALTER TABLE t DROP PRIMARY KEY", set()),
        ("ALTER IGNORE TABLE t DROP a", set()),
        ("ALTER TABLE t DROP a, RENAME TO u", set()),
        ("TRUNCATE t", set()),
    ],
)
def test_columns_of_a_mysql_statement(sql, expected):
    assert changed_columns(sql) == expected


@pytest.mark.parametrize(
    ("type_name", "bounds"),
    [
        ("integer", "DEFAULT"),
        ("integer", "FOR VALUES WITH (modulus 2, remainder 0)"),
        ("date", "FOR VALUES FROM ('2026-01-01') TO ('infinity')"),
        ("text", "FOR VALUES FROM ('a') TO ('b')"),
        ("text", r"FOR VALUES IN ('a\b')"),
        ("citext", "FOR VALUES IN ('a')"),
    ],
)
def test_bounds_that_only_the_database_can_compare_give_no_range(type_name, bounds):
    assert row_range("k", type_name, bounds) is None


def shape(*facts, key=("id",), **columns):
    of_columns = [fact for own in columns.values() for fact in own]
    return Shape(Table(1, "s", "t"), list(columns), key, [*facts, *of_columns], (), column_facts=columns)


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (shape("file 1", a=["a"]), shape("file 1", b=["b"]), Scope(columns=frozenset("ab"))),
        (shape("file 1"), shape("file 2", a=["a"]), None),
        (shape(key=()), shape(key=(), a=["a"]), None),
        (shape(a=["a int"]), shape(a=["a text"], b=["b"]), None),
        (shape(a=["a", "old label"], b=["b", "old label"]), shape(a=["a", "new label"], c=["c", "new label"]), None),
    ],
)
def test_a_fill_must_explain_the_whole_change(old, new, expected):
    assert scope_of_change(old, new, 0) == expected


def test_a_scope_is_stored_unless_it_has_both_columns_and_rows():
    rows = Scope(ranges=(row_range("k", "integer", "FOR VALUES IN (1, '-2')"),), since_ms=5)
    assert (Scope.parse(rows.text), rows.union(Scope(columns=frozenset("a"))).text) == (rows, "")


@pytest.mark.parametrize(("round_trips_s", "row_s", "expected"), [(0.01, 0.0001, 1_024), (3.0, 0.0001, 1_024), (0.01, 0.01, 128)])
def test_chunks_stay_small_only_if_their_rows_are_slow(round_trips_s, row_s, expected):
    size = ChunkSize(1_024)
    for _ in range(20):
        size.on_read(round_trips_s + row_s * size.rows)
    assert size.rows == expected
