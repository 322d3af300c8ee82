"""Records outside the sample must not change an answer silently."""

from datetime import date, datetime
from decimal import Decimal

import pytest

import odradek.sql
from odradek.sql.adhoc import running
from odradek.sql.errors import SqlError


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
    assert "NULL instead: 1. First: N is a BIGINT column" in cluster.warnings[0]
    with pytest.raises(SqlError, match="cannot be read: N is a BIGINT column"):
        cluster.query("SELECT SUM(n) FROM payments", is_strict=True)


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

    with odradek.sql.connect(bootstrap=cluster.kafka.bootstrap) as sql:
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
