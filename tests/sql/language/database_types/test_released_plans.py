"""Which plans of release 0.4 are known to be wrong. `engine/test_view_replacement.py` has the warning that their readers get."""

from types import SimpleNamespace

import pytest

from odradek.sql.engines.views.planning import released_plan_fault
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types.sql_types import INTEGER
from tests.sql.language.database_types.comparison import captured_column, followed_column
from tests.sql.language.database_types.generator import COLUMNS

STANDARD = Functions(Dialect(is_standard=True).settings)


def fault_of(query, locale="C.utf8"):
    columns = [followed_column("id", INTEGER, None, locale), *(captured_column(name, locale) for name in COLUMNS)]
    table = SimpleNamespace(columns=columns, hidden=frozenset(), is_declared=True)
    return released_plan_fault(parse_statement(query, dialect=STANDARD.dialect).query, lambda _: table, STANDARD)


@pytest.mark.parametrize(
    ("expression", "fault"),
    [
        ("cit LIKE '%' || 'a'", "where LIKE combines a citext"),
        ("cit = ANY (ARRAY['A'])", "where ANY combines a citext"),
        ("cit IN ('A', txt)", "where IN combines a citext"),
        ("coalesce(cit, 'a'::text)", "where COALESCE combines a citext"),
        ("coalesce('a'::text, chr)", "keeps the padding"),
        ("nullif(rl, 0)", "a real in NULLIF"),
        ("coalesce(net, addr)", "netmask"),
        ("nullif(ARRAY[chr], '{a}')", "quoted array as a single element in NULLIF"),
        ("ARRAY[md] BETWEEN '{ok}' AND '{Angry}'", "quoted array as a single element in BETWEEN"),
        ("'q' IN ('x'::citext, 'Q')", "quoted operand of IN"),
        ("md <> 'Sad'", 'enum: "Sad"'),
        ("(SELECT array_agg(id) FROM (SELECT id FROM t ORDER BY md) q)", "order of a subquery"),
        ("(SELECT row_number() OVER () FROM (SELECT id FROM t ORDER BY md) q LIMIT 1)", "order of a subquery"),
    ],
)
def test_wrong_plan_is_recognized(expression, fault):
    assert fault in fault_of(f"SELECT {expression} FROM t")


def test_right_plan_has_no_warning():
    items = (
        "cit LIKE 'a%', cit ILIKE txt, cit = txt, cit IN ('a', 'b'), coalesce(cit, 'a'), coalesce(chr, 'a'), rl IN (0.1, 0.2), md < 'ok'"
    )
    assert fault_of(f"SELECT {items}, array_agg(id) OVER (ORDER BY id) FROM (SELECT * FROM t ORDER BY id) q") is None


@pytest.mark.parametrize("query", ["SELECT id FROM t ORDER BY to_jsonb(txt) LIMIT 3", "SELECT rank() OVER (ORDER BY to_jsonb(txt)) FROM t"])
def test_order_of_documents_was_wrong_only_in_a_locale(query):
    assert "jsonb" in fault_of(query, "en_US.UTF-8")
    assert fault_of(query) is None
