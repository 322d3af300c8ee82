"""The targets of `CREATE SINK` other than relational databases, called directly, against real servers."""

import asyncio
import json
import math
import random
from contextlib import AsyncExitStack, asynccontextmanager
from decimal import Decimal
from itertools import count
from urllib.parse import urlsplit

import httpx
import pytest
from msgspec.structs import replace
from pyiceberg.types import StringType
from redis import Redis

from odradek.changes.rows import Column, RowBatch, RowType, Table, TableChange, TableName
from odradek.changes.target_url import parse_target_url
from odradek.connect.connectors.clickhouse import ClickHouseSink
from odradek.connect.connectors.elasticsearch.sink import ElasticsearchSink
from odradek.connect.connectors.http_sink import HttpSink
from odradek.connect.connectors.iceberg_sink import IcebergSink
from odradek.connect.connectors.redis.sink import RedisSink
from odradek.connect.connectors.targets.key_text import KeyText, StrayKey
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.row_target import CannotAlter, StoredCopy
from odradek.connect.plugin.settings import settings_from
from tests.connect import clickhouse_engine
from tests.connect.scripted_http import Answer, ScriptedServer
from tests.sampling import random_seed
from tests.support import redis_server, search_node
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until

pytestmark = pytest.mark.timeout(300)

CONNECTORS = {"clickhouse": ClickHouseSink, "search": ElasticsearchSink, "redis": RedisSink, "iceberg": IcebergSink, "webhook": HttpSink}
INT, BIGINT, TEXT, INSTANT = RowType("int", bits=32), RowType("int"), RowType("string"), RowType("timestamptz")
MONEY = RowType("decimal", precision=10, scale=2)
MARCH_US = 1_772_323_200_123_456
VALUES = {
    RowType("boolean"): (True, False),
    RowType("int", bits=16): (-(2**15), 7),
    BIGINT: (-(2**63), 2**63 - 1, 0),
    RowType("float", bits=32): (0.1, -3.4e38, math.inf),
    RowType("float"): (5e-324, 1.7976931348623157e308, 0.3, -math.inf),
    MONEY: (Decimal("19.99"), Decimal("-99999999.99"), Decimal("0.00")),
    RowType("decimal"): (Decimal("0.33333333333333333333"), Decimal("1E+17"), Decimal("9999999999.99" + "0" * 28)),
    TEXT: ("", "a:b", "\\N", "\\", 'it\'s "東京"\n🦆', "long" * 200),
    RowType("bytes"): (b"", b"\0\xff\n"),
    RowType("uuid"): ("00112233-4455-6677-8899-aabbccddeeff", "ffffffff-0000-0000-0000-000000000001"),
    RowType("json"): ("null", '{"a": [1.50, "\\n"]}', "7"),
    RowType("date"): (0, -25_567, 120_529),
    RowType("time"): (0, 86_399_999_999),
    RowType("timestamp"): (-1, MARCH_US),
    INSTANT: (0, MARCH_US),
    RowType("interval"): ("P1Y2M3DT4H5M6.5S",),
    RowType("list", item=MONEY): ([], [Decimal("1.50"), None], [None]),
    RowType("list", item=INSTANT): ([], [MARCH_US]),
}
NAMES = ("_id", "a.b", "select", "Q`u'o\"te\\", "名前", "_version", "x y", "_deleted", "_source", "a:b", "9")
NUMBERS = count()


@pytest.fixture(scope="module")
def clickhouse_url():
    if reason := clickhouse_engine.missing_reason():
        pytest.skip(reason)
    with clickhouse_engine.clickhouse() as url:
        # The engine's default database takes some names for files.
        http(url, "POST", "/", content="CREATE DATABASE shop")
        yield f"{url.replace('http', 'clickhouse')}/shop"


@pytest.fixture(scope="module")
def search_url(tmp_path_factory):
    if reason := search_node.missing_reason():
        pytest.skip(f"no OpenSearch: {reason}")
    with search_node.SearchNode(tmp_path_factory.mktemp("search")) as node:
        yield node.url.replace("http", "opensearch")


@pytest.fixture(scope="module")
def redis_url():
    if reason := redis_server.missing_reason():
        pytest.skip(reason)
    with redis_server.RedisServer() as server:
        yield server.url


@pytest.fixture(scope="module")
def cluster_url(redis_url):
    options = ("--cluster-enabled", "yes", "--cluster-port", str(free_port()), "--cluster-announce-ip", "127.0.0.1")
    with redis_server.RedisServer(*options) as server, Redis.from_url(server.url) as client:
        client.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 16_383)
        wait_until(lambda: b"cluster_state:ok" in client.execute_command("CLUSTER", "INFO"), "the cluster")
        yield f"{server.url}?cluster=true"


@pytest.fixture
def iceberg_url(tmp_path):
    return f"iceberg://{tmp_path}/lake"


@pytest.fixture(params=["clickhouse", "search", "redis", "cluster", "iceberg"])
def url(request):
    return request.getfixturevalue(f"{request.param}_url")


@asynccontextmanager
async def opened(url):
    parsed = parse_target_url(url)
    connector = CONNECTORS[parsed.kind]
    target = connector.row_target(settings_from(connector.settings_class, parsed.config))
    async with AsyncExitStack() as stack:
        stack.push_async_callback(target.close)
        await target.open()
        yield target


def table_of(key, **types):
    columns = tuple(Column(name, row_type, is_nullable=name not in key) for name, row_type in types.items())
    return Table(TableName("", f"t{next(NUMBERS)}"), columns, key)


async def apply(target, table, upserts=(), deletes=(), state="state", former_fields=()):
    rejections = await target.write(RowBatch(table, upserts, deletes, former_fields))
    await target.commit({table.name: state})
    return rejections


async def assert_has(target, table, rows):
    if target.can_find(table) and (scanned := [pair async for page in target.scan(table) for pair in page][:30]):
        assert await target.find(table, [key for key, _ in scanned]) == scanned
    form, keys = target.stored_form(table), KeyText(table)
    found = [stored async for page in target.scan(table) for _, stored in page]
    expected = list(map(form, rows))
    assert [row for row in expected if row not in found] == [row for row in found if row not in expected] == []
    assert len(found) == len(expected)
    if all(column.type.kind != "float" for column in table.key_columns):
        found_keys = {keys.text(key) async for page in target.scan(table) for key, _ in page}
        assert found_keys == {keys.text(tuple(row[position] for position in table.key_positions)) for row in rows}


def http(url, method, path, **options):
    return httpx.request(method, f"http://{urlsplit(url).netloc}{path}", timeout=60, verify=False, **options).raise_for_status()


def test_a_copy_has_every_type_under_any_name_and_key(url):
    print(f"seed {random_seed()}")
    rng = random.Random(random_seed())
    names = [*NAMES, *(f"c{number}" for number in range(len(VALUES) - len(NAMES)))]
    rng.shuffle(names)
    columns = tuple(map(Column, names, VALUES))
    # JSON has no equality, so it is never a key.
    candidates = [column.name for column in columns if column.type.kind != "json"]

    async def play(key):
        table, model = Table(TableName("My.Schema", f"Ö 'r/{next(NUMBERS)}*"), columns, key), {}
        async with opened(url) as target:
            assert await target.check([table]) == []
            assert await target.inspect(table.name) is None
            await target.create(table, "first")
            assert await target.inspect(table.name) == StoredCopy("first", has_rows=False)
        for number in range(2):
            async with opened(url) as target:
                for _ in range(3):
                    rows = [tuple(rng.choice((*values, None)) for values in VALUES.values()) for _ in range(120)]
                    keys = [tuple(row[position] for position in table.key_positions) for row in rows]
                    changes = {repr(key): (key, row if rng.random() < 0.8 else None) for key, row in zip(keys, rows, strict=True)}
                    upserts, deletes = [row for _, row in changes.values() if row], [key for key, row in changes.values() if not row]
                    assert not await target.write(RowBatch(table, upserts, deletes))
                    model |= changes
                await target.commit({table.name: f"it's \\ {number}"})
                await assert_has(target, table, [row for _, row in model.values() if row])
                assert (await target.inspect(table.name)).state == f"it's \\ {number}"

    ordered = [column.name for column in columns if column.type.kind not in ("json", "float", "list")]
    ordered.remove(names[list(VALUES).index(RowType("decimal"))])
    for key in (ordered, candidates, rng.sample(candidates, 1)):
        asyncio.run(play(tuple(key)))


async def migrate(target, old, new, rows, *, renamed=None, dropped=(), added=(), retyped=()):
    """Returns whether the target has made the change in place."""
    change = TableChange(old, new, renamed or {}, dropped, added, retyped, {})
    try:
        await target.alter(change, "migrated")
        is_in_place = True
    except CannotAlter:
        await target.rebuild(change, "migrated")
        former_fields = list(set(target.field_names(old)) - set(target.field_names(new)))
        await apply(target, new, rows, state="migrated", former_fields=former_fields)
        is_in_place = False
    assert (await target.inspect(new.name)).state == "migrated"
    await assert_has(target, new, rows)
    await target.commit({new.name: "later"})
    return is_in_place


def test_a_copy_follows_migrations(url):
    first = table_of(("id",), id=INT, a=INT, b=TEXT)
    key, a, b = first.columns
    tags, wide, text_a = Column("tags", RowType("list", item=INT)), Column("a", BIGINT), Column("a", TEXT)
    extended = replace(first, columns=(key, wide, b, tags))
    swapped = replace(first, columns=(replace(key, name="k"), replace(wide, name="b"), text_a), key=("k",))
    reused = replace(swapped, columns=(*swapped.columns[:2], Column("a", MONEY)))
    moved = replace(reused, name=TableName("other", first.name.name))
    rekeyed = replace(moved, columns=(Column("k", TEXT, is_nullable=False), *moved.columns[1:]), key=("k", "b"))
    retyped_key = [(moved.columns[0], rekeyed.columns[0])]

    async def play():
        async with opened(url) as target:
            await target.create(first, "first")
            await apply(target, first, [(1, 2, "x")])
            assert await migrate(target, first, extended, [(1, 2, "x", None)], added=[tags], retyped=[(a, wide)])
            await apply(target, extended, [(2, 2**40, "y", [3])])
            renames = {"id": "k", "a": "b", "b": "a"}
            is_in_place = await migrate(target, extended, swapped, [(1, 2, "x"), (2, 2**40, "y")], renamed=renames, dropped=[tags])
            assert is_in_place == url.startswith(("clickhouse", "iceberg"))
            await apply(target, swapped, deletes=[(2,)])
            await migrate(target, swapped, reused, [(1, 2, None)], dropped=[text_a], added=reused.columns[2:])
            await migrate(target, reused, moved, [(1, 2, None)])
            assert await target.inspect(first.name) is None
            if is_in_place:
                # A crash between the rename and the new state repeats the migration.
                assert await migrate(target, reused, moved, [(1, 2, None)])
            await target.rebuild(TableChange(moved, rekeyed, {}, (), (), retyped_key, {}), "rekeyed")
            await apply(target, rekeyed, [("1", 2, Decimal("1.25"))])
            await assert_has(target, rekeyed, [("1", 2, Decimal("1.25"))])

    asyncio.run(play())


def test_a_copy_follows_a_decimal_that_grows_beyond_eighteen_digits(clickhouse_url):
    narrow = table_of(("id",), id=INT, amount=RowType("decimal", precision=12, scale=2))
    key, amount = narrow.columns
    wide = replace(narrow, columns=(key, Column("amount", RowType("decimal", precision=20, scale=4))))

    async def play():
        async with opened(clickhouse_url) as target:
            await target.create(narrow, "first")
            await apply(target, narrow, [(1, Decimal("1.25"))])
            await migrate(target, narrow, wide, [(1, Decimal("1.2500"))], retyped=[(amount, wide.columns[1])])

    asyncio.run(play())


@pytest.mark.parametrize("kind", ["search", "redis", "cluster"])
def test_fields_of_the_targets_owner_are_no_difference_and_survive_a_write(kind, request):
    url, table = request.getfixturevalue(f"{kind}_url"), table_of(("id",), id=INT, a=TEXT, b=TEXT)
    name, rows = table.name.name, [(1, "x", None), (2, "y", "z")]

    def redis(*command):
        with Redis.from_url(url.partition("?")[0], decode_responses=True) as client:
            return client.execute_command(*command)

    def set_field(field, value):
        if kind == "search":
            http(url, "POST", f"/{name}/_update/1", json={"doc": {field: value}})
        else:
            redis("HSET", f"{name}:1", field, value)

    async def play():
        async with opened(url) as target:
            await target.create(table, "first")
            await apply(target, table, rows)
            set_field("note", "own")
            await assert_has(target, table, rows)
            set_field("a", "edited")
            set_field("b", "edited")
            assert not await apply(target, table, [rows[0], (3, None, "new")], [(2,)])
            await assert_has(target, table, [rows[0], (3, None, "new")])

    asyncio.run(play())
    stored = http(url, "GET", f"/{name}/_source/1").json() if kind == "search" else redis("HGETALL", f"{name}:1")
    assert stored["note"] == "own"


@pytest.mark.parametrize(("kind", "value_type"), [("redis", TEXT), ("redis", RowType("bytes")), ("cluster", TEXT)])
def test_redis_changes_no_key_of_another_type_and_deletes_only_its_fields(kind, value_type, request):
    """Bytes are written without a script."""
    url, table = request.getfixturevalue(f"{kind}_url"), table_of(("id",), id=TEXT, value=value_type)
    name = table.name.name

    async def play(client):
        async with opened(url) as target:
            client.set(f"{name}:counter", 7)
            client.rpush(f"{name}:queue", "job")
            assert await target.inspect(table.name) is None
            await target.create(table, "first")
            await apply(target, table, [("a", None)])
            client.hset(f"{name}:a", "note", "own")
            rejections = await apply(target, table, [("counter", None), ("b", None)], [("queue",), ("a",)])
            assert [key for key, _ in rejections] == [("counter",)]
            await assert_has(target, table, [("b", None)])
            await target.rebuild(TableChange(table, replace(table, name=TableName("", f"{name}_new")), {}, (), (), (), {}), "renamed")

    with Redis.from_url(url.partition("?")[0], decode_responses=True) as client:
        asyncio.run(play(client))
        assert sorted(client.keys(f"{name}:*")) == [f"{name}:a", f"{name}:counter", f"{name}:queue"]
        assert (client.hgetall(f"{name}:a"), client.get(f"{name}:counter")) == ({"note": "own"}, "7")


def test_search_keeps_a_field_that_is_added_between_its_read_and_its_write(search_url, monkeypatch):
    table, notes = table_of(("id",), id=INT, value=TEXT), ["own"]

    async def play():
        async with opened(search_url) as target:
            await target.create(table, "first")
            await apply(target, table, [(1, "old")])
            send = target._send

            async def send_after_update(copy, lines):
                if notes:
                    http(search_url, "POST", f"/{table.name}/_update/1", json={"doc": {"note": notes.pop()}})
                return await send(copy, lines)

            monkeypatch.setattr(target, "_send", send_after_update)
            assert not await apply(target, table, [(1, "new")])

    asyncio.run(play())
    assert http(search_url, "GET", f"/{table.name}/_source/1").json() == {"id": 1, "value": "new", "note": "own"}


def test_search_requests_the_vectors_that_elasticsearch_omits_by_default():
    table = table_of(("id",), id=INT, embedding=RowType("list", item=INT))

    def answer(asked):
        source = {"id": 1} | ({"embedding": [7]} if "_source_exclude_vectors=false" in asked.path else {})
        hits = [] if "/_search/scroll" in asked.path else [{"_id": "1", "found": True, "_source": source}]
        page = {"timed_out": False, "_shards": {"successful": 1, "total": 1}, "_scroll_id": "s", "hits": {"hits": hits}}
        return Answer(200, page | {"docs": hits})

    async def play(url):
        async with opened(url) as target:
            await assert_has(target, table, [(1, [7])])

    with ScriptedServer(answer) as server:
        asyncio.run(play(server.url.replace("http", "elasticsearch")))


def test_iceberg_migration_does_not_drop_a_column_of_the_tables_owner(iceberg_url):
    first = table_of(("id",), id=INT)
    added = Column("n", INT)
    change = TableChange(first, replace(first, columns=(*first.columns, added)), {}, (), [added], (), {})

    async def play():
        async with opened(iceberg_url) as target:
            await target.create(first, "first")
            with (await target._call(target._load, first.name)).update_schema() as update:
                update.add_column("note", StringType())
            with pytest.raises(CannotAlter):
                await target.alter(change, "migrated")
            assert (await target.rebuild_loss(change)).added_columns == ["note"]

    asyncio.run(play())


def test_a_replaced_task_neither_commits_nor_overwrites(url):
    table = table_of(("id",), id=INT, v=TEXT)

    async def play():
        async with opened(url) as former, opened(url) as current, opened(url) as late:
            await former.create(table, "first")
            await apply(former, table, [(1, "first")], state="second")
            await current.inspect(table.name)
            await late.inspect(table.name)
            await apply(current, table, [(1, "current")], state="current")
            for replaced in (former, late):
                with pytest.raises(RetriableError):
                    await apply(replaced, table, [(1, "outdated")], state="outdated")
            await assert_has(current, table, [(1, "current")])
            assert (await current.inspect(table.name)).state == "current"

    asyncio.run(play())


@pytest.mark.parametrize("kind", ["clickhouse", "iceberg"])
def test_a_value_that_does_not_fit_rejects_only_its_row(kind, request):
    table = table_of(("day",), day=RowType("date"), at=INSTANT, amount=RowType("list", item=RowType("decimal")))
    rows = [(0, 0, []), (1, math.inf, []), (2, 0, [Decimal("1e-50")]), (3, 0, [Decimal("NaN")]), (-1_000_000, 0, None)]

    async def play():
        async with opened(request.getfixturevalue(f"{kind}_url")) as target:
            await target.create(table, "first")
            rejections = await apply(target, table, rows, deletes=[(math.inf,)])
            columns = [(key, problem.split("column ")[1].split(",")[0]) for key, problem in rejections]
            assert columns == [((1,), "at"), ((2,), "amount"), ((3,), "amount"), ((-1_000_000,), "day")]
            await assert_has(target, table, rows[:1])

    asyncio.run(play())


def test_a_migration_follows_a_batch_whose_rows_were_all_rejected(iceberg_url):
    first = table_of(("id",), id=INT, at=INSTANT)
    extended = replace(first, columns=(*first.columns, Column("n", INT)))

    async def play():
        async with opened(iceberg_url) as target:
            await target.create(first, "first")
            assert await apply(target, first, [(1, math.inf)], state="first")
            await migrate(target, first, extended, [], added=extended.columns[2:])
            await apply(target, extended, [(1, 0, 2)])
            await assert_has(target, extended, [(1, 0, 2)])

    asyncio.run(play())


ORDERS = {"region": TEXT, "id": INT, "total": MONEY, "paid": INSTANT, "tags": RowType("list", item=TEXT)}
ROWS = [("eu", 1, Decimal("19.99"), MARCH_US, None), ("eu", 2, Decimal("5.00"), None, ["a"])]


async def take_over_with_orders(url, table):
    """Returns what the target had, and deletes the rows that do not belong, as the row layer does."""
    async with opened(url) as target:
        found = await target.inspect(table.name)
        await target.take_over(table, "first")
        await apply(target, table, [("eu", 1, None, None, []), ("us", 3, None, None, [])])
        await apply(target, table, ROWS, [("us", 3)])
        await apply(target, table, deletes=[key async for page in target.scan(table) for key, _ in page if isinstance(key[0], StrayKey)])
        await assert_has(target, table, ROWS)
        return found


def test_a_plain_select_in_clickhouse_shows_the_current_rows_and_a_takeover_keeps_the_former_table(clickhouse_url):
    table = table_of(("region", "id"), **ORDERS)

    def run(statement):
        return http(clickhouse_url, "POST", "/", content=statement).text

    run(f"CREATE TABLE shop.{table.name} ENGINE = MergeTree ORDER BY x AS SELECT 7 AS x")
    assert asyncio.run(take_over_with_orders(clickhouse_url, table)) == StoredCopy(None, has_rows=True)
    assert run(f"SELECT * FROM shop.{table.name} ORDER BY id FORMAT TSVWithNamesAndTypes").splitlines() == [
        "region\tid\ttotal\tpaid\ttags\ttags_is_null",
        "String\tInt32\tNullable(Decimal(10, 2))\tNullable(DateTime64(6, \\'UTC\\'))\tArray(Nullable(String))\tBool",
        "eu\t1\t19.99\t2026-03-01 00:00:00.123456\t[]\ttrue",
        "eu\t2\t5\t\\N\t['a']\tfalse",
    ]
    assert run(f"SELECT * FROM merge('shop', '^{table.name}_before_sink')") == "7\n"
    assert run("SELECT name FROM system.tables WHERE name LIKE '%odradek_check%'") == ""


def test_clickhouse_names_the_table_to_drop_after_its_owner_has_altered_a_column(clickhouse_url):
    table = table_of(("id",), id=INT, price=MONEY)

    def run(statement):
        return http(clickhouse_url, "POST", "/", content=statement).text

    async def play():
        async with opened(clickhouse_url) as target:
            await target.create(table, "state")
            await apply(target, table, [(1, Decimal("19.49"))])
            query = f"SELECT table, name FROM system.columns WHERE startsWith(table, '_{table.name}_') AND startsWith(name, 'price')"
            storage, field = run(query).split()
            run(f"ALTER TABLE shop.{storage} MODIFY COLUMN {field} Nullable(Decimal(10, 0))")
            remedy = f"drop the table .*{storage}.*, and the sink copies it again"
            with pytest.raises(ConnectError, match=remedy):
                await target.find(table, [(1,)])
            run(f"ALTER TABLE shop.{storage} DROP COLUMN {field}")
            with pytest.raises(ConnectError, match=remedy):
                await target.find(table, [(1,)])
            with pytest.raises(ConnectError, match=remedy):
                await apply(target, table, [(2, None)])
            run(f"DROP TABLE shop.{storage}")
            assert await target.inspect(table.name) is None

    asyncio.run(play())


def test_searches_find_dates_decimals_and_composite_keys_and_a_write_does_not_recreate_the_index(search_url):
    table = table_of(("region", "id"), **ORDERS)
    index = f"/{table.name}"
    http(search_url, "PUT", index, json={"mappings": {"properties": {"region": {"type": "keyword"}}}})
    for document_id in ("other", "eu:1"):
        http(search_url, "PUT", f"{index}/_doc/{document_id}?version_type=external&version={2**60}", json={"region": "x"})
    assert asyncio.run(take_over_with_orders(search_url, table)) == StoredCopy(None, has_rows=True)
    conditions = [{"range": {"paid": {"gte": "2026-03-01"}}}, {"range": {"total": {"gt": 19.98}}}, {"term": {"region": "eu"}}]
    (hit,) = http(search_url, "POST", f"{index}/_search", json={"query": {"bool": {"filter": conditions}}}).json()["hits"]["hits"]
    assert (hit["_id"], hit["_source"]) == (
        "eu:1",
        {"region": "eu", "id": 1, "total": 19.99, "paid": "2026-03-01T00:00:00.123456Z", "tags": None},
    )

    async def write_after_deletion():
        async with opened(search_url) as target:
            await apply(target, table, ROWS)
            http(search_url, "DELETE", index)
            with pytest.raises(RetriableError):
                await apply(target, table, ROWS)
            assert await target.inspect(table.name) is None

    asyncio.run(write_after_deletion())


def test_an_index_gets_the_field_limit_that_its_columns_need(search_url):
    wide = table_of(("id",), id=INT, **{f"c{number}": TEXT for number in range(600)})
    added = tuple(Column(f"d{number}", TEXT) for number in range(50))

    async def play():
        async with opened(search_url) as target:
            await target.create(wide, "first")
            assert await migrate(target, wide, replace(wide, columns=wide.columns + added), [], added=added)

    asyncio.run(play())


def test_search_target_skips_no_change_while_its_alias_has_two_indexes(search_url):
    table = table_of(("id",), id=INT)
    url, restored = search_url.replace("opensearch", "http"), f"{search_url.replace('opensearch', 'http')}/restored-{table.name}"

    async def play():
        async with opened(search_url) as target:
            await target.create(table, "first")
            aliases = httpx.get(f"{url}/{table.name}/_alias", timeout=60).json()[str(table.name)]
            httpx.put(restored, json=aliases, timeout=60).raise_for_status()
            with pytest.raises(ConnectError, match="Remove the alias from the other indexes"):
                await apply(target, table, [(1,)])
            httpx.delete(restored, timeout=60).raise_for_status()
            assert await apply(target, table, [(1,)]) == []
            await assert_has(target, table, [(1,)])

    asyncio.run(play())


def test_redis_has_readable_hashes_and_keeps_other_sinks_out_of_their_prefix(redis_url):
    table = table_of(("region", "id"), **ORDERS)
    with Redis.from_url(redis_url, decode_responses=True) as client:
        stray = f"{table.name}:".encode() + b"\xff"
        client.hset(stray, "id", "own")
        assert asyncio.run(take_over_with_orders(redis_url, table)) == StoredCopy(None, has_rows=True)
        assert client.delete(stray) == 1
        assert {key: client.hgetall(key) for key in client.keys(f"{table.name}:*")} == {
            f"{table.name}:eu:1": {"region": "eu", "id": "1", "total": "19.99", "paid": "2026-03-01T00:00:00.123456Z"},
            f"{table.name}:eu:2": {"region": "eu", "id": "2", "total": "5.00", "tags": '["a"]'},
        }

    with Redis.from_url(redis_url) as client:
        client.acl_setuser("plain", enabled=True, nopass=True, keys=["*"], commands=["+@all", "-@scripting"])
    asyncio.run(take_over_with_orders(redis_url.replace("//", "//plain:any@"), table))

    async def problems(name):
        async with opened(redis_url) as target:
            return [obstacle.problem for obstacle in await target.check([replace(table, name=TableName("", name))])]

    for name in (f"{table.name}:eu", "odradek"):
        assert "overlap" in asyncio.run(problems(name))[0]
    with Redis.from_url(redis_url) as client:
        client.config_set("maxmemory", "1gb", "maxmemory-policy", "allkeys-lru")
        found = asyncio.run(problems("other"))
        client.config_set("maxmemory", "0")
    assert found == ["Redis would evict rows, because its maxmemory-policy is allkeys-lru"]


def test_a_webhook_gets_events_in_requests_that_it_accepts():
    table = table_of(("id",), id=INT, body=TEXT, data=RowType("json"))
    name = table.name.name

    async def play(url):
        async with opened(url) as target:
            assert await target.check([table]) == []
            await target.create(table, "first")
            return await apply(target, table, [(1, None, "null"), (2, "x" * 1_000, None), (3, "", None)], [(4,)])

    with ScriptedServer(lambda asked: Answer(413 if len(asked.body) > 500 else 204)) as server:
        rejections = asyncio.run(play(f"{server.url}/hook?a=b#authorization=Bearer%20t"))
    assert [key for key, _ in rejections] == [(2,)]
    assert {(asked.path, asked.headers["authorization"]) for asked in server.asked} == {("/hook?a=b", "Bearer t")}
    assert [event for asked in server.asked if len(asked.body) <= 500 for event in json.loads(asked.body)] == [
        {"op": "truncate", "table": name},
        {"op": "upsert", "table": name, "key": {"id": 1}, "row": {"id": 1, "body": None, "data": None}},
        {"op": "upsert", "table": name, "key": {"id": 3}, "row": {"id": 3, "body": ""}},
        {"op": "delete", "table": name, "key": {"id": 4}},
    ]


@pytest.mark.parametrize("scheme", ["clickhouse", "opensearch", "redis", "iceberg+http", "http"])
def test_the_check_reports_a_server_that_rejects_the_credentials(scheme):
    async def check(url):
        async with opened(url) as target:
            return await target.check([table_of(("id",), id=INT)])

    with ScriptedServer(lambda _: Answer(401, {"error": {"message": "denied", "type": "NotAuthorized", "code": 401}})) as server:
        (obstacle,) = asyncio.run(check(server.url.replace("http://", f"{scheme}://user:SECRET@")))
    assert "Check the" in obstacle.remedy
    assert "SECRET" not in str(obstacle)
