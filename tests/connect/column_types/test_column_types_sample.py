"""A sample of `make column-types`, and the cases that need only one type."""

from contextlib import suppress

import psycopg
import pytest

from odradek.sql.language.functions.source.mysql_collations import collation_named
from tests.connect.column_types.comparison import Case, comparing, text_rows
from tests.connect.differential.servers import wait
from tests.support.database_server import missing_reason

MISSING = missing_reason("postgresql") or missing_reason("mariadb")
pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(MISSING is not None, reason=MISSING or "")]

SEED = 5
ICU_TEXT = 'text COLLATE "en-x-icu"'
CASELESS = "varchar(8) COLLATE utf8mb4_general_ci"
TYPES = (
    r'^(mood|mood\[\]|citext|char\(4\)|uuid|inet|real|numrange|box|text COLLATE "(C|en-x-icu|tr-x-icu)"|.*mb4_general_ci|enum.*|set.*'
    r"|bit\(1[06]?\)|numeric|money|oid|timetz|varbit|hstore|point|geometry|jsonb)$"
)


@pytest.fixture(scope="module")
def comparison():
    with comparing(SEED, TYPES) as running:
        yield running


def case_of(comparison, database, kind, query):
    column = f"c{list(comparison.types[database]).index(kind)}"
    return Case(database, kind, "", query.format(t=database, c=column))


def test_sample_has_no_difference(comparison):
    cases = comparison.random.sample(list(comparison.cases()), 100)
    outcomes = [comparison.run(case) for case in cases]
    assert [outcome for outcome in outcomes if outcome.verdict == "different"] == [], f"seed {SEED}"
    assert sum(outcome.verdict == "equal" for outcome in outcomes) > 50


@pytest.mark.parametrize("as_view", [False, True], ids=["ad hoc", "view"])
@pytest.mark.parametrize(
    ("database", "kind", "query"),
    [
        ("postgres", "mood", "SELECT g, max({c}) AS best FROM {t} WHERE {c} < (SELECT max({c}) FROM {t}) GROUP BY g"),
        ("postgres", "mood", "SELECT DISTINCT {c} FROM {t} ORDER BY 1 LIMIT 2"),
        ("postgres", "citext", "SELECT id FROM {t} WHERE {c} IN (SELECT {c} FROM {t} y WHERE y.g <> {t}.g)"),
        ("mysql", CASELESS, "SELECT min(id) AS first, count(*) AS n FROM {t} GROUP BY {c} HAVING {c} > 'A'"),
    ],
)
def test_common_use_works(comparison, database, kind, query, as_view):
    outcome = comparison.run(case_of(comparison, database, kind, query), as_view=as_view)
    assert outcome.verdict == "equal", outcome


@pytest.mark.parametrize(
    ("kind", "query"),
    [
        (
            "mood",
            "WITH RECURSIVE r (n, m) AS (SELECT 1, min({c}) FROM {t} UNION ALL SELECT n + 1, m FROM r WHERE n < 3 AND m < 'ok')"
            " SELECT * FROM r",
        ),
        ("mood", "SELECT g, array_agg(DISTINCT {c}) FROM {t} GROUP BY g"),
        ("mood", "SELECT id, first_value({c}) OVER w > 'ok' FROM {t} WINDOW w AS (PARTITION BY g ORDER BY {c} DESC NULLS LAST)"),
        ("citext", "SELECT count(*) FROM (SELECT g, {c} FROM {t}) a FULL JOIN (SELECT {c}, id FROM {t}) b USING ({c}) WHERE {c} <> 'A'"),
        ("citext", "SELECT id FROM {t} WHERE {c} = 'a'::text"),
        ("mood", "SELECT id FROM {t} WHERE ({c}, id) > ('ok', 2)"),
        ("citext", "SELECT id FROM {t} WHERE ({c}, g) IN (SELECT {c}, g FROM {t} WHERE id < 4)"),
        ("real", "SELECT to_jsonb(s) FROM (SELECT id, {c} FROM {t}) s"),
        ("real", "SELECT id, {c}, {c} > 0.1, {c} = '0.1', {c} IN (0.1, 0.2), {c}::float8 FROM {t}"),
        (ICU_TEXT, "SELECT length({c}), count(*) FROM {t} WHERE {c} ~ 'a' OR {c} = 'B' GROUP BY 1 ORDER BY 1"),
        (ICU_TEXT, 'SELECT min(lower({c}) COLLATE "C") FROM {t}'),
    ],
)
def test_nested_use_works(comparison, kind, query):
    outcome = comparison.run(case_of(comparison, "postgres", kind, query))
    assert outcome.verdict == "equal", outcome


def test_column_that_declares_the_locale_of_its_database_conflicts_with_another_collation(comparison):
    in_c, in_icu = (case_of(comparison, "ascii", kind, "{c}").query for kind in ('text COLLATE "C"', ICU_TEXT))
    query = f"SELECT id, mixed < {in_c} FROM (SELECT id, {in_c}, coalesce({in_icu}, {in_c}) AS mixed FROM ascii) q"
    with pytest.raises(psycopg.Error, match="cannot be sorted"):
        comparison.sql.execute(comparison.own_query("ascii", query))


def test_text_sorts_in_its_locale_unless_collations_are_off(comparison):
    query = case_of(comparison, "postgres", ICU_TEXT, "SELECT id FROM (SELECT id, reverse({c}) AS v FROM {t}) q ORDER BY v, id").query
    assert text_rows(comparison.sql, comparison.own_query("postgres", query)) == comparison.source_rows("postgres", query)

    with comparison.sql.transaction():
        comparison.sql.execute("SET LOCAL ksql.source.collations = false")
        rows = text_rows(comparison.sql, comparison.own_query("postgres", query))
        assert rows == comparison.source_rows("postgres", query.replace("BY v", 'BY v COLLATE "C"'))


@pytest.mark.parametrize("as_view", [False, True], ids=["ad hoc", "view"])
@pytest.mark.parametrize("database", ["postgres", "mysql", "ascii", "icu"])
def test_every_type_of_a_source_prints_as_in_its_database(comparison, database, as_view):
    outcome = comparison.run(Case(database, "", "", f"SELECT * FROM {database}"), as_view=as_view)
    assert outcome.verdict == "equal", outcome


@pytest.mark.parametrize(
    ("database", "kind", "query"),
    [
        ("postgres", "money", "SELECT g, max({c}), sum({c}::numeric) FROM {t} GROUP BY g"),
        ("postgres", "hstore", "SELECT {c} -> 'a', {c} ? 'c', {c}::jsonb FROM {t}"),
        ("postgres", 'text COLLATE "tr-x-icu"', "SELECT upper({c}), lower({c}), {c} ILIKE 'i' FROM {t}"),
        ("mysql", "bit(1)", "SELECT id FROM {t} WHERE {c} AND {c} = 1"),
        ("ascii", "jsonb", "SELECT upper({c} ->> 'w'), upper('é') FROM {t} ORDER BY {c} ->> 'w', id LIMIT 30"),
        ("icu", "jsonb", "SELECT upper({c} ->> 'w'), upper('ß') FROM {t} ORDER BY ({c} ->> 'w') COLLATE \"C\", id LIMIT 30"),
        ("icu", 'text COLLATE "C"', "SELECT upper({c}) FROM {t} ORDER BY lower({c}), id LIMIT 30"),
        ("declared", "hstore", "SELECT {c} FROM {t}"),
        ("declared", "money", "SELECT {c}::numeric FROM {t}"),
    ],
)
def test_printed_forms_and_locales_work(comparison, database, kind, query):
    case = case_of(comparison, database, kind, query)
    outcome = comparison.run(case)
    assert outcome.verdict == "equal", outcome
    if kind.startswith("text"):
        assert comparison.sql.execute(comparison.own_query(database, case.query)).description[0].name == "upper"


@pytest.mark.parametrize("kind", ["money", "timetz", "varbit", "point"])
def test_value_that_debezium_has_changed_is_an_error_with_a_remedy(comparison, kind):
    with pytest.raises(psycopg.Error, match="cannot be printed") as error:
        comparison.sql.execute(case_of(comparison, "declared", kind, "SELECT {c} FROM {t}").query)
    assert ("Cast it to numeric" if kind == "money" else "event_value(") in error.value.diag.message_hint
    assert text_rows(comparison.sql, case_of(comparison, "declared", kind, "SELECT event_value({c}) FROM {t}").query)


def test_numeric_key_is_found_with_any_scale(comparison):
    comparison.source_rows("postgres", "CREATE TABLE rates (rate numeric PRIMARY KEY, n int); INSERT INTO rates VALUES (1.50, 1), (2.0, 2)")
    comparison.source_rows("postgres", "UPDATE rates SET rate = 2.000 WHERE n = 2")

    def found(query):
        with suppress(psycopg.Error):
            return sorted(text_rows(comparison.sql, query))

    expected = [("1.50", "1"), ("2.000", "2")]
    wait(lambda: found("SELECT * FROM postgres_db.rates") == expected, "the new table")
    assert found("SELECT * FROM postgres_db.rates WHERE rate = 1.5") == expected[:1]
    assert found("SELECT * FROM postgres_db.rates WHERE rate IN (1.500, 2)") == expected


@pytest.mark.parametrize("kind", ["MATERIALIZED VIEW", "TABLE"])
def test_stored_result_keeps_its_types_and_collation(comparison, kind):
    name = f"kept_{kind[0].lower()}"
    mood, document = (case_of(comparison, "icu", source_type, "{c}").query for source_type in ("mood", "jsonb"))
    query = f"SELECT id, {mood} AS mood, {document} ->> 'w' AS word FROM icu"
    comparison.sql.execute(f"CREATE {kind} {name} AS {comparison.own_query('icu', query)}")
    comparison.source_rows("icu", f"CREATE TEMPORARY VIEW {name} AS {query}")
    if kind == "TABLE":
        comparison.sql.execute(f"ALTER TABLE {name} RENAME TO renamed")
        comparison.sql.execute(f"ALTER TABLE renamed RENAME TO {name}")
        with pytest.raises(psycopg.Error, match="its column mood has a type of a source database"):
            comparison.sql.execute(f"INSERT INTO {name} VALUES (99, 'unknown', 'a')")

    outcome = comparison.run(Case("icu", "", "", f"SELECT id, upper(word) FROM {name} ORDER BY mood, id LIMIT 30"))
    assert outcome.verdict == "equal", outcome
    for key in ("word", "id::text", "'a' < 'B'"):
        outcome = comparison.run(Case("icu", "", "", f"SELECT id, 'a' < 'B' FROM {name} ORDER BY {key}, id LIMIT 30"))
        assert outcome.verdict == "equal", outcome


@pytest.mark.parametrize("name", ["general_ci", "unicode_ci", "unicode_520_ci", "uca1400_ai_ci"])
def test_every_known_character_has_the_weight_of_its_collation(comparison, name):
    collation = collation_named(f"utf8mb4_{name}")
    query = f"SELECT seq, hex(weight_string(convert(char(seq USING utf32) USING utf8mb4) COLLATE utf8mb4_{name})) FROM seq_0_to_128700"
    equal, ordered = set(), set()
    with comparison.connections["mysql"].cursor() as cursor:
        cursor.execute(f"{query} WHERE seq < 55296 OR seq BETWEEN 57344 AND 65540 OR seq > 127700")
        for code, weights in cursor.fetchall():
            with suppress(ValueError):
                equal.add((collation.equality_weights(chr(int(code))), weights))
                ordered.add((collation.sort_weights(chr(int(code))), weights))

    assert len(equal) == len(dict(equal)) == len({weights for _, weights in equal}) > 20_000
    assert sorted(ordered) == sorted(ordered, key=lambda pair: pair[1])
