"""Runs generated statements on every route that can answer them, and on PostgreSQL. Rows, order, types and errors must be equal.

python -m tests.sql.serving.reads.route_comparison STATEMENTS [SEED]

Each statement runs with several values, as text and with parameters, so that its plan is reused. In ksqlDB's dialect, DuckDB's route is
the oracle, also for the warnings.
"""

import random
import re
import sys
import tempfile
from collections import Counter
from contextlib import ExitStack, contextmanager
from pathlib import Path

import psycopg
import pytest

from odradek.sql.serving.reads import planning
from odradek.sql.serving.reads.plans import PlanCache
from odradek.sql.serving.reads.rows.row_expressions import NeedsDuckDb
from odradek.testing import Kafka
from tests.sql.serving.reads import statements
from tests.sql.standard.comparison import postgres
from tests.support.sql_server import BROKER_SETTINGS, sql_server

RUNS_PER_STATEMENT = 5
# A declared uuid is stored as text, with a warning. A cast gives the type.
VIEW_COLUMNS = {"accounts": "token::uuid AS token, customer, name"}
DIVISION_BY_ZERO, OUT_OF_RANGE = ("error", "22012"), ("error", "22003")


def outcome(connection, text, parameters, *, is_ordered):
    try:
        cursor = connection.execute(text, parameters, prepare=parameters is not None)
    except psycopg.Error as error:
        return "error", error.sqlstate
    # The server has no type uuid.
    columns = [(column.name, 25 if column.type_code == 2950 else column.type_code) for column in cursor.description]
    rows = [tuple(map(str, row)) for row in cursor]
    return columns, rows if is_ordered else sorted(rows)


class Client:
    """Its `route` is the first that the planner may choose, or "waiting" for the reads that never have their rows at hand."""

    def __init__(self, connection, queries, route):
        self.connection, self.queries, self.route = connection, queries, route
        self.plans, self.warnings = PlanCache(), []
        connection.add_notice_handler(lambda notice: notice.severity == "WARNING" and self.warnings.append(notice.message_primary))

    @contextmanager
    def forced(self):
        def needs_duckdb(*_, **__):
            raise NeedsDuckDb

        with pytest.MonkeyPatch.context() as patch:
            if self.route != "best":
                patch.setattr(self.queries, "plans", self.plans)
                patch.setattr(self.queries.clearances, "find", lambda *_: None)
                patch.setattr(self.queries, "reusable_plan", lambda *_: None)
            if self.route in ("column scan", "DuckDB"):
                patch.setattr(planning, "RowPlan", needs_duckdb)
            if self.route == "DuckDB":
                patch.setattr(planning, "_has_stores", lambda *_: False)
            yield

    def run(self, text, parameters, *, is_ordered):
        self.warnings.clear()
        with self.forced():
            return outcome(self.connection, text, parameters, is_ordered=is_ordered)


def is_other_failure(text, found, expected):
    """If two expressions fail, the order of the rows decides which fails first."""
    has_both = "100 / cents" in text and "* 2147483647" in text
    return has_both and found in (DIVISION_BY_ZERO, OUT_OF_RANGE) and expected in (DIVISION_BY_ZERO, OUT_OF_RANGE)


def comparable(text, result, warnings):
    """The order of the rows also decides the example in a warning, and the last digits of a standard deviation."""
    if "stddev" in text:
        result = re.sub(r"\d+\.\d+", lambda number: f"{float(number[0]):.12g}", str(result))
    return result, sorted(warning[:40] for warning in warnings)


def compare_with_oracle(rng, count, oracle, best, others=()):
    """Return the differences. The `others` run the last values of each statement."""
    differences = []
    for _ in range(count):
        statement, has_parameters = statements.statement(rng), rng.random() < 0.4
        for number in range(RUNS_PER_STATEMENT):
            text, parameters = statement.template.format(*statements.literals_of(rng, statement.kinds)), None
            if has_parameters:
                text = statement.template.replace("%", "%%").format(*["%s"] * len(statement.kinds))
                parameters = statements.values_of(rng, statement.kinds)
            expected = oracle(text, parameters, is_ordered=statement.is_ordered)
            for client in [best, *others] if number == RUNS_PER_STATEMENT - 1 else [best]:
                if client.route == "column scan" and statement.is_ordered:
                    continue
                found = client.run(text, parameters, is_ordered=statement.is_ordered)
                if found != expected and not is_other_failure(text, found, expected):
                    differences.append(f"{client.route}: {text} {parameters}\n  found    {found}\n  expected {expected}")
    return differences


def compare_ksqldb(rng, count, best, duckdb):
    """ksqlDB's pull queries have their own rules, and never use DuckDB. OFFSET makes a query an ad hoc one."""
    differences = []
    for _ in range(count):
        statement = statements.statement(rng)
        template = statement.template if statement.is_ordered else f"{statement.template} OFFSET 0"
        for _ in range(2):
            text = template.format(*statements.literals_of(rng, statement.kinds))
            found, expected = ((client.run(text, None, is_ordered=statement.is_ordered), client.warnings) for client in (best, duckdb))
            if comparable(text, *found) != comparable(text, *expected):
                differences.append(f"ksqlDB: {text}\n  found    {found}\n  expected {expected}")
    return differences


def fill(connection, rows):
    for name, columns in statements.TABLES.items():
        connection.execute(f"CREATE TABLE {name} ({columns}); INSERT INTO {name} VALUES {rows[name]}")


def compare_views(oracle, seed, count):
    """Return the differences, and how many runs of the best route each route has answered."""
    rng = random.Random(seed)
    rows = statements.inserts(rng)
    with tempfile.TemporaryDirectory() as directory, Kafka(BROKER_SETTINGS) as kafka, ExitStack() as stack:
        server = stack.enter_context(sql_server(kafka.bootstrap, Path(directory), postgres_port=0))
        queries = server.engine.client_queries

        def client(database, route):
            address = {"host": "127.0.0.1", "port": server.postgres_port, "user": "ada", "dbname": database}
            return Client(stack.enter_context(psycopg.connect(**address, autocommit=True)), queries, route)

        best, *others = (client("standard", route) for route in ("best", "waiting", "column scan", "DuckDB"))
        for name, columns in statements.TABLES.items():
            best.connection.execute(f"CREATE TABLE {name}_rows ({columns}); INSERT INTO {name}_rows VALUES {rows[name]}")
            query = f"SELECT {VIEW_COLUMNS.get(name, '*')} FROM {name}_rows"
            best.connection.execute(f"CREATE MATERIALIZED VIEW {name} WITH (PARTITIONS = {rng.choice((1, 3))}) AS {query}")
        best.connection.execute(";".join(f"CREATE INDEX ON {index}" for index in statements.INDEXES))
        fill(oracle, rows)
        stack.callback(oracle.execute, f"DROP TABLE {', '.join(statements.TABLES)}")
        counts = Counter()
        run_best = best.run

        def counted(*arguments, **options):
            before, at_hand_before = Counter(queries.route_counts), queries.at_hand_count
            found = run_best(*arguments, **options)
            counts.update(map(str, (queries.route_counts - before).elements()))
            counts["at hand"] += queries.at_hand_count - at_hand_before
            counts["errors"] += found[0] == "error"
            return found

        best.run = counted
        differences = compare_with_oracle(rng, count, lambda *given, **options: outcome(oracle, *given, **options), best, others)
        return differences + compare_ksqldb(rng, count // 4, client("odradek", "best"), client("odradek", "DuckDB")), counts


if __name__ == "__main__":
    seed = int(sys.argv[2]) if len(sys.argv) > 2 else random.getrandbits(31)
    with postgres() as connection:
        differences, counts = compare_views(connection, seed, int(sys.argv[1]))
    print(*sorted(differences, key=len)[:40], f"seed {seed}: {len(differences)} differences; {dict(counts)}", sep="\n")
    sys.exit(bool(differences))
