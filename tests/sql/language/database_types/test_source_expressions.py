"""Source types, collations and the order of subqueries, compared with PostgreSQL. `comparison.py` runs more generated queries."""

import random
import threading
from types import SimpleNamespace

import pytest

from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import DOUBLE
from tests.sql.language.database_types.comparison import Database, databases, outcomes
from tests.sql.language.database_types.generator import Generator
from tests.sql.standard.regression.engine import EngineQuery
from tests.support.database_server import missing_reason

MISSING = missing_reason("postgresql")
pytestmark = pytest.mark.skipif(MISSING is not None, reason=MISSING or "")

SEED = 1
TYPES = [
    "SELECT id, cit LIKE '%' || 'a' || '%', cit ~ 'a', cit = ANY (ARRAY['A']), cit = ANY ('{A}'), cit IN ('A', txt) FROM t",
    "SELECT count(DISTINCT coalesce(cit, 'none'::text)), count(DISTINCT coalesce(cit, 'a')), count(DISTINCT coalesce(chr, txt)) FROM t",
    "SELECT id, nullif(rl, 0), rl IN (0.1, 0.2), rl IN (0.1, dbl), rl + '0.1', rl * 3, coalesce(rl, whole), coalesce(rl, dbl) FROM t",
    "SELECT id, chr = 'a '::text, chr = 'a '::varchar, chr = trim(txt), octet_length(chr), strpos(chr, ' '), chr || '.' FROM t",
    "SELECT id, greatest(cit, cit2), least('A', cit), coalesce(net, addr), coalesce(addr, '10.0.0.1/32'), addr || '' FROM t",
    "SELECT count(*) FROM (SELECT uid FROM t UNION SELECT 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11') q",
    "SELECT count(*) FROM (SELECT cit FROM t UNION SELECT 'a'::text) q",
    "SELECT id FROM t WHERE md <> 'Sad'",
    "SELECT id, ARRAY[chr, txt, md, addr]::text[], ARRAY[rl, 0.1]::float8[] FROM t",
    "SELECT g, percentile_disc(0.5) WITHIN GROUP (ORDER BY md), percentile_cont(1) WITHIN GROUP (ORDER BY rl), max(net) FROM t GROUP BY g",
    "SELECT id, v > 'ok', i FROM t, unnest(ARRAY[md, md2]) WITH ORDINALITY AS u (v, i)",
    "SELECT id, (33554432 + 4 * id)::real, (33554432 + 4 * id)::real::text, rl * 3::real, '9e9'::real::text FROM t",
    "SELECT id, CASE ARRAY[chr] WHEN '{a}' THEN 1 END, nullif(ARRAY[chr], '{a}') IS NULL, ARRAY[md] BETWEEN '{ok}' AND '{Angry}' FROM t",
    "SELECT '{a}' IN (SELECT ARRAY['a'::char(4)] FROM t), '{a}' IN (SELECT ARRAY[chr] FROM t WHERE chr IS NOT NULL)",
    "SELECT id, (CASE WHEN g = 0 THEN ARRAY[rl] ELSE '{0.1}' END)[1] FROM t",
    "SELECT id, 'q' IN ('x'::citext, 'Q', txt), 'q' IN ('x'::char(3), 'q '), '0.1' IN (3::real, '0.10000000001'), 'a' IN (cit, 'A') FROM t",
    "SELECT id, 'sad' NOT IN ((SELECT md FROM t WHERE id = 3), md2, 'Sad') FROM t",
    "SELECT id, NULL IN ('x'::citext, 'Q'), 'ok' IN ((SELECT max(md) FROM t), md2, 'ok'), '{a}' IN (ARRAY['x'::citext], '{A}') FROM t",
    "SELECT id, v * 2 FROM t, unnest(ARRAY[rl, rl2]) WITH ORDINALITY AS u (v, i)",
    "SELECT min(id), (SELECT count(*) FROM t WHERE cit2 = o.cit) FROM t o GROUP BY cit",
    "SELECT id, txt::char(2), txt::char, txt::char(3) = '', txt::citext = 'a', uid::text::uuid = '0000000F000010008000000000000001' FROM t",
    "SELECT id, dbl::real, num::real * 3, (dbl::real / 3::real)::text, whole::real::text, '0.1'::real = 0.1, '{0.1}'::real[] FROM t",
    "SELECT pg_typeof(rl + rl)::text, pg_typeof(rl + 1)::text, pg_typeof(chr)::text, pg_typeof(ARRAY[cit])::text, pg_typeof('a')::text,"
    " pg_typeof(g::int)::text, pg_typeof(now())::text, pg_typeof(sum(g) OVER ())::text FROM t",
    "SELECT id, ARRAY[txt, chr, NULL]::varchar(1)[], ARRAY[vch] @> (ARRAY['a', 'B'])::varchar(9)[], '{abc}'::varchar(2)[] FROM t",
    "SELECT id, ARRAY[vch] = '{}'::varchar(9)[], chr = ANY ('{a,bc}'::varchar(1)[]) FROM t",
    "SELECT id, host(addr), host(net), upper(host(addr)) LIKE '10.%' FROM t",
    "SELECT unnest(ARRAY[g, whole]), count(*) FROM t GROUP BY 1",
    "SELECT generate_series(1, g) % 2 AS n, unnest(ARRAY[7, 8]), sum(id) FROM t GROUP BY n",
    "SELECT count(*) FROM (SELECT unnest(ARRAY[cit, cit2]), count(*) FROM t GROUP BY 1) q",
]
ORDERS = [
    "SELECT id, (SELECT json_agg(id) FROM (SELECT id FROM t WHERE g = o.g ORDER BY md DESC, id DESC) q) FROM t o",
    "SELECT id, (SELECT json_agg(q) FROM (SELECT id, g FROM t WHERE g = o.g ORDER BY -id LIMIT 3) q) FROM t o",
    "SELECT o.id, l.ids FROM t o, LATERAL (SELECT array_agg(id) AS ids FROM (SELECT * FROM (SELECT id FROM t ORDER BY -id) a) b) l",
    "SELECT id, (SELECT id FROM (SELECT id FROM t WHERE g = o.g ORDER BY id DESC) q LIMIT 1) FROM t o",
    "SELECT g, string_agg(id::text, '>') FROM (SELECT g, id FROM t ORDER BY num, id DESC) q GROUP BY g",
    "SELECT array_agg(id) FROM (SELECT id, md FROM t WHERE g = 0 UNION ALL SELECT id, md2 FROM t WHERE g = 1 ORDER BY 2, 1 DESC) q",
    "SELECT id, string_agg(v, '>') FROM t, unnest(ARRAY['z', txt, 'a']) v GROUP BY id",
    "WITH s AS (SELECT id FROM t ORDER BY id DESC) SELECT id, row_number() OVER (), lag(id) OVER (), last_value(id) OVER () FROM s",
    "SELECT id, sum(id) OVER (ROWS 1 PRECEDING), count(*) OVER (), array_agg(id) OVER () FROM (SELECT id FROM t ORDER BY id DESC) s",
    "SELECT *, (SELECT count(*) FROM t WHERE g = s.g AND id <> 4) FROM (SELECT g FROM t ORDER BY id DESC) s LIMIT 5",
]
LOCALE_ORDERS = [
    "SELECT id FROM t ORDER BY to_jsonb(txt) DESC, id LIMIT 9",
    "SELECT id, rank() OVER (ORDER BY jsonb_build_object(coalesce(txt, 'a'), g)), rank() OVER (ORDER BY ARRAY[to_jsonb(txt)]) FROM t",
    """SELECT id, to_jsonb(txt) < '"B"', '["a"]' >= jsonb_build_array(vch), to_jsonb(num) > '1.0', to_jsonb(g) < NULL FROM t""",
    """SELECT id, to_jsonb(txt) BETWEEN '"a"' AND '"Z"', to_jsonb(txt) < ANY (ARRAY[to_jsonb(vch), '"B"']) FROM t""",
    "SELECT id, to_jsonb(txt) < ALL (SELECT to_jsonb('B'::text) FROM t), (to_jsonb(txt), id) < (to_jsonb(vch), 3) FROM t",
    "SELECT jsonb_agg(DISTINCT to_jsonb(txt)), jsonb_agg(id ORDER BY to_jsonb(txt), id) FROM t",
    "SELECT to_jsonb(txt) FROM t UNION SELECT to_jsonb(vch) FROM t ORDER BY 1 LIMIT 9",
    "SELECT DISTINCT to_jsonb(txt) FROM t ORDER BY 1 LIMIT 9",
    "SELECT array_agg(id) FROM (SELECT id FROM t ORDER BY to_jsonb(txt), id) q",
    "SELECT DISTINCT ON (g) g, id FROM t ORDER BY g, to_jsonb(txt), id",
    "SELECT g, min(id), max(num), min(txt), max(in_sv), greatest(g, 1), least(min(vch), 'B') FROM t GROUP BY g",
    "SELECT id FROM t ORDER BY chr, cit DESC, to_char(g, 'FM9'), id LIMIT 9",
    """SELECT id, rank() OVER (ORDER BY txt COLLATE "sv-x-icu"), rank() OVER (ORDER BY in_sv COLLATE "default") FROM t""",
    """SELECT id, in_c COLLATE "default" < 'B', upper(in_c COLLATE "en-US-x-icu") > txt, in_sv BETWEEN 'a' AND 'Z' FROM t""",
    "SELECT string_agg(txt, ',' ORDER BY txt DESC), string_agg(DISTINCT txt, ',' ORDER BY txt) FROM t",
    "SELECT string_agg(DISTINCT txt, ','), array_agg(DISTINCT in_sv), jsonb_agg(DISTINCT txt) FROM t",
    "SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY txt) FROM t",
    "SELECT id, rank() OVER (ORDER BY ARRAY[txt, vch]), rank() OVER (ORDER BY ARRAY['B', 'a', txt] DESC) FROM t",
    "SELECT id FROM t ORDER BY string_to_array(txt, 'a'), id LIMIT 9",
    "SELECT DISTINCT txt FROM t ORDER BY txt LIMIT 4",
    "SELECT DISTINCT ON (g) g, txt FROM t ORDER BY g, txt DESC",
    "SELECT txt, count(*) FROM t GROUP BY 1 ORDER BY 1 LIMIT 4",
    "SELECT txt FROM t UNION SELECT 'b' ORDER BY 1 LIMIT 5",
    "SELECT id, (txt, id) < ('b', 5), txt > ALL (ARRAY['a', 'B']), ARRAY[txt, vch] < ARRAY['b'] FROM t",
]
# A view does not support these correlations.
AD_HOC_ORDERS = [
    "SELECT id, (SELECT string_agg(v, '>') FROM unnest(ARRAY['z', o.txt, 'a', o.vch]) v) FROM t o",
    "SELECT id, ARRAY(SELECT n * 2 FROM generate_series(o.id, 0, -1) n) FROM t o",
    "SELECT id, (SELECT json_agg(i || v) FROM unnest(ARRAY['z', o.txt, 'a']) WITH ORDINALITY u (v, i)) FROM t o",
    "SELECT id, (SELECT string_agg(e ->> 0, '') FROM jsonb_array_elements(jsonb_build_array(ARRAY[9], ARRAY[o.id], ARRAY[1])) e) FROM t o",
    "SELECT id, (SELECT array_agg(v) FROM (VALUES (o.id), (50), (o.g)) x (v)) FROM t o",
    "SELECT id, (SELECT v FROM unnest(ARRAY[50, o.id, 0]) v LIMIT 1 OFFSET 1) FROM t o",
]


@pytest.fixture(scope="module")
def by_locale():
    with databases(Generator(random.Random(SEED))) as found:
        yield found


def test_generated_queries_give_the_result_of_the_source_or_an_error(by_locale):
    results = list(outcomes(by_locale, Generator(random.Random(SEED)), 120))
    assert [result for result in results if result[-1].verdict == "different"] == [], f"seed {SEED}"
    assert sum(result[-1].verdict == "equal" for result in results) > 90


@pytest.mark.parametrize("as_view", [False, True], ids=["ad hoc", "view"])
@pytest.mark.parametrize("query", [*TYPES, *ORDERS], ids=range(len(TYPES) + len(ORDERS)))
def test_query_gives_the_result_of_the_source(by_locale, query, as_view):
    outcome = by_locale["C.utf8"].compare(query, as_view=as_view)
    assert outcome.verdict == "equal", outcome


@pytest.mark.parametrize("query", AD_HOC_ORDERS, ids=range(len(AD_HOC_ORDERS)))
def test_correlated_function_keeps_the_order_of_its_rows(by_locale, query):
    outcome = by_locale["C.utf8"].compare(query)
    assert outcome.verdict == "equal", outcome


@pytest.mark.parametrize(
    "query",
    [
        "SELECT v FROM (SELECT upper('é') AS v) q, t",
        "SELECT upper('ß'), (SELECT count(*) FROM t)",
        "SELECT id FROM t ORDER BY txt || in_c, id LIMIT 20",
        "SELECT id, p < in_sv FROM (SELECT id, coalesce(in_c, in_sv) AS p, in_sv FROM t) q",
        """SELECT g, max(txt COLLATE "C") < min(in_sv) FROM t GROUP BY g""",
        """SELECT txt COLLATE "C" FROM t UNION SELECT in_sv FROM t UNION SELECT 'b' COLLATE "C" ORDER BY 1 LIMIT 9""",
        """SELECT id, upper(in_c || txt), (cit COLLATE "C") = 'É', (cit COLLATE "C") LIKE 'É' FROM t""",
    ],
)
@pytest.mark.parametrize("locale", ["C", "en-US-x-icu"])
def test_collation_comes_from_the_operands_or_else_from_the_database(by_locale, locale, query):
    outcome = by_locale[locale].compare(query)
    assert outcome.verdict == "equal", outcome


@pytest.mark.parametrize("as_view", [False, True], ids=["ad hoc", "view"])
@pytest.mark.parametrize("query", LOCALE_ORDERS, ids=range(len(LOCALE_ORDERS)))
def test_text_sorts_in_the_locale_of_the_source(by_locale, query, as_view):
    outcome = by_locale["en-US-x-icu"].compare(query, as_view=as_view)
    assert outcome.verdict == "equal", outcome


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("SELECT replace(cit, 'a', 'b') FROM t", "it has the type citext"),
        ('SELECT id FROM t ORDER BY txt COLLATE "fi-x-icu"', "order of the collation fi-x-icu is unknown"),
        ("SELECT max(ARRAY[in_sv]) FROM t", "cannot be sorted"),
        ("SELECT addr << net FROM t", "it has the type inet"),
        ("SELECT pg_typeof(md) FROM t", "does not know the name"),
        ("SELECT chr = v FROM t, (VALUES ('a '), ('b')) q (v)", "ends with a space"),
        ("SELECT random()::text::citext AS r FROM t ORDER BY r", "both selected and compared"),
    ],
)
def test_use_that_the_table_lacks_is_an_error(by_locale, query, message):
    outcome = by_locale["C.utf8"].compare(query)
    assert outcome.verdict == "rejected"
    assert message in outcome.detail


@pytest.mark.parametrize(
    "query",
    [
        "SELECT txt ~ ANY (ARRAY['a']) FROM t",
        'SELECT id FROM t ORDER BY txt COLLATE "fi-x-icu"',
        "SELECT pg_typeof(md) FROM t",
        "SELECT random()::text::citext IN (cit, txt) FROM t",
    ],
)
def test_valid_query_that_cannot_be_reproduced_is_reported_as_unsupported(by_locale, query):
    outcome = by_locale["C"].compare(query)
    assert (outcome.verdict, outcome.sqlstate) == ("rejected", "0A000"), outcome


def test_real_of_a_released_view_equals_the_same_real_elsewhere():
    """Release 0.4 stored the real 50331648 as 50331650."""
    column = Column("AMOUNT", DOUBLE, source_type="float4")
    view = SimpleNamespace(name="v", columns=[column], rows=[(50331650.0,)], unusable=set())
    database = SimpleNamespace(dialect=Database.dialect, table=lambda reference: view)
    engine = EngineQuery("SELECT amount::text FROM v WHERE amount = 50331648::real", database, time_s_max=threading.TIMEOUT_MAX)
    engine.tables["V"] = view

    assert engine.ad_hoc().rows == [("5.0331648e+07",)]


@pytest.mark.parametrize("locale", ["C", "C.utf8", "en-US-x-icu"])
def test_column_that_declares_the_locale_of_its_database_does_not_yield_to_another_collation(by_locale, locale):
    outcome = by_locale[locale].compare("SELECT id, p < in_c FROM (SELECT id, coalesce(in_sv, in_c) AS p, in_c FROM t) q")
    assert outcome.verdict == "rejected"
    assert "cannot be sorted" in outcome.detail


@pytest.mark.parametrize("result", ["greatest(to_jsonb(txt), to_jsonb(vch))", "percentile_disc(0.5) WITHIN GROUP (ORDER BY to_jsonb(txt))"])
def test_function_that_cannot_sort_documents_in_the_locale_is_an_error(by_locale, result):
    outcome = by_locale["en-US-x-icu"].compare(f"SELECT {result} FROM t")
    assert outcome.verdict == "rejected"
    assert "it has the type jsonb" in outcome.detail
