"""A sample of `comparison.py`: sources of PostgreSQL in glibc and ICU locales, and of MariaDB or MySQL."""

import shutil

import pytest

from tests.sql.collations.comparison import (
    LOCALE_SOURCES,
    POSTGRES,
    chosen_collations,
    comparing,
    generated_texts,
    mysql_mismatches,
    postgres_mismatches,
)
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
