"""Records outside the sample must not change an answer silently."""

import random
from datetime import date, datetime
from decimal import Decimal

import pytest

import odradek.sql
from odradek.sql.engines.adhoc import raw_records, topics
from odradek.sql.engines.adhoc.json_columns import INFERENCE
from odradek.sql.engines.adhoc.json_tally import Tally
from odradek.sql.errors import SqlError
from odradek.sql.serving.reads import running


@pytest.fixture(scope="module", autouse=True)
def payments(cluster):
    values = [{"fee": 2, "discount": None, "n": 1, "card": {"kind": "a"}, "price": "1.5"} for _ in range(2200)]
    values[1100] |= {"fee": 2.5, "discount": 9, "coupon": "A", "n": "unknown", "card": {"kind": "a", "pin": 7}}
    values[1101] |= {"discount": 10}
    cluster.fill("payments", values)


@pytest.mark.parametrize(
    ("expression", "value"),
    [("SUM(fee)", 4400.5), ("MAX(discount)", 10), ("SUM(discount)", 19), ("COUNT(coupon)", 1), ("MAX(card->pin)", 7)],
)
def test_columns_follow_the_records_outside_the_sample(cluster, expression, value):
    assert (cluster.query(f"SELECT {expression} FROM payments"), cluster.warnings) == ([(value,)], [])


def test_odd_field_affects_only_itself_unless_the_query_is_strict(cluster):
    assert cluster.query("SELECT n, coupon FROM payments WHERE fee > 2") == [(None, "A")]
    assert "NULL instead: 1. First: partition 0, offset " in cluster.warnings[0]
    assert ": N is a BIGINT column" in cluster.warnings[0]
    with pytest.raises(SqlError, match=r"cannot be read: partition 0, offset \d+: N is a BIGINT column"):
        cluster.query("SELECT SUM(n) FROM payments", is_strict=True)


@pytest.mark.parametrize(
    ("topic", "ends", "middle", "expected"),
    [
        ("numbers_at_the_ends", [1], ["a"] * 200 + [2] * 800, ("a", 2200, 0)),
        ("text_at_the_ends", ["a"], [9, 10] * 1000, (10, 2000, 1)),
        ("mixed_at_the_ends", ["a", 1], [9, 10] * 1000, (10, 2100, 1)),
    ],
)
def test_majority_type_is_that_of_the_whole_topic(cluster, monkeypatch, topic, ends, middle, expected):
    monkeypatch.setattr(topics, "SAMPLE_RECORDS", 200)
    monkeypatch.setattr(raw_records, "_RAW_ROWS_MAX", 10)
    edge = ends * (100 // len(ends))
    cluster.fill(topic, [{"v": one, "o": {"v": one}} for one in (edge + middle * (2000 // len(middle)) + edge)])

    for name in ("v", "o->v"):
        assert (*cluster.query(f"SELECT MAX({name}), COUNT({name}) FROM {topic}")[0], len(cluster.warnings)) == expected


def test_tally_agrees_with_the_shared_inference():
    rng = random.Random(1)

    def value(depth):
        if depth and rng.random() < 0.93:
            return [value(depth - 1)] if depth % 3 == 2 else {f"k{rng.randrange(key_count)}": value(depth - 1)}
        return usual if rng.random() < 0.9 else rng.choice(scalars)

    def described(type_):
        return type_.kind, {one.name: described(one.type) for one in type_.fields}, list(map(described, type_.parts))

    scalars = [None, True, 1, 2.0, 2**63, -(10**40), "a", [], {}]
    for _ in range(60):
        usual, key_count, depth, tally = rng.choice(scalars), rng.choice([2, 400]), rng.randrange(10), Tally()
        values = [value(depth) for _ in range(rng.choice([10, 400]))]
        for start in range(0, len(values), 70):
            tally.add(values[start : start + 70])
        assert described(tally.inferred()) == described(INFERENCE.type_of(values, 1))


@pytest.mark.parametrize(
    ("topic", "odd", "expected"),
    [
        ("two_objects", [b'{"a":1}\n{"a":2}'], [(None, None)]),
        ("odd_fields", [b'{"a":1e999,"b":2}', b'{"a":3,"b":"\xff"}', b'{"a":4,"c":1e999}'], [(None, 2), (3, None), (4, None)]),
    ],
)
def test_malformed_json_affects_only_its_own_record_or_field(cluster, topic, odd, expected):
    cluster.fill(topic, [*odd, *[{"a": 0, "b": 0, "c": ""}] * 5])

    assert cluster.query(f"SELECT a, b FROM {topic}") == [*expected, *[(0, 0)] * 5]
    assert len(cluster.warnings) == 1


def test_type_that_can_no_longer_widen_is_an_error(cluster, monkeypatch):
    monkeypatch.setattr(running, "RESTARTS_MAX", 0)

    with pytest.raises(SqlError, match="FEE of payments was inferred as BIGINT, but later records need DOUBLE"):
        cluster.query("SELECT fee FROM payments")


def test_sum_of_text_shows_the_cast(cluster):
    with pytest.raises(SqlError, match=r"write CAST\(PRICE AS DOUBLE\)"):
        cluster.query("SELECT SUM(price) FROM payments")


def test_iso_times_compare_as_times(cluster):
    times = ["2026-01-06T08:00:00Z", "2026-01-06T09:30:00+02:00", "2026-01-06 08:00:00.000001", "2026-01-05T23:00:00Z"]
    cluster.fill("times", [{"t": one} for one in times])
    tests = "t = '2026-01-06 08:00', t BETWEEN '2026-01-06 08:00' AND '2026-01-06 17:00', t::DATE = '2026-01-06', t >= DATE '2026-01-06'"

    assert cluster.query(f"SELECT {tests} FROM times") == [(1, 1, 1, 1), (0, 0, 1, 1), (0, 1, 1, 1), (0, 0, 0, 0)]


def test_result_becomes_arrow_without_rows(cluster, monkeypatch):
    monkeypatch.delattr(running, "rows_of")
    items = "SUM(fee) s, ARRAY[STRUCT(d := FROM_DAYS(1)), NULL] a, MAP('k' := 1.5) m, FROM_UNIXTIME(0) t, 2.5 d"

    with odradek.sql.connect(bootstrap=cluster.kafka.bootstrap, dialect="ksqldb") as sql:
        assert sql.execute(f"SELECT {items} FROM payments").to_arrow().to_pylist() == [
            {
                "S": 4400.5,
                "A": [{"D": date(1970, 1, 2)}, None],
                "M": [("k", Decimal("1.5"))],
                "T": datetime(1970, 1, 1),
                "D": Decimal("2.5"),
            }
        ]
        assert sql.execute("SELECT discount FROM payments").to_pandas()["DISCOUNT"].sum() == 19


def test_odd_nested_field_affects_only_itself(cluster):
    usual, odd = (
        {"a": {"city": city, "lines": [{"zip": code, "n": 1}, {"zip": 2, "n": 2}]}} for city, code in [("York", 1), ("Leeds", "LS1")]
    )
    cluster.fill("nested_odd", [usual] * 19 + [odd])

    assert cluster.query("SELECT a->lines FROM nested_odd WHERE a.city = 'Leeds'") == [([{"ZIP": None, "N": 1}, {"ZIP": 2, "N": 2}],)]
    assert "A->LINES[]->ZIP is a BIGINT, but a record has 'LS1'" in cluster.warnings[0]


@pytest.mark.parametrize(("size", "kind"), [(4, "INT"), (8, "BIGINT")])
def test_java_integer_keys_are_numbers_unless_the_query_decodes_them(cluster, size, kind):
    cluster.fill(f"keys{size}", [{"n": 1}] * 3, keys=[one.to_bytes(size, signed=True) for one in (4711, -200, 9)])

    assert cluster.query(f"SELECT ROWKEY FROM keys{size} WHERE ROWKEY <> 9") == [(4711,), (-200,)]
    assert cluster.query(f"SELECT MAX({kind}_FROM_BYTES(ROWKEY)) FROM keys{size}") == [(4711,)]
