"""The pure decisions that narrow a repair."""

from decimal import Decimal

import pytest

from odradek.connect.cdc.common.capture import Shape
from odradek.connect.cdc.common.column_chunks import CHUNK_BYTES_MAX
from odradek.connect.cdc.common.declarations import Declaration
from odradek.connect.cdc.common.row_ranges import RowRange, ValueKind, other_rows
from odradek.connect.cdc.mysql.column_clauses import column_clause
from odradek.connect.cdc.mysql.partition_bounds import rows_below
from odradek.connect.cdc.mysql.statements import altering_clauses, changed_columns
from odradek.connect.cdc.postgres.partition_bounds import row_range
from odradek.connect.cdc.repair.chunk_size import ChunkSize
from odradek.connect.cdc.repair.narrowing import scope_of_change
from odradek.connect.cdc.repair.outlines import Outline
from odradek.connect.cdc.repair.scope import Scope
from odradek.connect.data.database_table import Table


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
    numbers = {"column_count": len(columns), "column_numbers": range(1, len(columns) + 1)}
    return Outline.of(Shape(Table(1, "s", "t"), list(columns), key, [*facts, *of_columns], (), column_facts=columns, **numbers))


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
        size.on_read(round_trips_s + row_s * size.rows, size.rows, 100 * size.rows)
    assert size.rows == expected


def test_chunks_shrink_after_an_early_end_or_a_busy_table_and_stay_within_their_bytes():
    size = ChunkSize(1_024, 1_024)
    size.on_read(0.01, 600, 1_000)
    assert size.rows == 300
    size.on_busy()
    assert size.rows == 150
    size.on_read(0.01, 150, CHUNK_BYTES_MAX * 3 // 4)
    assert size.rows == 150


@pytest.mark.parametrize(
    ("definition", "expected"),
    [
        ("bool DEFAULT b'0' NOT NULL", 0),
        ("INT NOT NULL AFTER `id`", 0),
        ("bigint DEFAULT '-5' COMMENT 'default 6'", -5),
        ("numeric(5, 2) DEFAULT -1.5", Decimal("-1.50")),
        ("varchar(9) COLLATE utf8mb4_bin DEFAULT 'It''s, A'", "It's, A"),
        ("enum('A', 'b') DEFAULT 'A'", "A"),
        ("date DEFAULT NULL", None),
        *(
            (definition, "unknown")
            for definition in (
                "int DEFAULT 1.5", "int DEFAULT 1e3", "int DEFAULT 0x10", "int DEFAULT (id + 1)", "int DEFAULT id", "int DEFAULT 1 + 1",
                "int AS (id)", "int NOT NULL AUTO_INCREMENT", "decimal(5, 1) DEFAULT 1.25", "varchar(9) DEFAULT 'a' 'b'",
                "varchar(9) DEFAULT x'41'", "char(3) DEFAULT 'a '", "text DEFAULT 'é'", "enum('A') DEFAULT 'a'", "enum('A') NOT NULL",
                "date NOT NULL", "date DEFAULT '0000-00-00'", "datetime DEFAULT CURRENT_TIMESTAMP", "double DEFAULT 1.5e3",
            )
        ),
    ],
)  # fmt: skip
def test_the_value_that_mysql_gives_to_older_rows(definition, expected):
    (tokens,) = altering_clauses(f"ALTER TABLE s.t ADD COLUMN `c` {definition}, ALGORITHM=INSTANT")
    clause = column_clause(tokens)
    assert repr(clause.value if clause.is_plain else "unknown") == repr(expected)


@pytest.mark.parametrize(
    ("old", "new", "is_wider"),
    [
        ("character varying(9)", "character varying(10)", True),
        ("character varying(9)", "text", True),
        ("varchar(9)", "text", True),
        ("varchar(100)", "tinytext", False),
        ("int(10) unsigned", "bigint(20)", True),
        ("int", "bigint unsigned", False),
        ("decimal(5,2)", "decimal(9,2)", True),
        ("numeric(5,2)", "numeric(9,3)", False),
        ("enum('a')", "enum('a','b')", True),
        ("enum('a')", "enum('A','b')", False),
        ("character(3)", "character(4)", False),
        ("timestamp without time zone", "timestamp with time zone", False),
    ],
)
def test_only_a_wider_type_keeps_values(old, new, is_wider):
    assert Declaration(new).keeps_values_of(Declaration(old)) == is_wider
    assert not Declaration(old).keeps_values_of(Declaration(new))
    assert not Declaration(new, is_required=True).keeps_values_of(Declaration(old))


def test_the_rows_outside_of_many_partitions_have_a_short_condition():
    rows = other_rows([row_range("k", "integer", f"FOR VALUES FROM ({n}) TO ({n + 1})") for n in range(2_000) if n != 7])
    assert rows.condition == 'NOT (t."k" >= 0 AND t."k" < 7 OR t."k" >= 8 AND t."k" < 2000) OR t."k" IS NULL'
    assert [value for value in (None, -1, 0, 7, 8, 1_999, 2_000) if rows.includes(value, None)] == [None, -1, 7, 2_000]


@pytest.mark.parametrize(
    ("expression", "bound"),
    [("`at`", "'2026-01-01'"), ("to_days(`at`)", "739982"), ("year(`at`)", "2026"), ("unix_timestamp(`at`)", "1767225600")],
)
def test_the_bound_of_a_mysql_partition(expression, bound):
    assert rows_below(expression, bound, {"at": "timestamp"}).high == 1_767_225_600_000_000
    assert rows_below(expression, "MAXVALUE", {"at": "timestamp"}) is None
    assert rows_below("month(`at`)", bound, {"at": "timestamp"}) is None


@pytest.mark.parametrize(("is_deleted", "expected"), [(True, Scope(has_deletes=True)), (False, None)])
def test_too_many_cascaded_deletes_still_publish_no_rows(is_deleted, expected):
    rows = RowRange("k", ValueKind.INTEGER, "", frozenset(range(10_000)), is_deleted=is_deleted)
    assert Scope.parse(Scope(ranges=(rows,)).text) == expected
