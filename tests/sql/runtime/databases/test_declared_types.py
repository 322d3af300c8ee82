"""The PostgreSQL port declares the types that a real PostgreSQL does, for generated tables, queries and views."""

import os
import random
from collections import Counter

import psycopg
import pytest

from odradek.cli.main import main
from tests.sampling import random_seed
from tests.sql.runtime.databases import test_real_databases
from tests.sql.runtime.databases.test_source_catalog import followed
from tests.sql.runtime.databases.type_comparison import DOMAINS, PRELUDE, Generator, Relation, catalog_rows, described, prepared
from tests.support.polling import eventually
from tests.tiers import HAS_SLOW_TESTS

pytestmark = test_real_databases.pytestmark
platform = test_real_databases.platform

QUERY_COUNT = int(os.environ.get("ODRADEK_TYPE_QUERIES", "1000" if HAS_SLOW_TESTS else "60"))
QUERIES_PER_VIEW = 15
# A query reads its source up to seven times, so it grows exponentially with the depth of its views. Each round starts from the tables.
QUERIES_PER_ROUND = 125


@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("is_home", [True, False], ids=["own session", "standard"])
def test_generated_queries_and_views_have_the_same_types(platform, is_home):
    chance, name = random.Random(random_seed()), "own" if is_home else "other"
    generator = Generator(chance, has_own_types=is_home)
    source = followed(platform, name, PRELUDE + "".join(generator.table(f"{name}_{number}") for number in range(3)))
    schema, differences, counts = "" if is_home else f"{name}.", [], Counter()

    def compare(query):
        expected = described(theirs, query.replace("@", ""))
        found = described(ours, query.replace("@", schema), is_binary=chance.random() < 0.5)
        if isinstance(expected, psycopg.Error) or isinstance(found, psycopg.Error):
            counts["invalid" if isinstance(expected, psycopg.Error) else "rejected"] += 1
            if not isinstance(expected, psycopg.Error):
                print("rejected:", found.diag.message_primary, query)
            return False
        expected = prepared(theirs, query.replace("@", ""))
        counts["columns"] += len(expected)
        assert prepared(ours, query.replace("@", schema)) == found, query
        pairs = [pair for pair in zip(expected, found, strict=True) if pair[0][1] not in domain_arrays]
        differences.extend((*pair, query) for pair in pairs if pair[0] != pair[1])
        return True

    def compare_catalog(relation):
        expected_attributes, expected_columns = catalog_rows(theirs, relation.replace("@", ""))
        attributes, columns = catalog_rows(ours, relation.replace("@", schema))
        pairs = [pair for pair in zip(expected_attributes, attributes, strict=True) if pair[0][3].removesuffix("[]") not in DOMAINS]
        pairs += [pair for pair in zip(expected_columns, columns, strict=True) if pair[0][2].removeprefix("_") not in DOMAINS]
        differences.extend((relation, *pair) for pair in pairs if pair[0] != pair[1])

    with (
        psycopg.connect(source.original, autocommit=True) as theirs,
        psycopg.connect(source.copy if is_home else source.standard, autocommit=True) as ours,
    ):
        # docs/reference/sql-standard.md lists the base types of domains.
        domain_arrays = {oid for (oid,) in theirs.execute("SELECT typarray::int FROM pg_type WHERE typname = ANY (%s)", [list(DOMAINS)])}
        tables = list(generator.relations)
        for table in tables:
            assert compare(f"SELECT * FROM {table.name}")
            compare_catalog(table.name)
        for number in range(QUERY_COUNT):
            if number % QUERIES_PER_ROUND == 0:
                generator.relations = list(tables)
            query, columns = generator.query()
            if not compare(query) or number % QUERIES_PER_VIEW:
                continue
            view, kind = f"{name}_view_{number}", chance.choice(["VIEW", "MATERIALIZED VIEW"])
            try:
                ours.execute(f"CREATE {kind} {view} AS {query.replace('@', schema)}")
            except psycopg.Error as error:
                print("no view:", error.diag.message_primary, query)
                continue
            # PostgreSQL's information_schema omits materialized views.
            theirs.execute(f"CREATE VIEW {view} AS {query.replace('@', '')}")
            counts["views"] += 1
            compare_catalog(view)
            if compare(f"SELECT * FROM {view}"):
                generator.relations.append(Relation(view, columns))
    print(dict(counts), *differences, sep="\n")
    assert len(differences) == 0
    assert counts["rejected"] + counts["invalid"] < QUERY_COUNT / 3


def test_open_session_declares_the_types_of_a_view_after_a_migration(platform):
    source = followed(platform, "grows", "CREATE TABLE t (id int PRIMARY KEY, name varchar(3), amount numeric(5,2))")
    with psycopg.connect(source.original, autocommit=True) as theirs, psycopg.connect(source.standard, autocommit=True) as ours:
        ours.execute("CREATE MATERIALIZED VIEW grown AS SELECT * FROM grows.t")
        for migration in ("ALTER name TYPE varchar(9)", "ALTER amount TYPE numeric(9,2)"):
            for _ in range(5):
                assert described(ours, "SELECT * FROM grown WHERE id = 1") == described(theirs, "SELECT * FROM t")
            theirs.execute(f"ALTER TABLE t {migration}")
            eventually(lambda: described(ours, "SELECT * FROM grown WHERE id = 1"), described(theirs, "SELECT * FROM t"))
        ours.execute("CREATE MATERIALIZED VIEW grown_total AS SELECT max(amount) AS most FROM grown")
    with psycopg.connect(source.standard.replace("/standard", "/ksql"), autocommit=True) as ksqldb:
        result = ksqldb.execute("SELECT amount, most FROM grown, grown_total")
        assert [(column.precision, column.scale) for column in result.description] == [(9, 2), (None, None)]


def test_domains_have_their_base_types_in_a_definition_and_in_a_copy(platform):
    base_types = {
        "price": "numeric(9,3)", "nested": "numeric(9,3)", "price[]": "numeric(9,3)[]", "nested[]": "numeric(9,3)[]",
        "prices": "numeric(6,1)[]", "bigint_sum": "numeric(30,0)", "amount": "numeric", "code": "varchar(6)",
        "seen": "timestamp(3)", "exact": "timestamp",
    }  # fmt: skip
    domains = """
        CREATE DOMAIN price AS numeric(9,3); CREATE DOMAIN nested AS price; CREATE DOMAIN prices AS numeric(6,1)[];
        CREATE DOMAIN bigint_sum AS numeric(30,0); CREATE DOMAIN amount AS numeric; CREATE DOMAIN code AS varchar(6);
        CREATE DOMAIN seen AS timestamp(3); CREATE DOMAIN exact AS timestamp;"""
    tables = ""
    for name, types in (("with_domains", base_types.keys()), ("without", base_types.values())):
        columns = ", ".join(f"c{number} {kind}" for number, kind in enumerate(types))
        tables += f"CREATE TABLE {name} (id int PRIMARY KEY, {columns});"
    source = followed(platform, "domains", domains + tables)

    def layout(table):
        return platform.sql.execute(f"DESCRIBE RECORDS OF domains.{table}").entity["layout"]["columns"]

    with psycopg.connect(source.standard, autocommit=True) as ours:
        ours.execute("CREATE TABLE domain_copy AS SELECT c0, c1 FROM domains.with_domains")
        copied = ours.execute("SELECT * FROM domain_copy").description
    assert [(column.precision, column.scale) for column in copied] == [(9, 3), (9, 3)]
    assert layout("with_domains") == layout("without")
    addresses = ["-b", platform.bootstrap, "--server", platform.urls["sql"], "--registry", platform.urls["registry"]]
    assert main(["sql", "definition", "domains.with_domains", "--for", "spark", *addresses]) == 0
