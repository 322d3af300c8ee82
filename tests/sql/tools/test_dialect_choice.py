"""Each client selects the dialect and the time zone, and ksqlDB's dialect reports where it differs."""

import json
import re
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path
from urllib.parse import urlsplit
from zoneinfo import ZoneInfo

import httpx
import psycopg
import pytest

import odradek.sql
from odradek.cli.main import main

QUERY = "SELECT at, at::date, interval '1 day 0.000001 seconds' AS \"Took\", 10.0 / 4 AS n, $$;'$$ AS s FROM public.samples WHERE id = 1"
ZONE = "America/New_York"
NAMES = ["at", "at_1", "Took", "n", "s"]
AS_JSON = ["2024-10-26T20:30:00.000001-04:00", "2024-10-26", "1 day 00:00:00.000001", 2.5, ";'"]


@pytest.mark.parametrize("is_embedded", [False, True])
def test_library(kafka, server, ours, tmp_path, is_embedded):
    target = {"bootstrap": kafka.bootstrap, "settings": {"state.dir": str(tmp_path)}} if is_embedded else {"server": server.url}
    instant = datetime(2024, 10, 26, 20, 30, 0, 1, ZoneInfo(ZONE))
    expected = dict(zip(NAMES, [instant, instant.date(), timedelta(1, 0, 1), Decimal("2.5"), ";'"], strict=True))
    with odradek.sql.connect(**target, dialect="standard", time_zone=ZONE) as sql:
        for query in (QUERY, "SELECT * FROM samples"):
            rows = list(sql.execute(query).dicts())
            assert rows == sql.execute(query).to_arrow().to_pylist() == sql.execute(query).to_polars().to_dicts()
            assert rows[0]["at"].hour == 20
        assert list(sql.execute(QUERY).dicts()) == [expected]


def test_shell(server, ours, capfd):
    assert main(["sql", "--server", server.url, "--dialect", "standard", "--time-zone", ZONE, "-o", "json", "-e", QUERY]) == 0
    assert json.loads(capfd.readouterr().out) == dict(zip(NAMES, AS_JSON, strict=True))


def test_http(server, ours):
    body = {"sql": QUERY, "properties": {"ksql.dialect": "standard", "ksql.timezone": ZONE}}
    header, row = httpx.post(f"{server.url}/query-stream", json=body, headers={"Accept": "application/json"}, timeout=60).json()

    assert (header["columnNames"], row) == (NAMES, AS_JSON)


@pytest.mark.parametrize(
    ("query", "warns"),
    [
        ("SELECT item FROM stock WHERE NOT (amount = 7)", True),
        ("SELECT amount > 5 FROM stock", True),
        ("SELECT id FROM samples WHERE big NOT IN (1, 2)", True),
        ("SELECT id FROM samples WHERE NOT ok", False),
        ("WITH s AS (SELECT * FROM stock) SELECT count(*) FROM s WHERE amount NOT BETWEEN 1 AND 5", True),
        ("SELECT item FROM stock WHERE amount IS NOT NULL AND NOT (amount = 7)", False),
        ("SELECT CASE WHEN amount > 5 THEN 1 END FROM stock WHERE amount <> 7 OR item = 2", False),
        ("SELECT count(amount > 5) FROM stock", False),
    ],
)
def test_select_warns_if_its_null_rule_changes_the_result(server, ours, query, warns):
    with odradek.sql.connect(server.url) as sql, odradek.sql.connect(server.url, dialect="standard") as standard:
        result = sql.execute(query)
        differs = sorted(map(str, result)) != sorted(map(str, standard.execute(query)))

        assert (differs, "materialized view" in str(result.warnings)) == (warns, warns)


def test_other_database_names_keep_their_results_and_get_notices(server, ours):
    notices = []
    with psycopg.connect(ours.replace("standard", "odradek"), autocommit=True) as connection:
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        assert connection.execute("SELECT amount FROM stock WHERE shop = 'b'").fetchall() == [(7,)]
        assert notices == []
        connection.execute("SET TIME ZONE 'Asia/Tokyo'")
        assert connection.execute("SELECT 2.7::int AS n").fetchall() == [(2,)]
        connection.execute("SET ksql.dialect = standard")
        assert connection.execute("SELECT 2.7::int, 'epoch'::timestamptz::text").fetchall() == [(3, "1970-01-01 09:00:00+09")]
    with odradek.sql.connect(server.url, time_zone=ZONE) as sql:
        (result := sql.execute("SELECT 1")).fetchall()

    assert [re.search("no effect|truncates", one)[0] for one in notices + result.warnings] == ["no effect", "truncates", "no effect"]


def test_example_in_the_manual(ours):
    page, names = (Path(__file__).parents[3] / "docs/postgresql.md").read_text(), {}
    exec(re.search(r"```python\n(.*?)```", page, re.DOTALL)[1].replace("5433", str(urlsplit(ours).port)), names)
    names["engine"].dispose()

    assert names["total"].rows() == [(1300,)]
