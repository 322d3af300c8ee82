"""Drivers outside UTC exchange the same values with Odradek as with PostgreSQL."""

import asyncio
import os
import random
import subprocess
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from urllib.parse import urlsplit

import asyncpg
import psycopg
import pytest
from psycopg.types.json import Jsonb

from tests.sampling import random_seed

HERE = Path(__file__).parent
PGJDBC = Path("/usr/share/java/postgresql.jar")
NODE_MODULES = Path.home() / ".cache/odradek/conformance/node-postgres/node_modules"


def output_of(*words, **environment):
    done = subprocess.run(words, env=os.environ | environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


def generated_terms(draw):
    """Yield expressions with one parameter, and its value."""
    start = draw.choice([datetime(2024, 3, 10), datetime(2024, 10, 6), datetime(2024, 10, 27), datetime(draw.randrange(1800, 2030), 1, 1)])
    local = start + timedelta(microseconds=draw.randrange(4 * 3600 * 10**6))
    instant = local.replace(tzinfo=timezone(timedelta(minutes=15 * draw.randrange(-40, 40))))
    duration = timedelta(microseconds=draw.randrange(-(10**12), 10**12))
    number = Decimal(draw.randrange(-(10**9), 10**9)).scaleb(-draw.randrange(14))
    for value in (local, instant, local.date(), local.time(), duration, number, [instant, None], [duration], Jsonb({"b": 1, "a": [None]})):
        yield from (("{}", value), ("({})::text", value))
    for value in (local, instant, str(local), str(instant), local.date()):
        yield from ((term, value) for term in ("{}::timestamptz", "{}::timestamp", "{}::date", "at - {}", "seen - {}", "at > {}"))
    yield "at + {}", duration


@pytest.mark.parametrize("zone", ["Europe/Berlin", "America/New_York", "Australia/Lord_Howe"])
@pytest.mark.parametrize(("placeholder", "is_binary"), [("%t", True), ("%b", False), ("%s", False)], ids=["text", "binary", "literal"])
def test_psycopg(same, zone, placeholder, is_binary):
    draw = random.Random(random_seed())
    # psycopg gives a binary string the type text.
    terms = [one for _ in range(3) for one in generated_terms(draw) if placeholder != "%b" or not isinstance(one[1], str)]
    text = f"SELECT {', '.join(term.format(placeholder) for term, _ in terms)} FROM samples WHERE id = 1"

    def work(uri):
        factory = psycopg.ClientCursor if placeholder == "%s" else psycopg.Cursor
        with psycopg.connect(uri, options=f"-c timezone={zone}", cursor_factory=factory) as connection:
            cursor = connection.execute(text, [value for _, value in terms], binary=is_binary)
            return list(zip(terms, [one.type_code for one in cursor.description], map(repr, cursor.fetchone()), strict=True))

    same(work)


def test_asyncpg_gets_the_types_of_its_parameters(same):
    instant, hour = datetime(2024, 10, 27, 1, tzinfo=UTC), timedelta(hours=1)
    queries = {
        "SELECT * FROM samples WHERE at < $1 AND seen > $2 AND price < $3 LIMIT $4": (instant, datetime(2000, 1, 1), Decimal("0.001"), 5),
        "SELECT at + $1, at - $2::interval, $3::timestamptz, $4 FROM samples WHERE id = ANY($5)": (hour, hour, datetime.max, "a", [1]),
        "SELECT count(*) FROM samples WHERE date_trunc('hour', at) >= $1 HAVING count(*) > $2": (instant, 0),
        "SELECT seen FROM (SELECT at AS seen FROM samples) s WHERE seen > $1": (instant,),
        "SELECT round(price, $1), coalesce(big, $2) FROM samples WHERE note LIKE $3 AND $4": (1, 2, "a%", True),
    }

    async def work(uri):
        connection = await asyncpg.connect(uri, server_settings={"timezone": "Asia/Tokyo"})
        try:
            return [list(map(tuple, await connection.fetch(text, *values))) for text, values in queries.items()]
        finally:
            await connection.close()

    same(lambda uri: asyncio.run(work(uri)))


@pytest.mark.skipif(not PGJDBC.exists(), reason="pgjdbc is not installed: run tests/system/conformance/setup")
def test_pgjdbc_in_berlin(same):
    def work(uri):
        parts = urlsplit(uri)
        url = f"jdbc:postgresql://127.0.0.1:{parts.port}{parts.path}?user={parts.username}"
        return output_of("java", "-XX:TieredStopAtLevel=1", "-Duser.timezone=Europe/Berlin", "-cp", PGJDBC, HERE / "Times.java", url)

    assert same(work)[0].startswith("2024-10-26 23:30:00.123456|2024-10-26 23:30:00.123456|")


@pytest.mark.skipif(not NODE_MODULES.exists(), reason="node-postgres is not installed: run tests/system/conformance/setup")
def test_node_postgres_in_new_york(same):
    assert same(lambda uri: output_of("node", HERE / "times.js", uri, TZ="America/New_York", NODE_PATH=str(NODE_MODULES)))[-1] == "true"
