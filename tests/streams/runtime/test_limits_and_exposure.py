"""The size and the lifetime of offset metadata, and who receives metrics and credentials."""

import asyncio
from types import SimpleNamespace

import pytest

from odradek.cli.main import main
from odradek.streams import tumbling
from odradek.streams.assignment.task_id import HostInfo
from odradek.streams.query import StoreUnavailable, server
from odradek.streams.query.model import Query
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata, encode_offset_metadata
from odradek.streams.settings import StreamsSettings
from odradek.web.application import Reply
from tests.streams.runtime.harness import in_loop
from tests.streams.runtime.test_queries import Http, table
from tests.support.polling import until


async def run_until_committed(kafka, app, total):
    async with app.start() as instance:

        async def is_done():
            return instance.state.value == "ERROR" or sum(one.offset for one in (await kafka.committed()).values()) == total

        await until(is_done)


def test_the_metadata_limit_never_drops_the_value_of_an_operator():
    times, ends = {f"operator-{number}:time": number for number in range(90)}, {f"end:{number:08x}": number for number in range(90)}
    text = encode_offset_metadata(5, ends | times)
    assert 4_096 - 32 < len(text) <= 4_096
    assert times.items() < decode_offset_metadata(text)[1].items()


@in_loop
async def test_records_are_not_late_after_a_reset_of_one_input(kafka):
    other = f"other.{kafka.name}"
    await kafka.create(1, other)
    await kafka.write(["a"], keys=["a"], timestamps_ms=[1_000])
    await kafka.write(["b"], other, keys=["b"], timestamps_ms=[9_000])
    seen = []

    def app():
        app = kafka.app()
        events = app.stream(kafka.source, value=str).merge(app.stream(other, value=str))
        counts = events.group_by_key().windowed_by(tumbling(1_000, grace=0)).count("counts")
        counts.to_stream().foreach(seen.append)
        return app

    await run_until_committed(kafka, app(), 2)
    reset = ["streams", "reset", kafka.name, "-b", kafka.bootstrap, "--yes", "--input-topic", kafka.source, "--accept-missing-input"]
    assert await asyncio.to_thread(main, reset) == 0
    assert {one.topic: found.offset for one, found in (await kafka.committed()).items()} == {kafka.source: 0, other: 1}
    await run_until_committed(kafka, app(), 2)
    assert seen == [1, 1, 1]


@in_loop
async def test_a_loopback_listener_checks_the_host_of_a_scrape(kafka):
    http = Http()
    await kafka.create()
    async with table(kafka, http.settings).start() as instance:
        await instance.wait_until_running()
        assert [(await http.get("/metrics", headers))[0] for headers in ({}, {"Host": "shop.example"})] == [200, 403]


@pytest.mark.parametrize(
    ("host", "tls", "is_sent"),
    [
        ("127.0.0.1", {}, True),
        ("::1", {}, True),
        ("shop.example", {}, False),
        ("::1%]@shop.example:80#", {}, False),
        ("shop.example", {"query.ssl.certificate.location": "server.pem"}, False),
        ("shop.example", {"query.ssl.certificate.location": "server.pem", "query.ssl.ca.location": "ca.pem"}, True),
    ],
)
@in_loop
async def test_credentials_go_only_to_loopback_or_to_a_verified_instance(monkeypatch, host, tls, is_sent):
    sent = []

    async def record(url, method, target, body, headers, **options):
        sent.append(headers.get("Authorization"))
        return Reply(b"", 503)

    monkeypatch.setattr(server, "exchanged", record)
    settings = StreamsSettings(
        "shop", {"bootstrap.servers": "127.0.0.1:9092", "query.listener": 8090, "query.users.file": "users.json", **tls}
    )
    routes = server._Routes(SimpleNamespace(settings=settings), object() if tls else None, list)
    with pytest.raises(StoreUnavailable):
        await routes._read_remote("Bearer token", HostInfo(host, 8091), Query(store="rows"), [0])
    assert sent == (["Bearer token"] if is_sent else [])
