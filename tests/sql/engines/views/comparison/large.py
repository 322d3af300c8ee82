"""A hot key with so many rows that one change takes several transactions."""

import random

from tests.sql.engines.views.comparison.cases import Case, Source, View
from tests.sql.engines.views.comparison.histories import interleaved, placed

ROW_COUNT = 100_000
QUERIES = (
    "SELECT owner, COUNT(DISTINCT n) AS c0, SUM(n) AS c1, MAX(n) AS c2 FROM facts GROUP BY owner",
    "SELECT o.n, COUNT(*) AS c0, SUM(f.n) AS c1 FROM facts f LEFT JOIN owners o ON f.owner = o.id GROUP BY 1",
    "SELECT id, n FROM facts QUALIFY RANK() OVER (PARTITION BY owner ORDER BY n DESC) <= 5",
    "SELECT owner, MEDIAN(n) AS c0, QUANTILE_DISC(n, 0.99) AS c1 FROM facts GROUP BY owner",
    "SELECT id, SUM(n) OVER (ORDER BY id) AS c0, LAG(n) OVER (ORDER BY id) AS c1 FROM facts",
    "SELECT id, SUM(n) OVER (PARTITION BY owner) AS c0 FROM facts",
    "SELECT id % 50 AS c0, ARRAY_AGG(n ORDER BY id) AS c1 FROM facts GROUP BY 1",
    "SELECT COUNT(*) AS c0, MIN(n) AS c1 FROM facts WHERE n % 10 >= {EXTRACT(EPOCH FROM NOW())~epoch(NOW())} - 1635643791",
)


def large_case(seed):
    rng = random.Random(seed)
    facts = Source("facts", "TABLE", {"id": "BIGINT", "owner": "BIGINT", "n": "INT"}, 1, 3)
    owners = Source("owners", "TABLE", {"id": "BIGINT", "n": "INT"}, 1, 2)
    rows = [((one,), (0 if one % 100 else one, rng.randrange(2**31))) for one in range(ROW_COUNT)]
    rows += [(key, None) for key, _ in sorted(rows, key=lambda row: -row[1][1])[:1_000]]
    *early, last = placed(rng, owners, [((0,), (1,)), ((100,), (2,)), ((0,), None), ((0,), (3,))])
    views = [View(f"v{number}", text, "PARTITIONS=2") for number, text in enumerate(QUERIES, 1)]
    return Case(seed, {"facts": facts, "owners": owners}, [*interleaved(rng, [list(placed(rng, facts, rows)), early]), last], views)
