import builtins
import gc
import itertools
import random
import weakref

import duckdb
import pytest

from odradek.sql.language.codegen import writer
from odradek.sql.language.codegen.compiler import compile_predicate, compile_row, compile_value
from odradek.sql.language.codegen.table_functions import compile_table_functions
from odradek.sql.language.syntax.parser import parse_expression
from tests.sampling import random_seed
from tests.sql.evaluation import scope_of, text_of


def test_a_failing_expression_gives_null_and_a_failing_filter_drops_the_row():
    log = []
    items = [parse_expression(sql) for sql in ("10 / x", "IFNULL(CAST(s AS INT), -1)", "x")]
    function = compile_row(items, scope_of(x="INT", s="STRING"), lambda *entry: log.append(entry), parse_expression("6 / (x - 1) <> 6"))
    assert [function(row) for row in ((5, "3"), (0, "?"), (1, "3"), (2, "3"))] == [(2, 3, 5), (None, -1, 0), None, None]
    assert [(message, row) for message, _, row in log] == [
        ("Error computing expression (10 / X): / by zero", (0, "?")),
        ('Error processing INTEGER: For input string: "?"', (0, "?")),
        ("Error evaluating predicate ((6 / (X - 1)) <> 6): / by zero", (1, "3")),
    ]


def test_a_generated_function_is_freed_without_the_garbage_collector():
    """A server freezes the plans in its cache, so their cycles would stay long after their eviction."""
    function = compile_row([parse_expression("10 / x")], scope_of(x="INT"), None)
    reference = weakref.ref(function)
    gc.collect()
    gc.disable()
    try:
        del function
        assert reference() is None
    finally:
        gc.enable()


def test_no_text_of_the_statement_reaches_the_source(monkeypatch):
    sources = []
    monkeypatch.setattr(writer, "compile", lambda text, *rest: sources.append(text) or builtins.compile(text, *rest), raising=False)
    sql = "TRANSFORM(ARRAY[marker], marked => STRUCT(`mark{0}` := marked + 'mark\"{1}')->`mark{0}` LIKE 'mark_%' OR LEN(marked) IN (98765))"
    assert text_of(sql, scope_of(marker="STRING"), ("",)) == "[true]"
    assert sources
    assert not any("mark" in source.lower() or "98765" in source for source in sources)


def test_deep_and_wide_expressions_compile():
    scope = scope_of(x="INT")
    assert text_of("ABS(" * 50 + "x" + ")" * 50, scope, (-3,)) == "3"
    assert text_of("x" + " + x" * 95, scope, (1,)) == "96"
    assert text_of("CASE WHEN ABS(ABS(x)) > 0 THEN " * 45 + "x" + " END" * 45, scope, (2,)) == "2"
    assert text_of("CASE x + 0 " + " ".join(f"WHEN {n} THEN x * {n}" for n in range(400)) + " END", scope, (399,)) == str(399 * 399)


def test_table_functions_are_zipped():
    calls = [parse_expression(f"EXPLODE({name})") for name in "ab"]
    rows = compile_table_functions(calls, scope_of(a="ARRAY<INT>", b="ARRAY<STRING>")).rows
    assert rows(([1, 2], ["x"])) == [(1, "x"), (2, None)]
    assert rows((None, [])) == []


def random_expression(chance, is_boolean, depth):
    if not depth:
        return chance.choice(("p", "true", "false", "(a < b)") if is_boolean else ("a", "b", "2", "(-1)"))
    shapes = ("N + N", "N - N", "N * N", "N % 3", "-N", "ABS(N)", "COALESCE(N, N)", "NULLIF(N, N)", "GREATEST(N, N)", "CAST(N AS BIGINT)")
    shapes += ("CASE WHEN B THEN N WHEN B THEN N END", "CASE N WHEN N THEN N ELSE N END")
    if is_boolean:
        shapes = ("B AND B", "B OR B", "NOT B", "N <= N", "N IS NULL", "B IS NULL", "N IN (N, 1)", "N IN (1, NULL)", "N BETWEEN N AND N")
        shapes += ("N IS DISTINCT FROM N", "B = B", "COALESCE(B, B)")
    words = chance.choice(shapes).replace("(", "( ").replace(")", " )").replace(",", " ,").replace("-N", "- N").split()
    parts = [random_expression(chance, word == "B", chance.randrange(depth)) if word in ("N", "B") else word for word in words]
    return f"({' '.join(parts)})"


@pytest.mark.parametrize("is_boolean", [True, False])
def test_random_expressions_agree_with_duckdb(is_boolean):
    seed = random_seed()
    print("seed", seed)
    chance, scope = random.Random(seed), scope_of(standard=True, a="INT", b="INT", p="BOOLEAN")
    rows = list(itertools.product((None, -2, 0, 1), (None, -1, 2), (None, True, False)))
    texts = [random_expression(chance, is_boolean, 4) for _ in range(200)]
    with duckdb.connect() as database:
        database.execute("PRAGMA disable_optimizer; CREATE TABLE t (a INT, b INT, p BOOLEAN)")
        database.executemany("INSERT INTO t VALUES (?, ?, ?)", rows)
        columns = zip(*database.execute(f"SELECT {', '.join(texts)} FROM t ORDER BY rowid").fetchall(), strict=True)
    for sql, expected in zip(texts, columns, strict=True):
        assert tuple(map(compile_value(parse_expression(sql), scope), rows)) == expected, sql
        if is_boolean:
            assert list(map(compile_predicate(parse_expression(sql), scope), rows)) == [value is True for value in expected], sql
