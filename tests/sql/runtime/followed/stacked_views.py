"""The materialized views of one history of `comparison.py`, and the queries that read them with their tables."""

import re

from tests.sql.engines.views.transactions import workload

# Each follows those that it reads. `wide` is planned again when the key of its groups is widened.
FIXED_VIEWS = {
    "totals": "SELECT k, SUM(x) AS x, COUNT(*) AS n FROM accounts GROUP BY k",
    "joined": "SELECT o.id, o.x, a.x AS balance FROM orders o LEFT JOIN accounts a ON a.id = o.k",
    "grand": "SELECT SUM(t.x) AS x, MAX(c.n) AS n FROM totals t CROSS JOIN clock c",
    "shares": "SELECT a.id, t.x - a.x AS rest FROM accounts a JOIN totals t ON t.k = a.k",
    "wide": "SELECT k, SUM(x) AS x FROM notes GROUP BY k",
    "widest": "SELECT MAX(w.x) AS x, MAX(g.n) AS n FROM wide w CROSS JOIN grand g",
}
# A lookup, a join of lookups, an index, a column scan and DuckDB, with and without tables. The first four run without any wait.
READS = (
    "SELECT x, n FROM totals WHERE k = 2",
    "SELECT s.rest, t.x, c.n FROM shares s LEFT JOIN totals t ON t.k = 1 JOIN clock c ON c.id = 1 WHERE s.id = 6",
    "SELECT j.x, j.balance, o.x, c.n FROM joined j JOIN orders o ON o.id = j.id JOIN clock c ON c.id = 1 WHERE j.id IN (1, 2, 7)",
    "SELECT j.id, j.balance, c.n FROM joined j JOIN clock c ON c.id = 1 WHERE j.balance BETWEEN 10 AND 900",
    "SELECT x, n FROM grand",
    "SELECT x, n FROM widest",
    "SELECT (SELECT SUM(x) FROM totals), (SELECT x FROM grand), (SELECT SUM(x) FROM accounts), (SELECT n FROM clock)",
    "SELECT (SELECT SUM(x) FROM first), (SELECT COUNT(*) FROM second), (SELECT SUM(x) FROM third), (SELECT n FROM clock)",
    "SELECT id, k, x FROM second",
    "SELECT id, k, x FROM third",
)


class StackedViews:
    """The database has no views, because they would block its migrations. It runs each query with their definitions in a WITH clause."""

    def __init__(self, rng, source):
        generated = {
            "first": workload.relation_query(rng, ("accounts", "orders")),
            "second": workload.relation_query(rng, ("first", "first", "orders")),
            "third": workload.relation_query(rng, ("second", "first", "accounts"), may_join=False),
        }
        self._source = source
        self._names = re.compile(rf"\b({'|'.join(FIXED_VIEWS | generated)})\b")
        self.definitions = {self.named(name): self.named(query) for name, query in (FIXED_VIEWS | generated).items()}
        self.reads = list(map(self.named, READS))

    def named(self, text):
        return self._names.sub(rf"{self._source}_\1", text)

    def for_database(self, query):
        if not any(name in query for name in self.definitions):
            return query
        return f"WITH {', '.join(f'{name} AS ({definition})' for name, definition in self.definitions.items())} {query}"

    def create(self, client):
        for name, definition in self.definitions.items():
            client.execute(f"CREATE MATERIALIZED VIEW {name} AS {definition}")
        client.execute(f"CREATE INDEX {self._source}_balances ON {self.named('joined')} (balance)")

    def replace(self, client):
        """The new query has the same result."""
        name = self.named("totals")
        client.execute(f"CREATE OR REPLACE MATERIALIZED VIEW {name} AS {self.definitions[name].replace('GROUP', 'WHERE id >= 0 GROUP')}")
