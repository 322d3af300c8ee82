"""A sample of `comparison.py`: sources of PostgreSQL in glibc and ICU locales, and of MariaDB or MySQL."""

import shutil

import psycopg
import pytest

from tests.sql.language.collations.comparison import (
    FAULTS,
    LOCALE_SOURCES,
    POSTGRES,
    chosen_collations,
    comparing,
    generated_texts,
    mysql_mismatches,
    postgres_mismatches,
    rows_of,
)
from tests.sql.serving.reads.small_tables import scanning_in_duckdb
from tests.support.database_server import missing_reason

HAS_LOCALES = shutil.which("localedef") and LOCALE_SOURCES.exists()
MISSING = missing_reason("postgresql") or missing_reason("mariadb") or (None if HAS_LOCALES else "apt-get install locales")
pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(MISSING is not None, reason=MISSING or "")]

SEED = 3
MYSQL = chosen_collations(with_all=False)[1]
COLLATIONS = [*(("postgres", name) for name in POSTGRES), *(("mysql", name) for name in MYSQL)]


@pytest.fixture(scope="module")
def comparison():
    with comparing(SEED, 60) as running:
        yield running


@pytest.mark.parametrize(("database", "collation"), COLLATIONS)
def test_ad_hoc_queries_give_the_rows_of_the_source(comparison, database, collation):
    assert comparison.ad_hoc_differences(database, collation) == {}, f"seed {SEED}"


@pytest.mark.parametrize(("database", "collation"), [("postgres", "en_US.UTF-8"), ("mysql", MYSQL[0])])
def test_views_give_the_rows_of_the_source_after_changes(comparison, database, collation):
    names = ("LIMIT", "MIN and MAX", "window", "GROUP BY", "LIKE")
    assert comparison.view_differences(database, collation, names) == {}, f"seed {SEED}"


@pytest.mark.parametrize("locale", ["en_US.UTF-8", "sv_SE.UTF-8"])
def test_keys_have_the_order_of_strcoll(comparison, locale):
    texts = generated_texts(comparison.random, 5_000)
    assert postgres_mismatches(comparison.connections["postgres"], locale, POSTGRES[locale], texts) == [], f"seed {SEED}"


def test_keys_compare_and_match_as_the_weights_of_mysql_do(comparison):
    texts = generated_texts(comparison.random, 5_000)
    assert mysql_mismatches(comparison.connections["mysql"], MYSQL[0], texts) == [], f"seed {SEED}"


def label(first, second):
    return f"CASE WHEN id < 20 THEN '{first}' ELSE '{second}' END"


# Each is tried with the labels `a` and `b`, and the constant `c`.
LABEL_QUERIES = [
    "SELECT count(*) FROM <table> WHERE {label} = '{c}'",
    "SELECT id FROM <table> WHERE id = 1 AND {label} = '{c}'",
    "SELECT count(*) FROM <table> WHERE {label} LIKE '{c}%'",
    "SELECT count(*) FROM (SELECT {label} AS kind FROM <table>) t WHERE t.kind IN ('{c}', 'other')",
    "WITH t AS (SELECT {label} AS kind FROM <table>) SELECT count(*) FROM (SELECT * FROM t) u WHERE kind = '{c}'",
    "SELECT id, {label} AS kind FROM <table> ORDER BY kind, id LIMIT 1",
    "SELECT count(*) FROM (SELECT {label} AS kind FROM <table> GROUP BY 1) t",
    "SELECT count(DISTINCT {label}) FROM <table>",
    "SELECT lower(min({label})) FROM <table>",
    "SELECT count(*) FROM (SELECT '{a}' AS kind FROM <table> UNION SELECT '{b}' FROM <table>) t",
]


def rows_unless_rejected(comparison, statement, source="mysql_db"):
    """None if a collation of MySQL's connection could give another result."""
    try:
        return rows_of(comparison.sql, statement.replace("<table>", f"{source}.words"))
    except psycopg.errors.FeatureNotSupported as error:
        if "collation of its connection" not in str(error):
            raise
        return None


@pytest.mark.parametrize("template", LABEL_QUERIES)
def test_labels_give_the_rows_of_mysql(comparison, template):
    def outcome(a, b, c):
        query = template.format(label=label(a, b), a=a, b=b, c=c)
        return rows_unless_rejected(comparison, query) == rows_of(comparison.connections["mysql"], query.replace("<table>", "words"))

    # The later queries can reuse this one's plan.
    assert outcome("Yes", "No", "Yes")
    for texts in [("Yes", "No", "yes"), ("Yes", "no", "Yes"), ("yes", "Yes", "yes"), ("é", "f", "e")]:
        assert outcome(*texts), texts
    assert outcome("Yes", "No", "Yes")


@pytest.mark.parametrize(
    ("source", "query"),
    [
        ("mysql_db", "SELECT CASE WHEN c0 = 'paid' THEN 'Paid' ELSE 'Open' END AS c0 FROM <table> WHERE c0 <> 'open'"),
        ("mysql_db", f"SELECT id FROM <table> WHERE lower({label('Yes', 'No')}) = 'yes'"),
        ("mysql_db", f"""SELECT id FROM <table> WHERE {label("Yes", "No")} = 'yes' COLLATE "C" """),
        ("postgres_db", f"SELECT id FROM <table> WHERE {label('Yes', 'No')} = 'yes'"),
    ],
)
def test_labels_with_a_known_collation_are_accepted(comparison, source, query):
    assert rows_unless_rejected(comparison, query, source) is not None


def test_reused_plan_fails_only_for_the_constants_that_need_it(comparison):
    def is_rejected(constant):
        return rows_unless_rejected(comparison, f"SELECT count(*) FROM <table> WHERE {label('Yes', 'No')} = '{constant}'") is None

    constants = ["Yes", "Yes ", "Yes", "Yes "]
    assert list(map(is_rejected, constants)) == [False, True, False, True]
    with scanning_in_duckdb(comparison.sql):
        assert list(map(is_rejected, constants)) == [False, True, False, True]


def test_new_view_rejects_labels_whose_order_depends_on_the_connection(comparison):
    statement = f"CREATE MATERIALIZED VIEW labelled AS SELECT id FROM <table> WHERE {label('<10', '10+')} < '5'"
    with pytest.raises(psycopg.errors.FeatureNotSupported, match="'<10'"):
        comparison.sql.execute(statement.replace("<table>", "mysql_db.words"))


def test_window_can_be_partitioned_by_a_constant_that_python_computes(comparison):
    query = "SELECT DISTINCT count(*) OVER (PARTITION BY concat(CASE WHEN greatest('é', 'é') = 'é' THEN 'a' END)) FROM mysql_db.words"
    with scanning_in_duckdb(comparison.sql):
        assert rows_of(comparison.sql, query) == [(60,)]


def test_generated_computed_text_gives_the_rows_of_mysql_or_an_error(comparison):
    outcomes = list(comparison.computed_outcomes(60))
    assert [outcome for outcome in outcomes if outcome[2] in FAULTS] == [], f"seed {SEED}"
    assert sum(verdict == "equal" for _, _, verdict, _ in outcomes) > 40, f"seed {SEED}"
