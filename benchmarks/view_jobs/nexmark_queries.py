"""Nexmark's windowed and join queries. Both engines run the same text, except for the as-of join, for which their syntax differs.

Nexmark joins a bid with its auction until that expires, which gives Flink no bound for its state. Here, q4, q9 and q20 also require
the bid within ten seconds. Flink emits a window when it closes, so those views have EMIT ON WINDOW CLOSE.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from benchmarks.view_jobs.auctions import AUCTION, BID, PERSON
from benchmarks.view_jobs.job import Input, Job


class Query(NamedTuple):
    """A query `is_bounded` if its result needs no state for old records. One that `counts_rows` has updates, and no key in a view."""

    job: Job
    oracle_query: str
    is_bounded: bool = True
    counts_rows: bool = False


def _query(title: str, inputs: Sequence[Input], text: str, columns: str, key: str, closed_rows: str | None = None) -> Query:
    """`closed_rows` is DuckDB's query for a result that has only final rows."""
    line = " ".join(text.split())
    view_query = line if closed_rows is None else f"{line} EMIT ON WINDOW CLOSE"
    return Query(Job(title, view_query, columns, key, inputs, dialect="standard", flink_query=line), closed_rows or line)


_TEN_SECONDS: Final = "INTERVAL '10' SECOND"
_BUCKET: Final = f"time_bucket({_TEN_SECONDS}, ts)"
_BIDS_IN_TIME: Final = f"auction a JOIN bid b ON a.id = b.auction AND b.ts BETWEEN a.ts AND a.ts + {_TEN_SECONDS}"
_HOP_COUNTS: Final = f"""SELECT auction, window_start, window_end, COUNT(*) AS num
    FROM TABLE(HOP(TABLE bid, DESCRIPTOR(ts), INTERVAL '2' SECOND, {_TEN_SECONDS})) GROUP BY auction, window_start, window_end"""


def _tumbling(stream: str) -> str:
    return f"TABLE(TUMBLE(TABLE {stream}, DESCRIPTOR(ts), {_TEN_SECONDS}))"


_Q3: Final = _query(
    "q3, local sellers",
    [AUCTION, PERSON],
    """SELECT p.name, p.city, p.state, a.id FROM auction a JOIN person p ON a.seller = p.id
    WHERE a.category = 10 AND p.state IN ('OR', 'ID', 'CA')""",
    "name STRING, city STRING, state STRING, id BIGINT",
    "id",
)
_Q4: Final = _query(
    "q4, mean winning bid",
    [AUCTION, BID],
    f"""SELECT category, AVG(CAST(winning AS DOUBLE PRECISION)) AS mean FROM
    (SELECT a.category, MAX(b.price) AS winning FROM {_BIDS_IN_TIME} WHERE b.ts <= a.expires GROUP BY a.id, a.ts, a.category) w
    GROUP BY category""",
    "category BIGINT, mean DOUBLE",
    "category",
)
_Q5: Final = _query(
    "q5, hot items",
    [BID],
    f"""SELECT c.window_start, c.auction, c.num FROM ({_HOP_COUNTS}) c
    JOIN (SELECT window_start, window_end, MAX(num) AS most FROM ({_HOP_COUNTS}) h GROUP BY window_start, window_end) m
    ON c.window_start = m.window_start AND c.window_end = m.window_end AND c.num >= m.most""",
    "window_start TIMESTAMP(3), auction BIGINT, num BIGINT",
    "window_start, auction",
    f"""SELECT time_bucket(INTERVAL '2' SECOND, ts) - to_seconds(2 * hop) AS w, auction, COUNT(*) AS num FROM bid, range(5) AS hops(hop)
    WHERE w + {_TEN_SECONDS} <= watermark() GROUP BY w, auction QUALIFY num = MAX(num) OVER (PARTITION BY w)""",
)
_Q7: Final = _query(
    "q7, highest bid",
    [BID],
    f"""SELECT b.id, b.auction, b.price, b.bidder, b.ts, b.extra FROM bid b
    JOIN (SELECT MAX(price) AS highest, window_time FROM {_tumbling("bid")} GROUP BY window_start, window_end, window_time) m
    ON b.price = m.highest AND b.ts BETWEEN m.window_time - {_TEN_SECONDS} AND m.window_time""",
    "id BIGINT, auction BIGINT, price BIGINT, bidder BIGINT, ts TIMESTAMP(3), extra STRING",
    "id",
    f"""SELECT id, auction, price, bidder, ts, extra FROM bid WHERE {_BUCKET} + {_TEN_SECONDS} <= watermark()
    QUALIFY price = MAX(price) OVER (PARTITION BY {_BUCKET})""",
)
_Q8: Final = _query(
    "q8, new sellers",
    [PERSON, AUCTION],
    f"""SELECT p.id, p.name, p.window_start
    FROM (SELECT id, name, window_start, window_end FROM {_tumbling("person")} GROUP BY id, name, window_start, window_end) p
    JOIN (SELECT seller, window_start, window_end FROM {_tumbling("auction")} GROUP BY seller, window_start, window_end) a
    ON p.id = a.seller AND p.window_start = a.window_start AND p.window_end = a.window_end""",
    "id BIGINT, name STRING, window_start TIMESTAMP(3)",
    "id",
    f"""SELECT id, name, {_BUCKET} AS w FROM person WHERE w + {_TEN_SECONDS} <= watermark()
    AND (id, w) IN (SELECT (seller, {_BUCKET}) FROM auction)""",
)
_Q9: Final = _query(
    "q9, winning bids",
    [AUCTION, BID],
    f"""SELECT id, item, seller, bidder, price, bid_ts FROM
    (SELECT a.id, a.item, a.seller, b.bidder, b.price, b.ts AS bid_ts,
    ROW_NUMBER() OVER (PARTITION BY a.id, a.ts ORDER BY b.price DESC, b.id) AS n FROM {_BIDS_IN_TIME} WHERE b.ts <= a.expires) r
    WHERE n <= 1""",
    "id BIGINT, item STRING, seller BIGINT, bidder BIGINT, price BIGINT, bid_ts TIMESTAMP(3)",
    "id",
)
_Q11: Final = _query(
    "q11, sessions",
    [BID],
    f"""SELECT bidder, COUNT(*) AS num, window_start, window_end
    FROM TABLE(SESSION(TABLE bid PARTITION BY bidder, DESCRIPTOR(ts), {_TEN_SECONDS})) GROUP BY bidder, window_start, window_end""",
    "bidder BIGINT, num BIGINT, window_start TIMESTAMP(3), window_end TIMESTAMP(3)",
    "bidder, window_start",
    f"""SELECT bidder, COUNT(*), MIN(ts), MAX(ts) + {_TEN_SECONDS} AS window_end FROM
    (SELECT *, COUNT(*) FILTER (opens) OVER (PARTITION BY bidder ORDER BY ts) AS visit FROM
    (SELECT bidder, ts, ts - LAG(ts) OVER (PARTITION BY bidder ORDER BY ts) > {_TEN_SECONDS} AS opens FROM bid))
    GROUP BY bidder, visit HAVING window_end <= watermark()""",
)
_BID_WITH_ITEM: Final = "id BIGINT, price BIGINT, item STRING, seller BIGINT"
_Q20: Final = _query(
    "q20, interval join",
    [AUCTION, BID],
    f"SELECT b.id, b.price, a.item, a.seller FROM {_BIDS_IN_TIME} WHERE a.category = 10",
    _BID_WITH_ITEM,
    "id",
)
_AS_OF_TEXT: Final = "SELECT b.id, b.price, a.item, a.seller FROM bid b ASOF JOIN auction a ON b.auction = a.id AND b.ts >= a.ts"
_AS_OF: Final = _query(
    "As-of join",
    [AUCTION, BID],
    f"{_AS_OF_TEXT} WHERE a.category = 10",
    _BID_WITH_ITEM,
    "id",
    f"{_AS_OF_TEXT} WHERE a.category = 10 AND b.ts < watermark()",
)
_AS_OF_IN_FLINK: Final = (
    "CREATE TEMPORARY VIEW versions AS SELECT id, item, seller, category, ts FROM "
    "(SELECT *, ROW_NUMBER() OVER (PARTITION BY id ORDER BY ts DESC) AS n FROM auction) WHERE n = 1;"
    "SELECT b.id, b.price, a.item, a.seller FROM bid b JOIN versions FOR SYSTEM_TIME AS OF b.ts AS a ON b.auction = a.id "
    "WHERE a.category = 10"
)

# A new auction can have any earlier seller, and an as-of join keeps the last version of each auction.
QUERIES: Final = {
    "q3": _Q3._replace(is_bounded=False, counts_rows=True),
    "q4": _Q4,
    "q5": _Q5,
    "q7": _Q7,
    "q8": _Q8,
    "q9": _Q9._replace(counts_rows=True),
    "q11": _Q11,
    "q20": _Q20._replace(counts_rows=True),
    "as-of": _AS_OF._replace(job=_AS_OF.job._replace(flink_query=_AS_OF_IN_FLINK), is_bounded=False),
}
