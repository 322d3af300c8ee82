"""The 22 queries of TPC-H as views, under inserts, updates and deletes.

The texts come from DuckDB's extension, which is installed on first use. At a small scale, dbgen's rows leave several results empty, so
these rows are drawn from the values that the queries select, and from a few others.
"""

import random
from datetime import date, timedelta
from decimal import Decimal

from tests.sql.engines.views.comparison.cases import Case, Source, View
from tests.sql.engines.views.comparison.histories import interleaved, placed
from tests.sql.engines.views.comparison.oracle import expected_rows
from tests.support.duckdb_tpch import tpch_queries

TYPES = {int: "BIGINT", str: "STRING", Decimal: "DECIMAL(15, 2)", date: "DATE"}
REGIONS = ("AMERICA", "ASIA", "EUROPE", "MIDDLE EAST")
NATIONS = (("BRAZIL", 0), ("CANADA", 0), ("INDIA", 1), ("FRANCE", 2), ("GERMANY", 2), ("SAUDI ARABIA", 3))
SUPPLIERS, PARTS, CUSTOMERS, ORDERS = 18, 40, 60, 250


def tpch_case(seed):
    """Rows are drawn again until DuckDB has a result for every query."""
    rng = random.Random(seed)
    views = [View(name, text, f"PARTITIONS={rng.randint(1, 3)}") for name, text in tpch_queries().items()]
    while True:
        sources, histories = {}, []
        for (name, key_count, rows), (_, _, earlier) in zip(_tables(rng), _tables(rng), strict=True):
            columns = {column: TYPES[type(value)] for column, value in rows[0].items()}
            source = sources[name] = Source(name, "TABLE", columns, key_count, rng.randint(1, 3))
            old, new = ([(row[:key_count], row[key_count:]) for row in (tuple(one.values()) for one in each)] for each in (earlier, rows))
            old, deleted = rng.sample(old, len(old) // 3), rng.sample(new, len(new) // 10)
            histories.append(
                list(placed(rng, source, [*old, *((key, None) for key, _ in old[::2]), *new, *((key, None) for key, _ in deleted)]))
            )
        case = Case(seed, sources, interleaved(rng, histories), views)
        if all(any(row[-1] for row in rows) for rows in expected_rows(case).values()):
            return case


def _tables(rng):
    """Yield each table's name, its number of key columns, and its rows."""

    def pick(*values):
        return rng.choice(values)

    def money(most):
        return Decimal(rng.randint(0, int(100 * most))).scaleb(-2)

    def table(name, prefix, key_count, rows):
        return name, key_count, [{f"{prefix}_{column}": value for column, value in row.items()} for row in rows]

    def company(key):
        contact = {"name": f"Company {key}", "address": f"Street {key}", "phone": f"{pick(13, 31, 23, 11)}-{key}"}
        comment = pick(*["none"] * 5, "Customer has Complaints")
        return contact | {"nationkey": key % len(NATIONS), "acctbal": money(9_000) - 999, "comment": comment}

    def part(key):
        brand, container = pick(("12", "SM BOX"), ("23", "MED BOX"), ("34", "LG BOX"), ("45", "MED BOX"))
        kind = pick("ECONOMY ANODIZED STEEL", "PROMO PLATED BRASS", "MEDIUM POLISHED BRASS")
        names = {"name": pick("forest green", "lime green", "forest red", "navy"), "mfgr": f"Maker {key % 3}", "brand": f"Brand#{brand}"}
        return {"partkey": key, **names, "type": kind, "size": pick(3, 9, 15), "container": container}

    def supply(part_key, number):
        return {"partkey": part_key, "suppkey": (part_key + 5 * number) % SUPPLIERS}

    def order(key):
        day = date(1993, 6, 1) + timedelta(rng.randrange(1_100))
        keys = {"orderkey": key, "custkey": rng.randrange(CUSTOMERS * 2 // 3), "orderstatus": pick("F", "O"), "totalprice": money(99_999)}
        priorities = {"orderpriority": pick("1-URGENT", "2-HIGH", "5-LOW"), "shippriority": 1}
        return keys | priorities | {"orderdate": day, "comment": pick("none", "none", "special new requests")}

    def line(order, number):
        keys = {"orderkey": order["orderkey"], "linenumber": number} | supply(rng.randrange(PARTS), rng.randrange(4))
        amounts = {"quantity": Decimal(pick(1, 10, 20, 30, 99)), "extendedprice": money(9_999), "discount": money(0.1), "tax": money(0.08)}
        days = {name: order["orderdate"] + timedelta(rng.randrange(120)) for name in ("shipdate", "commitdate", "receiptdate")}
        shipping = {"shipinstruct": pick("DELIVER IN PERSON", "NONE"), "shipmode": pick("AIR", "MAIL", "SHIP")}
        return keys | amounts | days | shipping | {"returnflag": pick("R", "A", "N"), "linestatus": pick("F", "O")}

    orders, supplies = list(map(order, range(ORDERS))), [supply(key, number) for key in range(PARTS) for number in range(4)]
    yield table("region", "r", 1, ({"regionkey": key, "name": name} for key, name in enumerate(REGIONS)))
    yield table("nation", "n", 1, ({"nationkey": key, "name": name, "regionkey": region} for key, (name, region) in enumerate(NATIONS)))
    yield table("supplier", "s", 1, ({"suppkey": key} | company(key) for key in range(SUPPLIERS)))
    yield table("customer", "c", 1, ({"custkey": key, "mktsegment": pick("BUILDING", "OTHER")} | company(key) for key in range(CUSTOMERS)))
    yield table("part", "p", 1, map(part, range(PARTS)))
    yield table("partsupp", "ps", 2, (one | {"availqty": rng.randrange(60), "supplycost": money(99)} for one in supplies))
    yield table("orders", "o", 1, orders)
    yield table("lineitem", "l", 2, (line(one, number) for one in orders for number in range(rng.randint(1, 7))))
