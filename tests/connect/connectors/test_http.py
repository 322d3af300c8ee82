"""Records posted to a server, and fetched from one."""

from __future__ import annotations

import asyncio
import json
import logging
from urllib.parse import parse_qs, urlsplit

import pytest

from odradek.base.errors import OdradekError
from odradek.connect.connectors.http_server import ServerUnreachable
from odradek.connect.connectors.http_sink import HttpSink, HttpSinkSettings
from odradek.connect.connectors.http_source import HttpSource, HttpSourceSettings, pointed_at
from odradek.connect.core.upgrades import with_former_defaults
from odradek.connect.plugin.harness import SourceRun, try_sink, try_source
from odradek.connect.plugin.settings import settings_from
from tests.connect.scripted_http import Answer, Asked, ScriptedServer

RETRY = {"retry.backoff.ms": "1"}


def test_records_are_posted_one_by_one_or_together() -> None:
    with ScriptedServer() as server:
        try_sink(HttpSink, {"http.url": f"{server.url}/hits?a=1", "http.headers.additional": "X-From: me"}, [{"a": 1}, "text"])
        batch = {"batching.enabled": "true", "batch.prefix": "[", "batch.separator": ",", "batch.suffix": "]", "batch.max.size": "2"}
        try_sink(HttpSink, {"http.url": server.url, **batch}, [1, 2, 3])
        assert [(one.method, one.path, one.body) for one in server.asked] == [
            ("POST", "/hits?a=1", b'{"a":1}'),
            ("POST", "/hits?a=1", b"text"),
            ("POST", "/", b"[1,2]"),
            ("POST", "/", b"[3]"),
        ]
        assert (server.asked[0].headers["x-from"], server.asked[0].headers["content-type"]) == ("me", "application/json")


def test_request_is_sent_again_when_the_server_has_failed_and_reported_when_it_refuses() -> None:
    with ScriptedServer(faults=[Answer(500), Answer(200), Answer(422, b"bad n"), Answer(200)]) as server:
        run = try_sink(HttpSink, {"http.url": server.url, **RETRY}, [1, 2, 3, None])
        assert [one.body for one in server.asked] == [b"1", b"1", b"2", b"3"]
        assert [(one.value, str(error).partition("HTTP ")[2]) for one, error in run.reported] == [(None, ""), (2, "status 422 bad n")]


def test_sink_fails_when_no_record_would_fare_better() -> None:
    with ScriptedServer(lambda asked: Answer(503)) as server, pytest.raises(ServerUnreachable, match="503"):
        try_sink(HttpSink, {"http.url": server.url, **RETRY}, [1])
    with ScriptedServer(lambda asked: Answer(404)) as server, pytest.raises(OdradekError, match="404"):
        try_sink(HttpSink, {"http.url": server.url, **RETRY}, [1])


def test_token_is_fetched_and_renewed_when_the_server_refuses_it() -> None:
    tokens = iter(("first", "second"))

    def answer(asked: Asked) -> Answer:
        if asked.path == "/token":
            return Answer(200, {"access_token": next(tokens), "expires_in": 3600})
        return Answer(200 if asked.headers["authorization"] == "Bearer second" else 401)

    with ScriptedServer(answer) as server:
        login = {"oauth2.access.token.url": f"{server.url}/token", "oauth2.client.id": "me", "oauth2.client.secret": "s"}
        try_sink(HttpSink, {"http.url": server.url, "http.authorization.type": "oauth2", **login}, [1, 2])
        assert [one.path for one in server.asked] == ["/token", "/", "/token", "/", "/"]
        assert server.asked[0].body == b"grant_type=client_credentials"


def test_settings_are_refused_when_the_authorization_needs_more() -> None:
    settings = settings_from(HttpSinkSettings, {"http.url": "x", "http.authorization.type": "static"})
    assert asyncio.run(HttpSink.validate(settings)).keys() == {"http.url", "http.headers.authorization"}


def test_source_asks_for_what_follows_and_goes_on_after_a_restart() -> None:
    """The server counts the last record in, as many do."""
    items = [{"id": number, "name": f"n{number}"} for number in range(1, 6)]

    def answer(asked: Asked) -> Answer:
        after = int(parse_qs(urlsplit(asked.path).query)["from"][0])
        return Answer(200, {"data": {"items": [one for one in items if after <= int(str(one["id"]))][:3]}})

    with ScriptedServer(answer) as server:
        config = {
            "http.request.url": f"{server.url}/list", "http.request.params": "from=${offset.id}", "http.offset.initial": "id=0",
            "http.response.list.pointer": "/data/items", "http.response.record.offset.pointer": "id=/id", "kafka.topic": "t",
            "http.response.record.key.pointer": "/name", "http.timer.interval.millis": "0",
        }  # fmt: skip
        first = try_source(HttpSource, config, count=5)
        items.append({"id": 6, "name": "n6"})
        second = try_source(HttpSource, config, count=1, offsets=first.next_offsets)
        assert [(one.key, one.value) for one in first.records + second.records] == [(one["name"], one) for one in items]


def test_requests_that_do_not_say_how_far_was_read_are_refused_when_each_record_is_to_come_once() -> None:
    given = {"http.request.url": "http://h/${offset.id}", "kafka.topic": "t", "exactly.once.support": "required"}
    whole = {**given, "http.response.record.offset.pointer": "id=/id"}
    found = [
        asyncio.run(HttpSource.validate(settings_from(HttpSourceSettings, one)))
        for one in (given, {**whole, "http.request.url": "http://h"}, whole)
    ]
    assert [{*problems} for problems in found] == [{"http.response.record.offset.pointer"}] * 2 + [set()]


def test_a_new_source_without_an_offset_must_choose_to_repeat_each_response() -> None:
    def problems(config: dict[str, str]) -> str:
        return "".join(asyncio.run(HttpSource.validate(settings_from(HttpSourceSettings, config))).values())

    given = {"http.request.url": "http://127.0.0.1", "kafka.topic": "t"}
    name, _, value = problems(given).rpartition(" ")[2].partition("=")
    assert (name, problems(given | {name: value})) == ("http.record.filter.factory", "")
    assert problems(dict(with_former_defaults(HttpSource, given, 1))) == ""
    assert name not in with_former_defaults(HttpSource, given | {"http.response.record.offset.pointer": "id=/id"}, 1)


def test_pointer_leads_into_json() -> None:
    content = json.loads('{"a/b": [{"~": 1}]}')
    assert [pointed_at(content, one) for one in ("/a~1b/0/~0", "/a~1b/1", "/x/y", "", "/")] == [1, None, None, content, content]


def test_source_reads_a_newest_first_list_once_and_does_not_repeat_the_request_immediately() -> None:
    items = [{"id": 3}, {"id": 2}, {"id": 1}]

    async def poll_twice(config, offsets):
        run = SourceRun(config, offsets)
        source = HttpSource(settings_from(HttpSourceSettings, config), run)
        await source.open()
        run.records += [*await source.poll(), *await source.poll()]
        await source.close()
        return run

    with ScriptedServer(lambda asked: Answer(200, items)) as server:
        config = {"http.request.url": server.url, "kafka.topic": "t", "http.response.record.offset.pointer": "id=/id"}
        first = asyncio.run(poll_twice(config, ()))
        items.insert(0, {"id": 4})
        second = asyncio.run(poll_twice(config, first.next_offsets))

    assert ([one.value["id"] for one in first.records + second.records], len(server.asked)) == ([1, 2, 3, 4], 2)


def test_source_follows_redirects_only_within_the_origin() -> None:
    with ScriptedServer() as other, ScriptedServer(lambda asked: Answer(200, [1])) as server:
        config = {"http.request.url": server.url, "kafka.topic": "t", "http.request.headers": "X-Key:secret"}
        server.faults += [Answer(301, b"", {"Location": "/list"})]
        assert [one.value for one in try_source(HttpSource, config, count=1).records] == [1]
        server.faults += [Answer(302, b"", {"Location": other.url})]
        with pytest.raises(OdradekError, match="another origin"):
            try_source(HttpSource, config, count=1)
        assert other.asked == []


def test_password_in_a_url_is_sent_but_never_logged_or_stored(caplog) -> None:
    caplog.set_level(logging.INFO)
    with ScriptedServer(lambda asked: Answer(404), faults=[Answer(200, [{"id": 8}])]) as server:
        url = server.url.replace("//", "//me:sesame@")
        config = {
            "http.request.url": url, "kafka.topic": "t", "http.request.params": "after=${offset.id}",
            "http.response.record.offset.pointer": "id=/id",
        }  # fmt: skip
        (record,) = try_source(HttpSource, config, count=1, offsets=[({"url": url}, {"id": 7})]).records
        with pytest.raises(OdradekError) as of_source:
            try_source(HttpSource, {**config, "http.offset.initial": "id=0"}, count=1)
        with pytest.raises(OdradekError) as of_sink:
            try_sink(HttpSink, {"http.url": url}, [1])

    assert (server.asked[0].path, server.asked[0].headers["authorization"]) == ("/?after=7", "Basic bWU6c2VzYW1l")
    assert "sesame" not in f"{caplog.text} {of_source.value} {of_sink.value} {record.source_partition}"


def test_source_rejects_a_template_that_it_cannot_evaluate() -> None:
    config = {"http.request.url": "http://127.0.0.1", "kafka.topic": "t", "http.request.params": "since=${offset.timestamp?long}"}
    config |= {"http.response.record.offset.pointer": "timestamp=/at"}
    assert asyncio.run(HttpSource.validate(settings_from(HttpSourceSettings, config))).keys() == {"http.request.params"}
